package node

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/view"
)

// newLeasedMesh returns three voters that hold their leases.
func newLeasedMesh(t *testing.T) *mesh {
	m := newMesh(t, Config{Durability: DurabilityMemory, Key: revocation.Key{1}}, "a", "b", "c")
	time.Sleep(time.Second) // they have probed each other
	return m
}

// A partitioned node goes on from memory only once a write no longer waits for it, and then without delay.
func TestPartitionedNodeIsCurrentWhileWritesWait(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		m := newLeasedMesh(t)
		m.cutLink["ac"]()
		m.cutLink["bc"]()
		if m.nodes["c"].Standing(t.Context(), time.Minute) != view.Current {
			t.Error("Standing is not Current at the beginning of the partition")
		}
		if _, err := m.revoke("a", "j", AckDefault, 0); err != nil {
			t.Fatalf("Write: %v", err)
		}

		began := time.Now()
		if m.nodes["c"].Standing(t.Context(), time.Minute) != view.CutOff || time.Since(began) > 0 {
			t.Errorf("Standing is not CutOff, or takes %s, after a write that the node lacks", time.Since(began))
		}

		m.link("b", "c")
		m.waitUntil("c is current again", func() bool {
			return m.nodes["c"].Standing(t.Context(), time.Minute) == view.Current
		})
		if v := m.nodes["c"].Check(claimsAt(t, time.Now(), "j")); v.Status != revocation.Revoked {
			t.Errorf("Check = %s, want revoked", v.Status)
		}
	})
}

// No write waits for a node that has resigned. Until it stops, it reads before it answers.
func TestResignedNodeDelaysNoWrite(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		m := newLeasedMesh(t)
		m.nodes["c"].Resign(t.Context())
		if m.nodes["c"].Standing(t.Context(), time.Minute) != view.Current {
			t.Error("Standing is not Current, want a quorum read")
		}

		m.cutLink["ac"]()
		m.cutLink["bc"]()
		began := time.Now()
		if _, err := m.revoke("a", "j", AckDefault, 0); err != nil || time.Since(began) > time.Second {
			t.Errorf("Write = %v after %s, want no wait", err, time.Since(began))
		}
		if m.nodes["c"].Standing(t.Context(), time.Minute) != view.CutOff {
			t.Error("Standing is not CutOff without a lease or a quorum")
		}
	})
}

// A node whose only peer has stopped granting leases, and then exits, keeps its checks waiting for under a second.
func TestNodeWithoutSessionsIsCutOffSoon(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		m := newMesh(t, Config{Durability: DurabilityMemory, Key: revocation.Key{1}}, "a", "b")
		m.nodes["b"].Resign(t.Context())
		time.Sleep(replication.LeaseWait) // the lease of a runs out
		m.cutLink["ab"]()

		began := time.Now()
		if m.nodes["a"].Standing(t.Context(), time.Minute) != view.CutOff || time.Since(began) >= time.Second {
			t.Errorf("Standing is not CutOff, or takes %s; want less than a second", time.Since(began))
		}
	})
}

// Only a write that asks for AckLocal does not wait for a lease.
func TestLocalWriteDoesNotWaitForLease(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		m := newLeasedMesh(t)
		m.cutLink["ac"]()
		m.cutLink["bc"]()
		if _, err := m.revoke("a", "j", AckLocal, time.Millisecond); err != nil {
			t.Errorf("Write(AckLocal): %v", err)
		}
		// This one is covered, and has a quorum at once. Its timeout is only for that.
		began := time.Now()
		if _, err := m.revoke("a", "j", AckDefault, time.Second); err != nil || time.Since(began) < 2*time.Second {
			t.Errorf("Write = %v after %s, want it to wait out the lease of c", err, time.Since(began))
		}
	})
}

// A node lets no write return for as long as a lease of its last run may be in force. A single one is ready meanwhile.
func TestRestartWaitsForLeasesOfLastRun(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		cfg := Config{
			Name: "a", Durability: DurabilityMemory, Key: revocation.Key{1}, Clock: newRuntimeClock(),
			LeaseFile: filepath.Join(t.TempDir(), "leases"),
		}
		library := replication.Library{ID: 1}
		for i, run := range []struct {
			waits bool
			last  func(*Node)
		}{
			{false, func(*Node) {}},
			{false, func(n *Node) { n.Granter().Grant(library, 0) }},
			{true, func(n *Node) { n.Granter().Grant(library, 0); n.Granter().Release(library.ID) }},
			{false, func(*Node) {}},
		} {
			n, err := New(cfg)
			if err != nil {
				t.Fatalf("New: %v", err)
			}
			ctx, stop := context.WithCancel(t.Context())
			var running sync.WaitGroup
			running.Go(func() { _ = n.Run(ctx) })
			time.Sleep(time.Second) // it has started

			unready, began := len(n.Ready()) > 0, time.Now()
			_, _, err = n.Write(ctx, []revocation.Request{{Match: match(t, "iss=i,jti=j")}}, WriteOptions{})
			if waited := time.Since(began) > time.Second; err != nil || unready || waited != run.waits {
				t.Errorf("run %d: unready: %t, Write = %v after %s; want it ready, and a wait: %t",
					i, unready, err, time.Since(began), run.waits)
			}

			run.last(n)
			stop()
			running.Wait()
			if err := n.Close(); err != nil {
				t.Fatalf("Close: %v", err)
			}
		}
	})
}

