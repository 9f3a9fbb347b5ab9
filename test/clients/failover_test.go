//go:build long && unix

package clients_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	replica "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/history"
	"github.com/revokd/revokd/internal/testkit/wait"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/internal/harness"
)

// RevokeAll gets every item acknowledged by a majority, although the node in use is killed up to three times.
func TestClientBulkFailover(t *testing.T) {
	f := harness.NewFleet(t, 3)
	c := harness.OpenReplica(t, replica.Config{Addrs: harness.Addrs(f.Nodes...)})

	const n = 100_000
	var acked atomic.Int64
	type outcome struct {
		b   replica.Bulk
		err error
	}
	done := make(chan outcome, 1)
	go func() {
		b, err := c.RevokeAll(t.Context(), func(yield func(replica.Item) bool) {
			for i := range n {
				if !yield(replica.Item{Match: replica.Match{"iss": harness.Issuer, "jti": fmt.Sprint("bulk-", i)}}) {
					return
				}
			}
		}, func(b replica.Bulk) { acked.Store(b.Acknowledged) }, replica.Acknowledged(replica.AckQuorum, 10*time.Second))
		done <- outcome{b, err}
	}()

	var o outcome
	kills := 0
	for ended := false; !ended; {
		select {
		case o = <-done:
			ended = true
			continue
		case <-time.After(300 * time.Millisecond): // long enough for some of it to be written
		}
		if m := f.ByAddr(c.Status().Node); m != nil && kills < 3 {
			f.Kill(m)
			kills++
			f.Start(m)
		}
	}

	if o.err != nil || o.b.Acknowledged != n || o.b.Refused != 0 || o.b.Revoked+o.b.Covered != n {
		t.Fatalf("RevokeAll = %+v, %v; want all %d items acknowledged and none refused", o.b, o.err, n)
	}
	if kills == 0 {
		t.Fatal("invalid run: no node was killed meanwhile")
	}
	t.Logf("%d items, %d kills: %d revoked, %d covered", n, kills, o.b.Revoked, o.b.Covered)

	verdicts := make(map[string]int)
	for i := range n {
		verdicts[harness.Verdict(c, fmt.Sprint("bulk-", i)).String()]++
	}
	if verdicts[revocation.Revoked.String()] != n {
		t.Errorf("the verdicts of %d acknowledged items are %v, want all revoked; status: %+v", n, verdicts, c.Status())
	}
}

// load sends revocations to the running nodes, and records when a majority acknowledged each.
type load struct {
	mu      sync.Mutex // guards what follows, and the processes of the fleet against the writers
	ids     []string
	acked   map[string]time.Time
	refused int
	took    []time.Duration
}

func (l *load) run(ctx context.Context, f *harness.Fleet, w int, pause time.Duration) {
	for i := 0; ctx.Err() == nil; i++ {
		l.mu.Lock()
		nodes := f.Running()
		m := *nodes[(i+w)%len(nodes)]
		l.mu.Unlock()
		id := fmt.Sprintf("w%d-%d", w, i)
		began := time.Now()
		_, err := f.Revoke(ctx, &m, id, &revokdv1.WriteOptions{Ack: revokdv1.AckLevel_ACK_LEVEL_QUORUM})
		now := time.Now()
		l.mu.Lock()
		if err == nil {
			l.ids = append(l.ids, id)
			l.acked[id] = now
			l.took = append(l.took, now.Sub(began))
		} else {
			l.refused++
		}
		l.mu.Unlock()
		select {
		case <-ctx.Done():
		case <-time.After(pause):
		}
	}
}

// olderThan returns the last n ids that were acknowledged more than d ago.
func (l *load) olderThan(d time.Duration, n int) []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	end := len(l.ids)
	for end > 0 && time.Since(l.acked[l.ids[end-1]]) <= d {
		end--
	}
	return slices.Clone(l.ids[max(0, end-n):end])
}

