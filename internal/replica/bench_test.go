package replica

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/view"
	"github.com/revokd/revokd/internal/shared/wake"
	"github.com/revokd/revokd/internal/testkit/rig"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// These benchmarks measure checks, memory and lookups on nodes, at 1 M records and, without -short, at 10 M:
//
//	go test -run '^$' -bench . ./internal/replica
//
// The clients are real except for the network: a fakeNode hands them replication messages as a session would.

var benchKey = revocation.Key{1, 2, 3}

// offlineReplica returns a ready client that has no node. It holds n revoked token ids, ten users and ten sessions.
// heap and mapped are the bytes that it uses on and outside the Go heap.
func offlineReplica(b *testing.B, mode Mode, n int) (c *Replica, heap, mapped int64) {
	b.Helper()
	before := heapBytes()
	c = unopened(b, Config{Mode: mode, MaxStaleness: 24 * time.Hour}, "127.0.0.1:1")
	c.tableConfig = revocation.TableConfig{Ring: revocation.NewRing(benchKey)}
	table, err := revocation.NewTable(c.tableConfig)
	if err != nil {
		b.Fatalf("revocation.NewTable: %v", err)
	}

	now := time.Now().UnixMilli()
	table.Expect(n)
	one := plannedRecord(b, table, "iss=i,jti=x", now)
	rng := rand.New(rand.NewPCG(1, 2))
	for range n {
		one.Fingerprint = revocation.Fingerprint{Hi: rng.Uint64(), Lo: rng.Uint64()}
		if _, err := table.Merge(one, 1, now, false); err != nil {
			b.Fatalf("Merge: %v", err)
		}
	}
	for i := range 10 {
		for _, text := range []string{"iss=i,sub=other%d", "iss=i,sid=other%d"} {
			if _, err := table.Merge(plannedRecord(b, table, fmt.Sprintf(text, i), now), 1, now, false); err != nil {
				b.Fatalf("Merge: %v", err)
			}
		}
	}

	h := &data{table: table}
	if mode == Filter {
		f, err := view.Filter(b.Context(), table, uint64(benchKey.ID()), nil, nil, now)
		if err != nil {
			b.Fatalf("view.Filter: %v", err)
		}
		if h, err = c.newFilterData(c.tableConfig, f); err != nil {
			b.Fatalf("newFilterData: %v", err)
		}
		if err := table.Close(); err != nil {
			b.Fatalf("Close: %v", err)
		}
	} else {
		_, mapped = table.Size()
		b.Cleanup(func() { _ = table.Close() })
	}

	// Install the data, and mark the replica as ready, fresh and leased.
	c.store.Store = view.Store{Table: h.table}
	c.core, err = replication.New(c.coreConfig(benchKey.ID(), revocation.DefaultSlack), &c.store, nil, nil)
	if err != nil {
		b.Fatalf("replication.New: %v", err)
	}
	c.now.Store(now)
	mono := c.elapsed.Mono()
	c.publishLocked(func(s *snapshot) {
		s.data, s.cluster = h, &cluster{ringID: benchKey.ID()}
		s.fresh, s.caughtUp = *view.NewFreshness(mono, mono), true
		s.fresh.LeasedUntil = mono + c.cfg.MaxStaleness
	})
	heap = heapBytes() - before
	return c, heap, mapped
}

// heapBytes returns the size of the live Go heap.
func heapBytes() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // collects what the cleanups of the first run have released
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// plannedRecord returns the record that revokes the match in text, and makes checks in table look up matches of its
// [revocation.Shape].
func plannedRecord(b *testing.B, table *revocation.Table, text string, now int64) revocation.Record {
	b.Helper()
	req := revocation.Request{Match: rig.ParseMatch(b, text), ExpiresAt: statedExpiry(text, now)}
	p, err := table.Plan(req, revocation.PlanOptions{Wall: now, Filtered: now})
	if err != nil {
		b.Fatalf("Plan: %v", err)
	}
	r := p.Main()
	if _, err := table.Define(r.Shape, r.ExpiresAt, now, revocation.Unbound); err != nil {
		b.Fatalf("Define: %v", err)
	}
	return benchKey.Record(r)
}

// statedExpiry returns the ExpiresAt of a request for the match in text: in a day for the token id, and otherwise 0,
// which lets the table choose.
func statedExpiry(text string, now int64) int64 {
	if text == "iss=i,jti=x" {
		return now + 24*3_600_000
	}
	return 0
}

// benchTokens returns n tokens with distinct users, sessions and ids.
func benchTokens(b *testing.B, n int) []*revocation.Claims {
	b.Helper()
	list := make([]*revocation.Claims, n)
	now := time.Now().Unix()
	for i := range list {
		const format = `{"iss":"i","sub":"user-%d","jti":"id-%032d","sid":"session-%d","iat":%d,"exp":%d}`
		c, err := revocation.ParseClaims(fmt.Appendf(nil, format, i, i, i, now-60, now+3600))
		if err != nil {
			b.Fatalf("revocation.ParseClaims: %v", err)
		}
		list[i] = c
	}
	return list
}

