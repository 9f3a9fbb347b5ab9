package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/cluster/voters"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/view"
)

// newVotingMesh starts linked nodes with disks, and waits until the first voterCount of them have made themselves the
// voters by consensus.
func newVotingMesh(t *testing.T, names []string, voterCount int) *mesh {
	m := &mesh{
		t: t, names: names, voting: true, nodes: map[string]*Node{}, stops: map[string]func(){},
		cutLink: map[string]func(){},
	}
	for _, name := range names {
		m.start(name, Config{
			Name: name, Key: revocation.Key{1}, Dir: t.TempDir(), ProbeEvery: 20 * time.Millisecond,
			AckTimeout: 10 * time.Second, Cluster: &ClusterConfig{},
		})
	}
	t.Cleanup(func() {
		for _, name := range names {
			m.stops[name]()
		}
		m.wg.Wait()
	})
	for i, a := range names {
		for _, b := range names[i+1:] {
			m.link(a, b)
		}
	}

	// Without gossip nothing triggers the bootstrap, so send its event directly.
	var seen []voters.Voter
	for _, name := range names[:voterCount] {
		incarnation := voters.Incarnation(m.nodes[name].replicator.incarnation)
		seen = append(seen, voters.Voter{Name: name, Incarnation: incarnation})
	}
	for _, name := range names[:voterCount] {
		m.nodes[name].members.events <- voters.Bootstrap{Expect: voterCount, Seen: seen}
	}
	for _, name := range names {
		m.waitUntil(name+" knows the voters", func() bool {
			st := m.nodes[name].Voters()
			return len(st.Config.Voters) == voterCount && st.Votes == slices.Contains(names[:voterCount], name)
		})
	}
	m.waitCaughtUp()
	return m
}

// revoke revokes the token jti at the named node, and waits up to limit for the acknowledgement level.
func (m *mesh) revoke(name, jti string, level Ack, limit time.Duration) (Receipt, error) {
	r := revocation.Request{Match: match(m.t, "iss=i,jti="+jti), ExpiresAt: time.Now().Add(time.Hour).UnixMilli()}
	opts := WriteOptions{Ack: level, AckTimeout: limit}
	_, receipt, err := m.nodes[name].Write(m.t.Context(), []revocation.Request{r}, opts)
	return receipt, err
}

// A peer counts for acknowledgements and for staleness only while it follows the same list of voters as this node, even
// if it holds the write. See "Quorum" in docs/contributing/guarantees-and-tests.md.
func TestOnlyPeersWithTheSameVoterListCount(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		m := newMesh(t, Config{
			Durability: DurabilityMemory, Key: revocation.Key{1}, ProbeEvery: 20 * time.Millisecond,
			MaxStaleness: 300 * time.Millisecond,
		}, "a", "b", "c")
		m.waitCaughtUp()
		// The other list has the same names, but another number and hash than the one that the mesh starts with.
		other := replication.Voters{Number: 2, Hash: 8, Names: m.names}
		switchList := func(name string) {
			m.nodes[name].setVoters(other, true)
		}

		// c follows another list. a and b are still a quorum.
		switchList("c")
		m.waitUntil("c's acknowledgements do not count on a", func() bool {
			receipt, err := m.revoke("a", "all", AckAll, 100*time.Millisecond)
			return errors.Is(err, ErrAck) && receipt.Ack == AckQuorum &&
				slices.Equal(receipt.Confirmed, []string{"a", "b"}) && slices.Equal(receipt.Unconfirmed, []string{"c"})
		})
		receipt, err := m.revoke("a", "two", AckQuorum, 10*time.Second)
		if err != nil || !slices.Equal(receipt.Confirmed, []string{"a", "b"}) {
			t.Fatalf("revoke(at quorum, without c) = %+v, %v; want a and b to confirm", receipt, err)
		}

		// b follows it too. Now a has no quorum and becomes stale, although its records still reach the others.
		switchList("b")
		m.waitUntil("a is alone with its list", func() bool {
			receipt, err := m.revoke("a", "one", AckQuorum, 100*time.Millisecond)
			return errors.Is(err, ErrAck) && slices.Equal(receipt.Confirmed, []string{"a"})
		})
		c := claimsAt(t, time.Now(), "x")
		m.waitUntil("a is stale", func() bool { return m.nodes["a"].Check(c).Cause == revocation.CauseStale })
		for _, name := range []string{"b", "c"} {
			m.waitUntil(name+" holds what a wrote", func() bool {
				return m.nodes[name].Check(claimsAt(t, time.Now(), "one")).Status == revocation.Revoked
			})
		}

		// A write that all nodes hold keeps waiting until a follows their list.
		done := make(chan Receipt, 1)
		go func() {
			receipt, err := m.revoke("a", "waits", AckAll, 10*time.Second)
			if err != nil {
				t.Errorf("revoke(at all) = %v, want nil", err)
			}
			done <- receipt
		}()
		m.waitUntil("b holds the waiting write", func() bool {
			return m.nodes["b"].Check(claimsAt(t, time.Now(), "waits")).Status == revocation.Revoked
		})
		select {
		case receipt := <-done:
			t.Fatalf("revoke(at all) returned %+v while the lists differ, want it to wait", receipt)
		case <-time.After(50 * time.Millisecond): // long enough for a wrong acknowledgement to arrive
		}
		switchList("a")
		if receipt := <-done; receipt.Ack != AckAll || len(receipt.Confirmed) != 3 {
			t.Errorf("receipt with the same list again = %+v, want AckAll by 3 nodes", receipt)
		}
		m.waitUntil("a is fresh", func() bool { return m.nodes["a"].Check(c).Status == revocation.Active })
	})
}

