package node

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/revokd/revokd/cluster"
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/ttlstore"
)

func TestWithdrawBesideEarlierNodes(t *testing.T) {
	member := func(name string, status cluster.Status, withdraws bool) cluster.Member {
		return cluster.Member{Name: name, Status: status, Meta: cluster.Meta{Withdraws: withdraws}}
	}
	err := allWithdraw([]string{"new", "new and dead", "old", "old and dead", "never seen"}, []cluster.Member{
		member("this", cluster.Alive, true), member("new", cluster.Alive, true),
		member("new and dead", cluster.Dead, true), member("old", cluster.Alive, false),
		member("old and dead", cluster.Dead, false), member("old without a vote", cluster.Suspect, false),
		member("old and gone", cluster.Left, false),
	})
	e, ok := errors.AsType[*EarlierNodeError](err)
	if want := []string{"old", "old and dead", "never seen", "old without a vote"}; !errors.Is(err, ErrEarlierNode) ||
		!ok || !slices.Equal(e.Names, want) {
		t.Errorf("%v", err)
	}
	if err := allWithdraw([]string{"new"}, []cluster.Member{member("new", cluster.Dead, true)}); err != nil {
		t.Error(err)
	}
}

// A node that lacks a withdrawal has the withdrawn record in force. A revocation there must not count as covered.
func TestRevocationOnANodeThatLacksTheWithdrawal(t *testing.T) {
	m := newMesh(t, Config{Durability: DurabilityMemory, Key: testKey}, "a", "b")
	m.ready()
	do := func(on string, action revocation.Action, threshold int64, ack Ack, want Outcome) {
		t.Helper()
		below := &revocation.Below{Claim: "ver", Value: threshold}
		r := revocation.Request{Action: action, Match: match(t, "iss=i,sub=u"), Below: below}
		results, _, err := m.nodes[on].Write(t.Context(), []revocation.Request{r}, WriteOptions{Ack: ack})
		if err != nil || results[0].Outcome != want {
			t.Fatalf("%+v, %v", results, err)
		}
	}
	status := func(on string, version int64) revocation.Status {
		c := claimsAt(t, time.Now(), "j")
		if err := errors.Join(c.Set("sub", revocation.String("u")), c.Set("ver", revocation.Int(version))); err != nil {
			t.Fatal(err)
		}
		return m.nodes[on].table.Check(c, m.nodes[on].Now()).Status
	}
	do("a", revocation.Revoke, 7000, AckAll, OutcomeRevoked)
	m.links["ab"]()
	do("a", revocation.Withdraw, 2, AckLocal, OutcomeWithdrawn)
	do("b", revocation.Revoke, 5, AckLocal, OutcomeRevoked)
	do("b", revocation.Revoke, 4, AckLocal, OutcomeRevoked)
	m.link("a", "b")
	for _, name := range m.names {
		m.until("5 is the threshold on "+name, func() bool {
			return status(name, 4) == revocation.Revoked && status(name, 5) == revocation.Active
		})
	}
}

// Parts and spellings multiply the records of a request. The items that fit into a batch are carried out.
func TestTooManyRecordsInACall(t *testing.T) {
	n, stop := runNode(t, Config{Dir: t.TempDir(), Store: ttlstore.Config{MaxItems: 1 << 17}})
	defer stop()
	requests := make([]revocation.Request, MaxBatch)
	for i := range requests {
		requests[i].Match = match(t, fmt.Sprintf("iss=i,sub=%d,tenant_id=7", i))
		for k := range revocation.MaxKeeps {
			requests[i].Keep = append(requests[i].Keep, match(t, fmt.Sprint("sid=", k)))
		}
	}
	results, _, err := n.Write(t.Context(), requests, WriteOptions{})
	if err != nil || results[0].Outcome != OutcomeRevoked || !errors.Is(results[MaxBatch-1].Err, revocation.ErrInvalid) {
		t.Errorf("%v", err)
	}
}