// fakeNode has just enough of a node to replicate records to one client, without a network.
type fakeNode struct {
	core     *replication.Replica
	table    *revocation.Table
	index    uint32            // the index in core of the origin, the numbered sequence of records, that it writes
	next     uint64            // the number of its next record
	template revocation.Record // each record is a copy of this one with a random fingerprint
	rng      *rand.Rand
	c        *Replica
	buf      []byte
}

// newFakeNode returns a fakeNode that has a session with c.
func newFakeNode(b *testing.B, c *Replica) *fakeNode {
	b.Helper()
	table, err := revocation.NewTable(revocation.TableConfig{Key: benchKey})
	if err != nil {
		b.Fatalf("revocation.NewTable: %v", err)
	}
	b.Cleanup(func() { _ = table.Close() })

	digest := benchKey.Digest()
	s := &fakeNode{
		table: table, next: 1, template: plannedRecord(b, table, "iss=i,jti=x", c.now.Load()),
		rng: rand.New(rand.NewPCG(3, 4)), c: c,
	}
	s.core, err = replication.New(replication.Config{
		Name: "n1", Boot: rand.Uint64(), KeyID: uint64(benchKey.ID()), Random: rand.Uint64, AuditEvery: -1,
		Digest:       func(rec *replication.Record) uint64 { return digest((*[revocation.RecordSize]byte)(rec)) },
		Deadline:     func(rec *replication.Record) uint32 { return binary.BigEndian.Uint32(rec[32:]) },
		DefinitionID: func(rec *replication.Record) uint64 { return binary.BigEndian.Uint64(rec[24:32]) },
	}, &view.Store{Table: table}, nil, nil)
	if err != nil {
		b.Fatalf("replication.New: %v", err)
	}
	if s.index, err = s.core.NewOrigin(replication.MakeOrigin(rand.Uint64(), replication.Bulk)); err != nil {
		b.Fatalf("NewOrigin: %v", err)
	}

	// Make the node the only voter, and connect both sides.
	voters := replication.Voters{Number: 1, Hash: 1, Names: []string{"n1"}}
	s.core.Step(c.coreNow(), replication.SetVoters{Voters: voters, Self: true})
	s.core.Step(c.coreNow(), replication.Connected{Peer: 1, Client: true})
	c.mu.Lock()
	c.session = &session{id: 1, cancel: func() {}, wake: wake.New()}
	_ = c.replicateLocked(replication.Connected{Peer: 1})
	c.mu.Unlock()
	s.pump(b)
	return s
}

// write writes n records and delivers them to the client.
func (s *fakeNode) write(b testing.TB, n int) {
	records := make([]replication.Record, n)
	now := s.c.now.Load()
	for i := range records {
		s.template.Fingerprint = revocation.Fingerprint{Hi: s.rng.Uint64(), Lo: s.rng.Uint64()}
		dot := replication.MakeDot(s.index, s.next+uint64(i))
		if _, err := s.table.Merge(s.template, uint64(dot), now, false); err != nil {
			b.Errorf("Merge: %v", err)
		}
		records[i] = view.Encode(s.template)
	}

	s.core.Step(s.c.coreNow(), replication.Written{Index: s.index, First: s.next, Records: records})
	s.next += uint64(n)
	s.pump(b)
}

// pump carries messages both ways until there are none.
func (s *fakeNode) pump(b testing.TB) {
	for more := true; more; {
		more = false
		s.buf = s.core.Fill(s.c.coreNow(), 1, s.buf[:0])
		if len(s.buf) > 0 {
			more = true
			if err := s.c.receive(s.c.session, &revokdv1.ExchangeMessage{Frames: s.buf}); err != nil {
				b.Errorf("receive: %v", err)
			}
		}

		s.c.mu.Lock()
		s.buf = s.c.core.Fill(s.c.coreNow(), 1, s.buf[:0])
		s.c.mu.Unlock()
		if len(s.buf) > 0 {
			more = true
			s.core.Step(s.c.coreNow(), replication.Received{Peer: 1, Message: s.buf})
		}
	}
}

// stream writes rate records a second until ctx ends, and returns how many it has written.
func (s *fakeNode) stream(ctx context.Context, b testing.TB, rate int) int {
	began := time.Now()
	sent := 0
	t := time.NewTicker(2 * time.Millisecond)
	defer t.Stop()

	for {
		select {
		case <-ctx.Done():
			return sent
		case <-t.C:
		}
		due := int(time.Since(began).Seconds()*float64(rate)) - sent
		for ; due > 0; due -= 1000 {
			n := min(due, 1000)
			s.write(b, n)
			sent += n
		}
	}
}

// forEachSize runs fn as a sub-benchmark for each number of records.
func forEachSize(b *testing.B, fn func(b *testing.B, n int)) {
	for _, n := range []int{1_000_000, 10_000_000} {
		if n > 1_000_000 && testing.Short() {
			continue
		}
		b.Run(fmt.Sprintf("%dM", n/1_000_000), func(b *testing.B) { fn(b, n) })
	}
}