// Writes keep succeeding while voters are added and removed. Each is confirmed by a majority of a list that was in
// force at some time.
func TestWritesDuringVoterChangesAreConfirmedByAMajority(t *testing.T) {
	t.Parallel()
	m := newVotingMesh(t, []string{"a", "b", "c", "d"}, 3)
	lists := [][]string{{"a", "b", "c"}}

	// Two nodes write all the time.
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var mu sync.Mutex
	var receipts []Receipt
	var wg sync.WaitGroup
	for _, name := range []string{"a", "c"} {
		wg.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				receipt, err := m.revoke(name, fmt.Sprint(name, i), AckQuorum, 10*time.Second)
				if err != nil {
					t.Errorf("revoke %d at %s = %+v, %v; want success", i, name, receipt, err)
					return
				}
				mu.Lock()
				receipts = append(receipts, receipt)
				mu.Unlock()
			}
		})
	}

	// change makes a change at the node by, and waits until all nodes have the resulting list and more writes have
	// succeeded.
	change := func(by string, c VoterChange, list ...string) {
		t.Helper()
		if err := m.nodes[by].ChangeVoters(ctx, c, 15*time.Second); err != nil {
			t.Fatalf("ChangeVoters: %v", err)
		}
		mu.Lock()
		lists = append(lists, list)
		before := len(receipts)
		mu.Unlock()
		for _, name := range m.names {
			m.waitUntil(name+" knows the list", func() bool {
				return len(m.nodes[name].Voters().Config.Voters) == len(list)
			})
		}
		m.waitUntil("writes go on", func() bool { mu.Lock(); defer mu.Unlock(); return len(receipts) > before+20 })
	}
	change("a", VoterChange{Add: "d"}, "a", "b", "c", "d")
	change("c", VoterChange{Remove: "b"}, "a", "c", "d")
	change("d", VoterChange{Remove: "d"}, "a", "c")
	change("c", VoterChange{Add: "b"}, "a", "b", "c")
	cancel()
	wg.Wait()

	for i, r := range receipts {
		if !slices.ContainsFunc(lists, func(list []string) bool {
			n := 0
			for _, name := range r.Confirmed {
				if slices.Contains(list, name) {
					n++
				}
			}
			return n > len(list)/2
		}) {
			t.Fatalf("receipt %d = %+v, want a majority of one of %v", i, r, lists)
		}
	}
	if d := m.nodes["d"].Voters(); d.Votes {
		t.Errorf("Voters() at d = %+v, want that d does not vote", d)
	}
	t.Logf("%d acknowledgements", len(receipts))
}