// A restarted voter is not ready until it approves writes, so that a rolling restart waits for that.
func TestRestartedVoterIsNotReadyWhileQuiet(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		m := newLeasedMesh(t)
		m.stops["c"]()
		path := filepath.Join(t.TempDir(), "leases")
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			t.Fatal(err)
		}

		began := time.Now()
		m.start("c", Config{
			Name: "c", Durability: DurabilityMemory, Key: revocation.Key{1}, Cluster: &ClusterConfig{}, LeaseFile: path,
		})
		m.link("a", "c")
		m.waitUntil("c is ready", func() bool { return len(m.nodes["c"].Ready()) == 0 })
		if took := time.Since(began); took < replication.LeaseWait {
			t.Errorf("the node is ready after %s, want %s", took, replication.LeaseWait)
		}
	})
}

// slowStream receives 50 kB a second.
type slowStream struct{ Stream }

func (s slowStream) Receive() ([]byte, error) {
	message, err := s.Stream.Receive()
	time.Sleep(time.Duration(len(message)) * 20 * time.Microsecond) // the time on the wire
	return message, err
}

// A node that downloads a backlog from a quorum has no outage, however long that takes.
func TestNodeThatCatchesUpIsNotCutOff(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		slow := func(node, _ string, s Stream) Stream {
			if node == "c" {
				return slowStream{s}
			}
			return s
		}
		m := newWrappedMesh(t, Config{Durability: DurabilityMemory, Key: revocation.Key{1}}, slow, "a", "b", "c")
		time.Sleep(time.Second) // they have probed each other

		var list []revocation.Request
		for i := range 20_000 {
			list = append(list, revocation.Request{Match: match(t, fmt.Sprint("iss=i,jti=", i))})
		}
		for batch := range slices.Chunk(list, 1000) {
			if _, _, err := m.nodes["a"].Write(t.Context(), batch, WriteOptions{Ack: AckLocal}); err != nil {
				t.Fatalf("Write: %v", err)
			}
		}

		count := map[view.Standing]int{}
		for range 300 {
			time.Sleep(100 * time.Millisecond) // the rate of the checks
			count[m.nodes["c"].Standing(t.Context(), 0)]++
		}
		last := m.nodes["c"].Standing(t.Context(), 0)
		if count[view.CutOff] > 0 || count[view.CatchingUp] < 50 || last != view.Current {
			t.Errorf("the standings are %v, want CatchingUp for 5 s, never CutOff, and Current at the end", count)
		}
	})
}

// shiftedClock is a clock whose monotonic time can jump, as after a pause of the process.
type shiftedClock struct {
	clock.Clock
	shift atomic.Int64
}

func (c *shiftedClock) Mono() time.Duration { return c.Clock.Mono() + time.Duration(c.shift.Load()) }

// The quorum may have come back while a node stood still, so it needs new evidence.
func TestPauseVoidsEvidenceOfOutage(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		paused := &shiftedClock{Clock: newRuntimeClock()}
		m := newMesh(t, Config{Durability: DurabilityMemory, Key: revocation.Key{1}, Clock: paused}, "a", "b")
		time.Sleep(time.Second) // they have probed each other
		m.cutLink["ab"]()
		time.Sleep(replication.LeaseWait) // the lease runs out

		n := m.nodes["a"]
		before := n.Standing(t.Context(), 0)
		paused.shift.Store(int64(2 * time.Second))
		got := []view.Standing{before}
		for _, limit := range []time.Duration{0, time.Second, time.Minute} {
			got = append(got, n.Standing(t.Context(), limit))
		}
		if want := []view.Standing{view.CutOff, view.Behind, view.Behind, view.CutOff}; !slices.Equal(got, want) {
			t.Errorf("Standing before the pause, after it, and with a short and a long wait = %v, want %v", got, want)
		}
	})
}