// BenchmarkCheck times single checks of tokens that no record matches, with and without a stream of new records. The
// percentiles include one reading of the clock, whose cost is reported as clock-ns. It also reports the memory per
// record.
func BenchmarkCheck(b *testing.B) {
	tokens := benchTokens(b, 1<<15)
	for _, m := range []struct {
		name string
		mode Mode
	}{{"full", Full}, {"filter", Filter}} {
		b.Run(m.name, func(b *testing.B) {
			forEachSize(b, func(b *testing.B, n int) {
				c, heap, mapped := offlineReplica(b, m.mode, n)
				measure := func(b *testing.B) {
					spent := make([]time.Duration, 0, b.N)
					var clock time.Duration
					b.ReportAllocs()
					b.ResetTimer()
					for i := range b.N {
						var v revocation.Verdict
						began := time.Now()
						c.Check(context.Background(), tokens[i&(1<<15-1)], c.Options(), &v)
						spent = append(spent, time.Since(began))
						if v.Status == revocation.Revoked {
							b.Fatalf("Check(unrevoked token) = %+v, want not Revoked", v)
						}
					}
					b.StopTimer()

					for range 1000 {
						began := time.Now()
						clock += time.Since(began)
					}

					slices.Sort(spent)
					b.ReportMetric(float64(spent[len(spent)/2]), "p50-ns")
					b.ReportMetric(float64(spent[len(spent)*99/100]), "p99-ns")
					b.ReportMetric(float64(clock)/1000, "clock-ns")
				}

				b.Run("quiet", func(b *testing.B) {
					measure(b)
					b.ReportMetric(float64(heap)/float64(n), "heap-B/record")
					b.ReportMetric(float64(mapped)/float64(n), "mapped-B/record")
				})

				s := newFakeNode(b, c)
				b.Run("changes", func(b *testing.B) {
					ctx, cancel := context.WithCancel(b.Context())
					done := make(chan int)
					began := time.Now()
					go func() { done <- s.stream(ctx, b, 100_000) }()
					measure(b)
					took := time.Since(began)
					cancel()
					b.ReportMetric(float64(<-done)/took.Seconds(), "changes/s")
				})
			})
		})
	}
}

// BenchmarkFilterHits counts how many of 1 M checks of unrevoked tokens need a node. Each check probes the filter for
// the token id, the user and the session.
func BenchmarkFilterHits(b *testing.B) {
	forEachSize(b, func(b *testing.B, n int) {
		c, _, _ := offlineReplica(b, Filter, n)
		h := c.snap.Load()
		filterHits, checks := 0, 0
		random := revocation.Claims{}
		_ = random.Set("iss", revocation.String("i"))
		random.SetIssuedAt(c.now.Load() - 1000)
		random.SetExpiresAt(c.now.Load() + 1_000_000)

		for b.Loop() {
			for i := range 1_000_000 {
				for _, name := range []string{"jti", "sub", "sid"} {
					_ = random.Set(name, revocation.Int(int64(i)))
				}
				checks++
				if h.table.CheckWith(&random, c.now.Load(), h.filter).Cause == revocation.CauseUnanswered {
					filterHits++
				}
			}
		}

		b.ReportMetric(float64(filterHits)/float64(checks)*1000, "asks/1000-checks")
	})
}

// BenchmarkOnRevoked measures how much 100 000 registrations slow down a stream of 1 M records that match none of them.
// It then revokes all their tokens with one record, and measures the time until the last callback.
func BenchmarkOnRevoked(b *testing.B) {
	const registered, records = 100_000, 1_000_000
	for b.Loop() {
		c, _, _ := offlineReplica(b, Full, 1000)
		ctx, cancel := context.WithCancel(b.Context())
		c.goroutines.Go(func() { c.watch.run(ctx) })
		s := newFakeNode(b, c)
		rate := func() float64 {
			began := time.Now()
			for range records / 1000 {
				s.write(b, 1000)
			}
			return records / time.Since(began).Seconds()
		}
		without := rate()

		tokens := benchTokens(b, registered)
		before := heapBytes()
		var called atomic.Int64
		all := make(chan struct{})
		for _, t := range tokens {
			c.OnRevoked(t, func(revocation.Verdict) {
				if called.Add(1) == registered {
					close(all)
				}
			})
		}
		heap := heapBytes() - before
		with := rate()

		// One cutoff for the issuer revokes every registered token.
		began := time.Now()
		table := c.snap.Load().table
		cutoff := plannedRecord(b, table, "iss=i", c.now.Load())
		if _, err := table.Merge(cutoff, 1, c.now.Load(), false); err != nil {
			b.Fatalf("Merge: %v", err)
		}
		c.mu.Lock()
		c.watch.queueRechecks(table, []replication.Record{view.Encode(cutoff)})
		c.mu.Unlock()
		locked := time.Since(began)
		<-all

		b.ReportMetric(float64(heap)/registered, "B/registration")
		b.ReportMetric(without, "records/s-without")
		b.ReportMetric(with, "records/s-with")
		b.ReportMetric(float64(locked.Microseconds()), "stream-us")
		b.ReportMetric(float64(time.Since(began).Milliseconds()), "all-called-ms")
		cancel()
		c.goroutines.Wait()
	}
}