// A voter that has lost its disk votes again only after it has caught up with enough others to overlap every quorum,
// here both. One is not enough: it may lack a write that the wiped voter and the other one had acknowledged.
func TestWipedVoterMustCatchUpBeforeVoting(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		m := newVotingMesh(t, []string{"a", "b", "c"}, 3)

		// a and c acknowledge a revocation while b is partitioned.
		m.cutLink["ab"]()
		m.cutLink["bc"]()
		m.waitUntil("b is partitioned", func() bool {
			return !m.nodes["a"].replicator.connected("b") && !m.nodes["c"].replicator.connected("b")
		})
		receipt, err := m.revoke("a", "lost", AckQuorum, 10*time.Second)
		if err != nil || !slices.Equal(receipt.Confirmed, []string{"a", "c"}) {
			t.Fatalf("revoke(without b) = %+v, %v; want a and c to confirm", receipt, err)
		}
		acked := time.Now()

		// c loses its disk, and then reaches only b, which lacks the revocation.
		cfg := m.nodes["c"].cfg
		m.stops["c"]()
		if err := os.RemoveAll(cfg.Dir); err != nil {
			t.Fatalf("os.RemoveAll: %v", err)
		}
		before := m.nodes["a"].Voters().Config
		m.start("c", cfg)
		c := m.nodes["c"]
		m.link("b", "c")
		m.waitUntil("c has caught up with b", func() bool { return c.caughtUp.Load() })
		lost := claimsAt(t, time.Now(), "lost")
		fresh := view.CheckOptions{MaxStaleness: 100 * time.Millisecond}
		m.waitUntil("the revocation is older than the allowed staleness", func() bool {
			return time.Since(acked) > fresh.MaxStaleness
		})

		// b and c must not act as a quorum. Watch them for ten times as long as a vote takes.
		deadline := time.Now().Add(500 * time.Millisecond)
		for ; time.Now().Before(deadline); time.Sleep(5 * time.Millisecond) {
			if c.Voters().Votes {
				t.Fatal("c votes after it has caught up with b alone, want it to wait for a")
			}
			for _, name := range []string{"b", "c"} {
				if v := m.nodes[name].check(lost, fresh); v.Status == revocation.Active {
					t.Fatalf("check(the revoked token) at %s = %+v, want anything but active", name, v)
				}
			}
		}
		receipt, err = m.revoke("b", "minority", AckQuorum, 200*time.Millisecond)
		if !errors.Is(err, ErrAck) || !slices.Equal(receipt.Confirmed, []string{"b"}) {
			t.Fatalf("revoke(with only b and the wiped c) = %+v, %v; want ErrAck, confirmed by b alone", receipt, err)
		}

		// Once c reaches a, it gets the revocation and votes under its new incarnation.
		m.link("a", "c")
		m.link("a", "b")
		m.waitUntil("c votes again", func() bool { return c.Voters().Votes })
		if v := c.Check(lost); v.Status != revocation.Revoked {
			t.Errorf("Check(the revoked token) at c = %+v, want revoked", v)
		}
		m.waitUntil("all confirm", func() bool {
			receipt, err := m.revoke("b", "all", AckAll, time.Second)
			return err == nil && len(receipt.Confirmed) == 3
		})
		after := m.nodes["a"].Voters().Config
		if after.Number <= before.Number {
			t.Errorf("the list has the number %d, want more than %d", after.Number, before.Number)
		}
		if after.Contains("c", before.Voters[2].Incarnation) {
			t.Errorf("voters = %s, want them without the old incarnation of c", after)
		}
		if len(after.Voters) != 3 {
			t.Errorf("voters = %s, want 3", after)
		}
	})
}