// The node that a client follows is repeatedly killed under load. The client never answers Active later than
// MaxStaleness after a revocation's acknowledgement, and resumes at another node without a full copy.
func TestClientFailover(t *testing.T) {
	rounds := harness.FromEnv(t, "REVOKD_FAILOVER_ROUNDS", 3)
	const staleness = 2 * time.Second
	f := harness.NewFleet(t, 3, "--max-staleness", staleness.String())
	first := harness.OpenReplica(t, replica.Config{Addrs: harness.Addrs(f.Nodes[0])})
	const base = 50_000
	if _, err := first.RevokeAll(t.Context(), func(yield func(replica.Item) bool) {
		for i := range base {
			if !yield(replica.Item{Match: replica.Match{"iss": harness.Issuer, "jti": fmt.Sprint("base-", i)}}) {
				return
			}
		}
	}, nil); err != nil {
		t.Fatal(err)
	}
	if err := first.Close(); err != nil {
		t.Fatal(err)
	}

	c := harness.OpenReplica(t, replica.Config{Addrs: harness.Addrs(f.Nodes...), MaxStaleness: staleness, ProbeEvery: 100 * time.Millisecond})
	whole := c.Status().BytesIn

	// Write continuously, and keep checking the revocations that are just older than MaxStaleness.
	l := &load{acked: map[string]time.Time{}}
	ctx, stop := context.WithCancel(t.Context())
	writing, stopWriting := context.WithCancel(ctx)
	var work, writers sync.WaitGroup
	for w := range 3 {
		writers.Go(func() { l.run(writing, f, w, 2*time.Millisecond) })
	}
	var checks, unknown, active atomic.Int64
	work.Go(func() {
		for ctx.Err() == nil {
			for _, id := range l.olderThan(staleness, 50) {
				checks.Add(1)
				switch harness.Verdict(c, id) {
				case revocation.Active:
					active.Add(1)
					t.Errorf("Check(%s) = Active, want Revoked or Unknown; status: %+v", id, c.Status())
					return
				case revocation.Unknown:
					unknown.Add(1)
				}
			}
			time.Sleep(5 * time.Millisecond) // leaves the processor to the nodes
		}
	})
	defer work.Wait()
	defer writers.Wait()
	defer stop()

	fresh := func() error {
		if s := c.Status(); s.Node == "" || s.QuorumAge > staleness/2 || s.Behind > 0 {
			return fmt.Errorf("%+v", s)
		}
		return nil
	}

	// Each round kills the client's node, measures the failover, and restarts the node.
	var took, again []time.Duration
	var bytes []uint64
	for range rounds {
		f.Until("the replica is fresh", fresh)
		s := c.Status()
		m := f.ByAddr(s.Node)
		l.mu.Lock()
		p := m.Proc
		m.Proc = nil
		l.mu.Unlock()
		p.Kill()
		began := time.Now()
		f.Until("another node has taken over", func() error {
			if now := c.Status(); now.Sessions == s.Sessions {
				return errors.New("the same session")
			}
			return fresh()
		})
		took = append(took, time.Since(began))
		bytes = append(bytes, c.Status().BytesIn-s.BytesIn)

		began = time.Now()
		restarted := *m
		f.Start(&restarted)
		again = append(again, time.Since(began))
		l.mu.Lock()
		*m = restarted
		l.mu.Unlock()
		time.Sleep(1200 * time.Millisecond) // a session that ends within a second would make the client wait longer for the next
	}

	stopWriting()
	writers.Wait()
	f.Until("the last writes have been checked beyond MaxStaleness", func() error {
		if checked := checks.Load(); len(l.olderThan(staleness, len(l.ids))) < len(l.ids) || checked == 0 {
			return fmt.Errorf("%d checks", checked)
		}
		return nil
	})
	stop()
	work.Wait()
	if checks.Load() == 0 || len(l.ids) < 10*rounds {
		t.Fatalf("invalid run: %d checks, %d writes", checks.Load(), len(l.ids))
	}

	slices.Sort(bytes)
	harness.SaveReport(t, history.Report{Nodes: 3, Rounds: rounds, Counts: history.Counts{
		Acknowledged: int64(len(l.ids)), Checks: checks.Load(), Judged: checks.Load(), Faults: map[string]int{"kill": rounds}, Broken: map[history.Kind]int{history.Late: int(active.Load())},
	}})
	t.Logf("%d rounds; %d revocations acknowledged by a majority (%s), %d refused; %d checks of those beyond MaxStaleness: %d unknown, %d active",
		rounds, len(l.ids), harness.Quantiles(l.took), l.refused, checks.Load(), unknown.Load(), active.Load())
	t.Logf("fresh again after: %s; a node started again: %s", harness.Quantiles(took), harness.Quantiles(again))
	t.Logf("bytes until fresh, the stream's own included: p50 %d, most %d; a whole copy of %d records: %d", bytes[len(bytes)/2], bytes[len(bytes)-1], base, whole)
	if most := bytes[len(bytes)-1]; most > whole/2 {
		t.Errorf("a resume transferred %d bytes, want at most half of a full copy of %d", most, whole)
	}

	f.Until("everything has arrived", func() error {
		for _, id := range l.ids {
			if v := harness.Verdict(c, id); v != revocation.Revoked {
				return fmt.Errorf("%s is %s", id, v)
			}
		}
		return nil
	})
}

