package node

import (
	"fmt"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/revocation"
)

// A node that returns with a raised token lifetime applies its former one only to the tokens that it may have revoked.
func TestFormerLifetimeEndsWithLastRun(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour

	// writeAndStop returns a history in which the nodes run with the former lifetime, too briefly to store the time.
	writeAndStop := func(r revocation.Request) func(*policyMesh) {
		return func(m *policyMesh) {
			m.runAll(time.Hour)
			results, _, err := m.nodes["a"].Write(m.t.Context(), []revocation.Request{r}, WriteOptions{})
			if err != nil || results[0].Err != nil {
				m.t.Fatalf("Write = %+v, %v; want success", results, err)
			}
			m.stopAll()
		}
	}
	bob := match(t, "iss=i,sub=bob")

	for _, c := range []struct {
		name    string
		history func(*policyMesh) // what happens after a pause of ten days, before all nodes run with 30 days
		want    revocation.Status // of a token from the middle of the pause
	}{
		{"nothing was written since", func(*policyMesh) {}, revocation.Active},
		{"one node returns late", func(m *policyMesh) {
			m.run("b", 30*day)
			m.run("c", 30*day, "b")
			m.revoke("b")
		}, revocation.Active},
		{"the others went on with the former lifetime", func(m *policyMesh) {
			m.run("b", time.Hour)
			m.run("c", time.Hour, "b")
			m.revoke("b")
			m.stopAll()
		}, revocation.Unknown},
		{"a brief run wrote a cutoff", writeAndStop(revocation.Request{Match: bob}), revocation.Unknown},
		{
			"a brief run wrote a threshold",
			writeAndStop(revocation.Request{Match: bob, Below: &revocation.Below{Claim: "ver", Value: 2}}),
			revocation.Unknown,
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			inVirtualTime(t, func(t *testing.T) {
				m := newPolicyMesh(t)
				writeAndStop(deny(t, "first"))(m)
				time.Sleep(10 * day) // in virtual time
				c.history(m)
				m.runAll(30 * day)

				byAge := map[time.Duration]revocation.Status{5 * day: c.want, 11 * day: revocation.Unknown}
				for age, want := range byAge {
					iat := time.Now().Add(-age)
					claims, err := revocation.ParseClaims(fmt.Appendf(nil,
						`{"iss":"i","sub":"ann","iat":%d,"exp":%d}`, iat.Unix(), iat.Add(30*day).Unix()))
					if err != nil {
						t.Fatalf("ParseClaims: %v", err)
					}
					for name, n := range m.nodes {
						if v := n.table.Check(claims, time.Now().UnixMilli()); v.Status != want {
							t.Errorf("%s: Check(a token of %s ago) = %s, want %s", name, age, v.Status, want)
						}
					}
				}
			})
		})
	}
}

func (m *policyMesh) stopAll() {
	for _, name := range m.names {
		m.stop(name)
	}
}