// Without a quorum a voter cannot be removed, but its loss can be accepted. The remaining voter then acknowledges
// writes alone, and the lost one does not vote when it returns.
func TestAcceptLossRestoresQuorum(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		m := newVotingMesh(t, []string{"a", "b"}, 2)
		if _, err := m.revoke("a", "both", AckAll, 10*time.Second); err != nil {
			t.Fatalf("revoke: %v", err)
		}

		// Without b there is no quorum, for writes or for changes of the list.
		m.stops["b"]()
		m.waitUntil("b is gone", func() bool { return !m.nodes["a"].replicator.connected("b") })
		receipt, err := m.revoke("a", "one", AckQuorum, 100*time.Millisecond)
		if !errors.Is(err, ErrAck) || receipt.Ack != AckLocal {
			t.Fatalf("revoke(without a quorum) = %+v, %v; want AckLocal and ErrAck", receipt, err)
		}
		a := m.nodes["a"]
		err = a.ChangeVoters(t.Context(), VoterChange{Remove: "b"}, 300*time.Millisecond)
		if !errors.Is(err, ErrVoters) {
			t.Fatalf("ChangeVoters(remove b, without a quorum) = %v, want ErrVoters", err)
		}

		// Accepting the loss of b leaves a as the only voter.
		if err := a.ChangeVoters(t.Context(), VoterChange{AcceptLoss: "b"}, 0); err != nil {
			t.Fatalf("ChangeVoters: %v", err)
		}
		st := a.Voters()
		if len(st.Config.Voters) != 1 {
			t.Errorf("voters = %s, want one", st.Config)
		}
		if !st.Votes {
			t.Error("Votes = false, want true")
		}
		if st.Config.Losses != 1 {
			t.Errorf("Losses = %d, want 1", st.Config.Losses)
		}
		receipt, err = m.revoke("a", "after", AckQuorum, 10*time.Second)
		if err != nil || !slices.Equal(receipt.Confirmed, []string{"a"}) {
			t.Errorf("revoke(after the loss) = %+v, %v; want a to confirm alone", receipt, err)
		}

		// When b returns, it gives up its old list.
		cfg := m.nodes["b"].cfg
		m.start("b", cfg)
		m.link("a", "b")
		m.waitUntil("b follows a's list", func() bool {
			st := m.nodes["b"].Voters()
			return len(st.Config.Voters) == 1 && !st.Votes
		})
		m.waitUntil("b has what a wrote", func() bool {
			return m.nodes["b"].Check(claimsAt(t, time.Now(), "after")).Status == revocation.Revoked
		})
	})
}

// A node accepts neither its own loss nor that of a node that is no voter.
func TestAcceptLossMustNameAnotherVoter(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		m := newVotingMesh(t, []string{"a", "b"}, 2)
		a := m.nodes["a"]
		m.stops["b"]() // so that a has no quorum, and the loss of b could be accepted
		m.waitUntil("b is gone", func() bool { return !a.replicator.connected("b") })

		for _, name := range []string{"x", "a"} {
			if err := a.ChangeVoters(t.Context(), VoterChange{AcceptLoss: name}, 0); !errors.Is(err, ErrVoters) {
				t.Errorf("ChangeVoters(accept the loss of %s) = %v, want ErrVoters", name, err)
			}
		}

		// The refused calls have changed nothing.
		if cfg := a.Voters().Config; len(cfg.Voters) != 2 || cfg.Losses != 0 {
			t.Errorf("Voters() after the refused calls = %s with %d losses, want 2 voters and 0 losses",
				cfg, cfg.Losses)
		}
	})
}

