//go:build unix

package e2e_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/testkit/sweep"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/internal/harness"
)

// All nodes enforce what one acknowledges. A node that was killed, or has lost its data, catches up and votes again.
func TestCluster(t *testing.T) {
	t.Parallel()
	f := harness.NewFleet(t, 3)
	var ids []string
	write := func(m *harness.Member, id string) {
		t.Helper()
		receipt, err := f.Revoke(t.Context(), m, id, &revokdv1.WriteOptions{Ack: revokdv1.AckLevel_ACK_LEVEL_QUORUM})
		if err != nil || len(receipt.GetConfirmed()) < 2 {
			t.Fatalf("Revoke(%s) on %s = %v, %v; want at least 2 confirmations", id, m.Name, receipt, err)
		}
		ids = append(ids, id)
	}

	for i := range 30 {
		write(f.Nodes[i%3], fmt.Sprint("first-", i))
	}
	f.AwaitRevoked(ids)

	f.Kill(f.Nodes[1])
	for i := range 10 {
		write(f.Nodes[2*(i%2)], fmt.Sprint("second-", i))
	}
	f.Start(f.Nodes[1])
	f.AwaitRevoked(ids)

	f.Kill(f.Nodes[2])
	if err := os.RemoveAll(filepath.Join(f.Home, "n3", "journal")); err != nil {
		t.Fatal(err)
	}
	write(f.Nodes[0], "third")
	f.Start(f.Nodes[2])
	f.AwaitRevoked(ids)
	// The new directory votes again once it has caught up: all of three acknowledge.
	f.Until("all acknowledge", func() error {
		_, err := f.Revoke(t.Context(), f.Nodes[0], "fourth", &revokdv1.WriteOptions{Ack: revokdv1.AckLevel_ACK_LEVEL_ALL})
		return err
	})
}

// A node without a majority enforces a write but reports it as unconfirmed, and its other checks turn Unknown. It
// recovers when the other nodes resume.
func TestClusterMinority(t *testing.T) {
	t.Parallel()
	f := harness.NewFleet(t, 3, "--max-staleness", "2s", "--ack-timeout", "500ms")
	for _, m := range f.Nodes[1:] {
		harness.Freeze(t, m.Proc)
	}

	receipt, err := f.Revoke(t.Context(), f.Nodes[0], "lonely", nil)
	if connect.CodeOf(err) != connect.CodeDeadlineExceeded || len(receipt.GetConfirmed()) != 1 || len(receipt.GetUnconfirmed()) != 2 {
		t.Fatalf("Revoke = %v, %v; want DeadlineExceeded, 1 node confirmed and 2 unconfirmed", receipt, err)
	}
	f.Until("a check is unknown", func() error {
		v, err := f.Check(f.Nodes[0], "other")
		if err == nil && v.GetUnknownCause() != "stale" {
			err = fmt.Errorf("%s", v)
		}
		return err
	})
	if v, err := f.Check(f.Nodes[0], "lonely"); err != nil || v.GetVerdict() != revokdv1.Verdict_VERDICT_REVOKED {
		t.Fatalf("Check(lonely) = %v, %v; want Revoked", v, err)
	}

	for _, m := range f.Nodes[1:] {
		if err := m.Proc.Signal(syscall.SIGCONT); err != nil {
			t.Fatal(err)
		}
	}
	f.AwaitRevoked([]string{"lonely"})
	f.Until("checks are active again", func() error {
		v, err := f.Check(f.Nodes[0], "other")
		if err == nil && v.GetVerdict() != revokdv1.Verdict_VERDICT_ACTIVE {
			err = fmt.Errorf("%s", v)
		}
		return err
	})
}

// All nodes are stopped and started in turn while writers go on: nothing that was acknowledged by a majority is ever called active
// later than the staleness allows, on any node.
func TestClusterRollingRestart(t *testing.T) {
	t.Parallel()
	f := harness.NewFleet(t, 3, "--max-staleness", "2s")
	var mu sync.Mutex // guards ids, acked and the members of f.Nodes
	var ids []string
	acked := map[string]time.Time{}

	ctx, stop := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	for w := range 4 {
		writers.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				mu.Lock()
				nodes := f.Running()
				m := *nodes[(i+w)%len(nodes)]
				mu.Unlock()
				id := fmt.Sprintf("w%d-%d", w, i)
				time.Sleep(5 * time.Millisecond) // leaves the processor to the nodes
				if _, err := f.Revoke(ctx, &m, id, nil); err == nil {
					mu.Lock()
					ids = append(ids, id)
					acked[id] = time.Now()
					mu.Unlock()
				}
			}
		})
	}

	// Keep checking revocations that are older than --max-staleness, also at nodes that are stopping or starting.
	var checks atomic.Int64
	for k := range f.Nodes {
		writers.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				mu.Lock()
				m, known := *f.Nodes[k], len(ids) > 0
				id, late := "", false
				if known {
					id = ids[len(ids)-1-(i*i)%len(ids)]
					late = time.Since(acked[id]) > 2*time.Second
				}
				mu.Unlock()
				time.Sleep(5 * time.Millisecond) // leaves the processor to the nodes
				if m.Proc == nil || !late {
					continue // the node is down, or the revocation is too recent
				}
				v, err := f.Check(&m, id)
				if err != nil {
					continue // the node is stopping
				}
				checks.Add(1)
				if v.GetVerdict() == revokdv1.Verdict_VERDICT_ACTIVE {
					t.Errorf("Check(%s) on %s = Active, want Revoked or Unknown", id, m.Name)
					return
				}
			}
		})
	}

	// awaitWrites waits for a hundred more acknowledgements, and returns the last id.
	awaitWrites := func() (lastID string) {
		t.Helper()
		known := func() (n int, last string) {
			mu.Lock()
			defer mu.Unlock()
			n = len(ids)
			if n > 0 {
				last = ids[n-1]
			}
			return n, last
		}
		before, _ := known()
		f.Until("writes go on", func() error {
			n, last := known()
			lastID = last
			if n < before+100 {
				return fmt.Errorf("%d", n-before)
			}
			return nil
		})
		return lastID
	}

	// Restart each node in turn.
	for _, m := range f.Nodes {
		awaitWrites()
		mu.Lock()
		p := m.Proc
		m.Proc = nil
		mu.Unlock()
		if err := p.Signal(syscall.SIGTERM); err != nil {
			t.Fatal(err)
		}
		if code, err := p.Wait(t.Context()); err != nil || code != 0 {
			t.Fatalf("%s: Wait = %d, %v; want exit code 0; log:\n%s", m.Name, code, err, p.Stderr())
		}
		restarted := *m
		f.Start(&restarted)
		mu.Lock()
		*m = restarted
		mu.Unlock()
	}

	enough := sweep.Size[int64](t, 300, 1000)
	last, asked := awaitWrites(), checks.Load()
	f.Until("what was written while the last one was away is asked for too", func() error {
		mu.Lock()
		defer mu.Unlock()
		if time.Since(acked[last]) < 2*time.Second || checks.Load() < asked+enough {
			return fmt.Errorf("%d checks", checks.Load()-asked)
		}
		return nil
	})

	stop()
	writers.Wait()
	if len(ids) < 100 || checks.Load() < enough {
		t.Fatalf("invalid run: %d writes and %d checks, want at least 100 and %d", len(ids), checks.Load(), enough)
	}
	t.Logf("%d revocations acknowledged by a majority, %d checks", len(ids), checks.Load())
	f.AwaitRevoked(ids)
}
