package node

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/revokd/revokd/revocation"
)

// The text of every kind of write keeps a node that lacks the write from giving the verdict of before.
func TestAfterEveryKindOfWrite(t *testing.T) {
	t.Parallel()
	m := newMesh(t, Config{Durability: DurabilityMemory, Key: revocation.Key{1}}, "a", "b", "c")
	m.ready()
	a, b := m.nodes["a"], m.nodes["b"]
	issued := time.Now().Add(-time.Minute)
	write := func(requests ...revocation.Request) []string {
		t.Helper()
		results, receipt, err := a.Write(t.Context(), requests, WriteOptions{Ack: AckLocal})
		if err != nil || results[0].Err != nil || receipt.After == "" {
			t.Fatalf("%+v %+v %v", results, receipt, err)
		}
		return []string{receipt.After}
	}
	type request = revocation.Request
	user := func(name string) revocation.Match { return match(t, "iss=i,sub="+name) }
	block := func(name string) request { return request{Action: revocation.Block, Match: user(name)} }
	unblock := func(name string) request { return request{Action: revocation.Unblock, Match: user(name)} }
	kinds := []struct {
		user   string
		write  []request
		want   revocation.Status
		claims *revocation.Claims
		texts  [][]string
	}{
		{user: "cutoff", write: []request{{Match: user("cutoff")}}, want: revocation.Revoked},
		{user: "block", write: []request{block("block")}, want: revocation.Revoked},
		{user: "unblock", write: []request{unblock("unblock")}, want: revocation.Active},
		{user: "batch", write: []request{block("nobody"), unblock("batch")}, want: revocation.Active},
		{user: "kept", want: revocation.Active, write: []request{
			{Match: user("kept"), Keep: []revocation.Match{match(t, "iss=i,jti=kept")}},
		}},
		{user: "below", want: revocation.Revoked, write: []request{
			{Match: user("below"), Below: &revocation.Below{Claim: "version", Value: 2}},
		}},
	}
	for i := range kinds {
		k := &kinds[i]
		const payload = `{"iss":"i","sub":%q,"jti":%[1]q,"version":1,"iat":%d,"exp":%d}`
		var err error
		k.claims, err = revocation.ParseClaims(fmt.Appendf(nil, payload, k.user, issued.Unix(), issued.Unix()+3600))
		if err != nil {
			t.Fatal(err)
		}
	}
	known := write(block("unblock"), block("batch"))
	m.until("b has the blocks", func() bool { return b.Holds(t.Context(), known) })
	m.links["ab"]()
	m.links["ac"]()

	hurried, cancel := context.WithCancel(t.Context())
	cancel()
	for i := range kinds {
		k := &kinds[i]
		k.texts = [][]string{write(k.write...), write(k.write...)} // the table may cover the second one
		for _, text := range k.texts {
			if v := b.CheckAfter(hurried, k.claims, CheckOptions{}, text); v.Cause != revocation.CauseAfter {
				t.Errorf("%s, on a node without the write: %s %s", k.user, v.Status, v.Cause)
			}
		}
	}
	m.link("a", "b")
	for _, k := range kinds {
		m.until("b has the write", func() bool { return b.Holds(t.Context(), k.texts[1]) })
		for _, text := range k.texts {
			if v := b.CheckAfter(t.Context(), k.claims, CheckOptions{}, text); v.Status != k.want {
				t.Errorf("%s: %s %s, want %s", k.user, v.Status, v.Cause, k.want)
			}
		}
	}
}