// A write at the default acknowledgement level waits until the node has a list of voters. A node with a new disk can
// catch up before it has one. If it acknowledged alone, the voters would call a token Active that only this node has
// revoked.
func TestDefaultAckWaitsForAListOfVoters(t *testing.T) {
	m := newMesh(t, Config{Durability: DurabilityMemory, Key: revocation.Key{1}}, "a", "b", "c")
	m.waitCaughtUp()

	// Take the list away from a. A write at the default level then times out, while one at AckLocal succeeds.
	m.nodes["a"].setVoters(replication.Voters{}, false)
	receipt, err := m.revoke("a", "early", AckDefault, 50*time.Millisecond)
	if !errors.Is(err, ErrAck) || !errors.Is(err, ErrNoVoters) {
		t.Errorf("revoke(without a list) = %v, want ErrAck and ErrNoVoters", err)
	}
	if receipt.Ack != AckLocal {
		t.Errorf("revoke(without a list): Ack = %v, want AckLocal", receipt.Ack)
	}
	if receipt, err := m.revoke("a", "local", AckLocal, 0); err != nil || receipt.Ack != AckLocal {
		t.Errorf("revoke(at AckLocal) = %+v, %v; want success", receipt, err)
	}

	// A waiting write succeeds when the list arrives.
	var write sync.WaitGroup
	write.Go(func() { receipt, err = m.revoke("a", "waits", AckDefault, 10*time.Second) })
	m.waitUntil("b holds the write", func() bool {
		return m.nodes["b"].Check(claimsAt(t, time.Now(), "waits")).Status == revocation.Revoked
	})
	// This is the list that b and c have. As with a new disk, a does not vote itself.
	m.nodes["a"].setVoters(replication.Voters{Number: 1, Hash: 7, Names: m.names}, false)
	write.Wait()
	if err != nil {
		t.Errorf("revoke(when the list arrives) = %v, want nil", err)
	}
	if receipt.Ack != AckQuorum || !slices.Equal(receipt.Confirmed, m.names) {
		t.Errorf("receipt = %+v, want AckQuorum, confirmed by all nodes", receipt)
	}
}

// A removal is refused if the remaining voters would have no connected quorum, and the error names those that are down.
func TestRemovalMustLeaveConnectedQuorum(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		voters, down, remove string
		want                 string // in the error; empty: the removal succeeds
	}{
		{"a b c", "c", "b", "down: c"},
		{"a b c", "c", "a", "down: c"},
		{"a b c d e", "d e", "b", "down: d, e"},
		{"a b c", "c", "c", ""},
		{"a b c", "c", "unknown", ""},
		{"a b c", "", "b", ""},
		{"a b c d", "d", "b", ""},
		{"a", "", "a", voters.ErrLast.Error()},
	} {
		inVirtualTime(t, func(t *testing.T) {
			names := strings.Fields(c.voters)
			m := newVotingMesh(t, names, len(names))
			a := m.nodes["a"]
			for name := range strings.FieldsSeq(c.down) {
				m.stops[name]()
				m.waitUntil(name+" is gone", func() bool { return !a.replicator.connected(name) })
			}

			for range 2 { // the same answer when it is repeated
				err := a.ChangeVoters(t.Context(), VoterChange{Remove: c.remove}, 0)
				if errors.Is(err, ErrVoters) != (c.want != "") || !strings.Contains(fmt.Sprint(err), c.want) {
					t.Errorf("%+v: ChangeVoters = %v, want %q", c, err, c.want)
				}
			}
			if _, err := m.revoke("a", "later", AckQuorum, 0); err != nil {
				t.Errorf("%+v: Write(at quorum) = %v, want nil", c, err)
			}
		})
	}
}

// A voter that has only just frozen still has a session, and does not count for a removal either.
func TestRemovalBesideFrozenVoter(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		m := newVotingMesh(t, []string{"a", "b", "c"}, 3)
		a := m.nodes["a"]
		m.stops["c"]()
		silent, _ := newStreamPair()
		m.wg.Go(func() { _ = a.Session(t.Context(), silent, SessionPeer{Name: "c", Dialed: true}) })
		time.Sleep(time.Millisecond) // virtual time, for the session to begin

		err := a.ChangeVoters(t.Context(), VoterChange{Remove: "b"}, 0)
		if !strings.Contains(fmt.Sprint(err), "down: c") || !a.replicator.connected("c") {
			t.Errorf("ChangeVoters = %v, want an error that names c while it has a session", err)
		}
	})
}