// REVOKD_CROWD clients lose their node at once. All resume elsewhere, and the cluster acknowledges writes meanwhile.
func TestClientCrowd(t *testing.T) {
	crowd := harness.FromEnv(t, "REVOKD_CROWD", 200)
	f := harness.NewFleet(t, 3)
	// All of them on n1: the others cannot be reached until n1 is killed.
	old := harness.Addrs(f.Nodes[0])[0]
	var spread atomic.Bool
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		if addr != old && !spread.Load() {
			return nil, errors.New("no route")
		}
		return new(net.Dialer).DialContext(ctx, network, addr)
	}

	all := make([]*replica.Client, crowd)
	began := time.Now()
	ctx, cancel := context.WithTimeout(t.Context(), 5*harness.Patience)
	defer cancel()
	var opening sync.WaitGroup
	places := make(chan struct{}, 32)
	for i := range all {
		opening.Go(func() {
			places <- struct{}{}
			defer func() { <-places }()
			c, err := replica.Open(ctx, replica.Config{Addrs: harness.Addrs(f.Nodes...), ProbeEvery: 2 * time.Second, Dial: dial})
			if err != nil {
				t.Error(err)
				return
			}
			t.Cleanup(func() {
				if err := c.Close(); err != nil {
					t.Error(err)
				}
			})
			if err := c.Ready(ctx); err != nil {
				t.Error(err)
			}
			all[i] = c
		})
	}
	opening.Wait()
	if t.Failed() {
		t.FailNow()
	}
	t.Logf("%d replicas connected to one node after %v", crowd, time.Since(began).Round(time.Millisecond))

	// census counts the clients that follow addr, those that are fresh at another node, and all bytes received.
	census := func(addr string) (n, fresh int, bytes uint64) {
		for _, c := range all {
			s := c.Status()
			if s.Node == addr {
				n++
			}
			if s.Node != "" && s.Node != addr && c.Check(harness.ClaimsOf("nobody", time.Now())).Status == revocation.Active {
				fresh++
			}
			bytes += s.BytesIn
		}
		return n, fresh, bytes
	}

	n, _, _ := census(old)
	if n < crowd*9/10 {
		for _, c := range all {
			if s := c.Status(); s.Node != old {
				t.Fatalf("invalid run: only %d of %d are on one node; one that is not: %+v", n, crowd, s)
			}
		}
	}
	f.Until("all are fresh", func() error {
		for _, c := range all {
			if v := c.Check(harness.ClaimsOf("nobody", time.Now())); v.Status != revocation.Active {
				return fmt.Errorf("%+v", v)
			}
		}
		return nil
	})
	f.MeasureVisibility(t, all[0], f.Nodes[1], 100, fmt.Sprintf("with %d replicas", crowd))

	// Kill n1, and write while the clients move.
	l := &load{acked: map[string]time.Time{}}
	loadCtx, stop := context.WithCancel(t.Context())
	var work sync.WaitGroup
	_, _, before := census(old)
	spread.Store(true)
	f.Kill(f.Nodes[0])
	began = time.Now()
	work.Go(func() { l.run(loadCtx, f, 0, time.Millisecond) })
	wait.ForSuccess(t, 2*harness.Patience, "all clients are fresh at another node", func() error {
		if _, fresh, _ := census(old); fresh != crowd {
			return fmt.Errorf("%d of %d are", fresh, crowd)
		}
		return nil
	})

	took := time.Since(began)
	_, _, after := census(old)
	// Writes wait until the killed node's lease has run out, which usually takes longer than the move.
	wait.For(t, harness.Patience, "a write has returned", func() bool { return len(l.olderThan(0, 1)) > 0 })
	stop()
	work.Wait()
	t.Logf("all fresh on other nodes after %v, %d bytes each; meanwhile %d writes acknowledged by a majority, %d not: %s",
		took.Round(time.Millisecond), (after-before)/uint64(crowd), len(l.ids), l.refused, harness.Quantiles(l.took))
	f.AwaitRevoked(l.ids[max(0, len(l.ids)-5):])
}
