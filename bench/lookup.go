package main

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"errors"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
	"github.com/golang-jwt/jwt/v5"
	"github.com/maypok86/otter/v2"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/revocation"
)

// The row that others are compared with.
const tableCheck = "revokd Table.Check, one shape"

// Rows that goals name.
const (
	oneKey       = "revokd ttlstore, one key, hashed"
	batchKeys    = "revokd ttlstore, batch of 128"
	clientFull   = "revokd client.Check, Full"
	mapLock      = "map + RWMutex"
	otterCache   = "otter"
	otterDefault = "otter, default clock"
	redisTCP     = "Redis EXISTS, go-redis, TCP"
	tableSix     = "revokd Table.Check, six shapes"
	sixMaps      = "six maps + RWMutex, a lookup in each"
)

var lookupSizes = []int{10_000, 1_000_000, 10_000_000}

// lookupTable is that of n records, when this share of the questions finds one.
func lookupTable(n int, hits float64) string { return fmt.Sprintf("lookup/%d/%g", n, hits*100) }

func runLookup(ctx context.Context, r *Result, o options) error {
	debug.SetMemoryLimit(14 << 30)
	r.note("The garbage collector stood still while lookups were timed. The clock's own cost (%d ns, median of two readings) has been taken off every single call.", clockCost())
	r.note("Maps and otter are made for the number of records. otter has its coarse clock and no maximum, so it keeps no order for evictions. Their keys are the bare ids: " +
		"revokd also compares the issuer and judges the token's times. revokd asks the system for huge pages; the others have those that the Go heap gets.")
	r.note("node.Check and client.Check are those of a single node. In a cluster each check also reads the processor's counter for the age of its view.")
	r.note("The questions repeat after %d tokens. Back to back, the rows of ttlstore and the floor read so little else that a large cache can hold their lines.", probeMask+1)
	sizes, held, rounds, slot := lookupSizes, 1_000_000, 7, 20*time.Millisecond
	if o.quick {
		sizes, held, rounds, slot = []int{20_000}, 20_000, 2, 5*time.Millisecond
	}
	r.note("Redis holds %s keys beside every size, because its socket decides its time.", size(held))
	dir, err := os.MkdirTemp("", "revokd-bench")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	start := func(ctx context.Context, dir string) (*server, error) { return startRedis(ctx, dir, nil) }
	redis, asked := serve(ctx, r, dir, "redis", start, func(s *server) ([]*subject, error) {
		if err := fillRedis(s, 0, held, lifetime); err != nil {
			return nil, err
		}
		return redisSubjects(ctx, s)
	})
	defer redis.stop()
	defer closeAll(asked)
	var overTCP []*subject
	for _, s := range asked {
		s.missesOnly = true
		if s.name == redisTCP {
			overTCP = append(overTCP, &subject{name: s.name, remote: true, missesOnly: true, ask: s.ask})
		}
	}
	yardstick(r, rounds, slot)
	for _, n := range sizes {
		remote := overTCP
		if n == held {
			remote = asked
		}
		if err := lookupSize(ctx, r, o, remote, n, rounds, slot); err != nil {
			return fmt.Errorf("%s records: %w", size(n), err)
		}
		debug.SetGCPercent(100)
		debug.FreeOSMemory()
	}
	return nil
}

func closeAll(list []*subject) {
	for _, s := range list {
		if s.close != nil {
			s.close()
		}
	}
}

func lookupSize(ctx context.Context, r *Result, o options, remote []*subject, n, rounds int, slot time.Duration) error {
	dir, err := os.MkdirTemp("", "revokd-bench")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	now := time.Now()
	var missed atomic.Int64
	list, end, err := subjects(ctx, r, o, dir, n, now, &missed)
	defer end()
	if err != nil {
		return err
	}
	list = slices.Concat(list, remote)
	if n == 1_000_000 || o.quick {
		if err := inSitu(r, n, rounds, slot*4, now); err != nil {
			return err
		}
		if err := lookupKinds(r, n, rounds, slot, now); err != nil {
			return err
		}
	}
	if err := lookupRounds(ctx, r, list, n, rounds, slot, now); err != nil {
		return err
	}
	if n >= 1_000_000 || o.quick {
		if err := underWrites(ctx, r, list, n, rounds, slot*4, now); err != nil {
			return err
		}
	}
	if m := missed.Load(); m > 0 {
		r.note("With %s records KrakenD's filter said %d times that a revoked token was not: its hash functions are shared by concurrent callers.", size(n), m)
	}
	return nil
}

// lookupRounds lets the subjects take turns, for each share of hits.
func lookupRounds(ctx context.Context, r *Result, list []*subject, n, rounds int, slot time.Duration, now time.Time) error {
	for _, hits := range []float64{0, 1} {
		p := newProbes(n, hits, now)
		id := lookupTable(n, hits)
		title := map[float64]string{0: "nothing is found", 1: "all are revoked"}[hits]
		r.table(Table{ID: id, Title: fmt.Sprintf("%s records, %s", size(n), title), Reference: tableCheck, Ratio: "p50", Note: "p50 to p99.9 of calls one at a time; calls/s back to back. A batch is divided by its size, which hides its slowest checks."})
		progress("%s records, %s: %d subjects, %d rounds", size(n), title, len(list), rounds)
		params := map[string]float64{"records": float64(n), "hits": hits}
		curves := map[string]*hdrhistogram.Histogram{}
		for round := range rounds + 1 { // the first one warms up
			for _, s := range list {
				if s.missesOnly && hits > 0 {
					continue
				}
				if err := ctx.Err(); err != nil {
					return err
				}
				if s.failed {
					continue
				}
				if err := lookupSlot(r, id, s, p, round, slot, params, curves); err != nil {
					s.failed = true
					r.fail(fmt.Sprintf("%s, %s", s.name, title), err)
				}
			}
		}
		if hits == 0 {
			for _, s := range list {
				if h := curves[s.name]; h != nil {
					r.curve(id, s.name, "ns", h)
				}
			}
		}
	}
	return nil
}

// lookupSlot measures one subject once. The place of the next question is kept by the round, so that rounds ask for different keys.
func lookupSlot(r *Result, id string, s *subject, p *probes, round int, slot time.Duration, params map[string]float64, curves map[string]*hdrhistogram.Histogram) error {
	h := histogram()
	ask := s.ask(p, 0)
	if s.remote {
		slot *= 2
	}
	next, err := single(slot, ask, p.touchBatch(max(1, s.batch)), round*30_011, h)
	if err != nil {
		return err
	}
	one, err := backToBack(slot, 1, func(w int) question { return s.ask(p, w) }, next)
	if err != nil {
		return err
	}
	all, err := backToBack(slot, runtime.NumCPU(), func(w int) question { return s.ask(p, w) }, next)
	if err != nil || round == 0 {
		return err
	}
	batch := float64(max(1, s.batch))
	for _, q := range []struct {
		name string
		at   float64
	}{{"p50", 50}, {"p90", 90}, {"p99", 99}, {"p99.9", 99.9}} {
		r.add(id, s.name, q.name, "ns", float64(h.ValueAtQuantile(q.at))/batch, params)
	}
	r.add(id, s.name, "one core", "/s", one*batch, params)
	r.add(id, s.name, "all cores", "/s", all*batch, params)
	if round == 1 {
		r.add(id, s.name, "allocs", "", allocations(ask)/batch, params)
	}
	if s.batch == 0 {
		if curves[s.name] == nil {
			curves[s.name] = histogram()
		}
		curves[s.name].Merge(h)
	}
	return nil
}

// subjects makes the stores in memory; end ends them. Above a million records it makes only those that goals name.
func subjects(ctx context.Context, r *Result, o options, dir string, n int, now time.Time, missed *atomic.Int64) (list []*subject, end func(), err error) {
	var agents *cluster
	end = func() {
		closeAll(list)
		agents.stop()
	}
	all := n <= 1_000_000
	var table, six, one, batch, full, nd, filter, floor, plain, coarse, maps, sixfold, syncMap, krakend *subject
	made := func() []*subject {
		list := []*subject{table, six, one, batch, floor, full, nd, filter, plain, coarse, maps, sixfold, syncMap, krakend}
		return slices.DeleteFunc(list, func(s *subject) bool { return s == nil })
	}
	err = atOnce(
		func() (err error) { table, err = tableSubject(tableCheck, n, 1, now); return err },
		func() (err error) { six, err = tableSubject(tableSix, n, 6, now); return err },
		func() (err error) { one, batch, err = storeSubject(n, now); return err },
		func() (err error) {
			if n >= 1_000_000 || o.quick { // the clock cannot tell a read of a smaller filter from nothing
				floor, err = floorSubject(n)
			}
			return err
		},
		func() (err error) { agents, err = filled(ctx, o.program, dir, n); return err },
	)
	if err != nil {
		return made(), end, err
	}
	progress("%s records: the tables and the node are filled", size(n))
	p := newProbes(n, 0, now)
	start := func(s *subject, err error) (*subject, error) {
		if err == nil {
			err = firstChecks(r, s, p, n)
		}
		return s, err
	}
	full, err = start(clientSubject(ctx, agents.nodes[0], clientFull, client.Full, false))
	if err == nil && all {
		nd, err = start(nodeSubject(ctx, dir, n))
	}
	if err == nil && all {
		filter, err = start(clientSubject(ctx, agents.nodes[0], "revokd client.Check, Filter", client.Filter, false))
	}
	if err != nil {
		return made(), end, err
	}
	progress("%s records: the clients are filled", size(n))
	// From here on the collector would run for seconds through the maps of the others and disturb everybody: the scenario memory says what it costs.
	runtime.GC()
	debug.SetGCPercent(-1)
	err = atOnce(
		func() (err error) { plain, err = otterSubject(otterDefault, n, nil); return err },
		func() (err error) {
			coarse, err = otterSubject(otterCache, n, otter.NewCoarseClock(time.Second))
			return err
		},
		func() error { maps, sixfold = mapSubject(n, now), sixMapsSubject(n, now); return nil },
	)
	if all {
		syncMap, krakend = syncMapSubject(n, now), krakendSubject(n, missed)
	}
	progress("%s records: the rivals are filled", size(n))
	return append(made(), full.inBatches), end, err // not behind its client, which would fill the cache for it
}

// atOnce calls functions side by side. Filling a store takes one core only.
func atOnce(list ...func() error) error {
	errs := make([]error, len(list))
	var wg sync.WaitGroup
	for i, f := range list {
		wg.Go(func() { errs[i] = f() })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// underWrites measures single calls while the store is written to.
func underWrites(ctx context.Context, r *Result, list []*subject, n, rounds int, slot time.Duration, now time.Time) error {
	const rate = 100_000
	p := newProbes(n, 0.01, now)
	id := fmt.Sprintf("lookup-writes/%d", n)
	r.table(Table{
		ID: id, Title: fmt.Sprintf("%s records, 1 %% are revoked, while %s revocations/s come and go", size(n), size(rate)), Reference: tableCheck, Ratio: "p99",
		Note: "Each store also holds about 60 000 revocations that pass. quiet: the same without writes, in the same round. Maps and otter are told which entries to delete; that is cheaper than finding them. " +
			"The table finds them in a third goroutine, which competes for the cores.",
	})
	params := map[string]float64{"records": float64(n), "writes": rate}
	for round := range rounds + 1 {
		for _, s := range list {
			if s.put == nil || s.failed {
				continue
			}
			if err := ctx.Err(); err != nil {
				return err
			}
			for s.written < passing { // so that keys go from the first round on
				s.churn()
			}
			s.settle()
			quiet, busy := histogram(), histogram()
			next, err := single(slot/2, s.ask(p, 0), p.touch, round*30_011, histogram()) // both measurements find warm caches
			if err == nil {
				next, err = single(slot/2, s.ask(p, 0), p.touch, next, quiet)
			}
			if err != nil {
				return fmt.Errorf("%s: %w", s.name, err)
			}
			stop := write(s, rate)
			_, err = single(slot, s.ask(p, 0), p.touch, next, busy)
			wrote := stop()
			s.settle()
			if err != nil {
				return fmt.Errorf("%s under writes: %w", s.name, err)
			}
			if round == 0 {
				continue
			}
			r.add(id, s.name, "quiet p50", "ns", float64(quiet.ValueAtQuantile(50)), params)
			r.add(id, s.name, "p50", "ns", float64(busy.ValueAtQuantile(50)), params)
			r.add(id, s.name, "quiet p99", "ns", float64(quiet.ValueAtQuantile(99)), params)
			r.add(id, s.name, "p99", "ns", float64(busy.ValueAtQuantile(99)), params)
			r.add(id, s.name, "p99.9", "ns", float64(busy.ValueAtQuantile(99.9)), params)
			r.add(id, s.name, "writes", "/s", wrote, params)
		}
	}
	return nil
}

// passing is the number of writes after which a key goes. The table's writer has a clock that makes it so.
const passing = 60_000

// churn puts a key, and deletes an old one unless the store forgets by itself.
func (s *subject) churn() {
	const first = 4 * absentFrom
	s.put(first + s.written)
	if s.del != nil && s.written >= passing {
		s.del(first + s.written - passing)
	}
	s.written++
}

// settle waits for the end of a sweep, which would disturb the next measurement.
func (s *subject) settle() {
	if s.sweeping != nil {
		s.sweeping <- struct{}{}
		<-s.sweeping
	}
}

// write lets keys come and go at a rate; stop returns the rate that was reached.
func write(s *subject, rate int) (stop func() float64) {
	var done atomic.Bool
	var wg sync.WaitGroup
	began := time.Now()
	written := 0
	wg.Go(func() {
		for ; !done.Load(); time.Sleep(time.Millisecond) { // until more writes are due
			for due := int(time.Since(began).Seconds() * float64(rate)); written < due && !done.Load(); written++ {
				s.churn()
			}
		}
	})
	return func() float64 {
		done.Store(true)
		wg.Wait()
		return float64(written) / time.Since(began).Seconds()
	}
}

// yardstick is what verifying the signature costs that a check comes after.
func yardstick(r *Result, rounds int, slot time.Duration) {
	r.table(Table{ID: "verify", Title: "What verifying the token takes (golang-jwt, parse and verify)", Reference: "ES256", Ratio: "p50"})
	asks := map[string]question{}
	algorithms := []string{"HS256", "RS256", "ES256", "EdDSA"}
	for _, alg := range algorithms {
		verify, err := verifier(alg)
		if err != nil {
			r.fail(alg, err)
			return
		}
		asks[alg] = verify
	}
	for round := range rounds + 1 {
		for _, alg := range algorithms {
			h := histogram()
			if _, err := single(slot, asks[alg], nil, 0, h); err != nil {
				r.fail(alg, err)
				return
			}
			if round > 0 {
				r.quantiles("verify", alg, "us", h, nil)
				r.add("verify", alg, "allocs", "", allocations(asks[alg]), nil)
			}
		}
	}
}

func verifier(alg string) (question, error) {
	var private crypto.PrivateKey
	var public any
	switch alg {
	case "HS256":
		secret := make([]byte, 32)
		_, _ = rand.Read(secret) // never fails
		private, public = secret, secret
	case "RS256":
		k, err := rsa.GenerateKey(rand.Reader, 2048)
		if err != nil {
			return nil, err
		}
		private, public = k, k.Public()
	case "ES256":
		k, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		if err != nil {
			return nil, err
		}
		private, public = k, k.Public()
	case "EdDSA":
		pub, k, err := ed25519.GenerateKey(rand.Reader)
		if err != nil {
			return nil, err
		}
		private, public = k, pub
	}
	raw, err := jwt.NewWithClaims(jwt.GetSigningMethod(alg), jwt.MapClaims{
		"iss": issuer, "sub": "user-" + key(1), "jti": key(1), "sid": key(2), "client_id": "web", "iat": time.Now().Unix(), "exp": time.Now().Add(time.Hour).Unix(),
	}).SignedString(private)
	if err != nil {
		return nil, err
	}
	parser := jwt.NewParser(jwt.WithValidMethods([]string{alg}))
	keys := func(*jwt.Token) (any, error) { return public, nil }
	return func(int) bool {
		_, err := parser.Parse(raw, keys)
		return err == nil
	}, nil
}

// inSitu is what a service pays for a check of six shapes straight after it has verified an ES256 token, when caches are cold.
func inSitu(r *Result, n, rounds int, slot time.Duration, now time.Time) error {
	t, err := newTable(n, 6, now)
	if err != nil {
		return err
	}
	defer t.Close()
	verify, err := verifier("ES256")
	if err != nil {
		return err
	}
	id := fmt.Sprintf("insitu/%d", n)
	r.table(Table{ID: id, Title: fmt.Sprintf("A check of six shapes with %s records straight after an ES256 verification", size(n)), Reference: "check after the verification", Ratio: "p50"})
	p := newProbes(n, 0, now)
	ms := now.UnixMilli()
	params := map[string]float64{"records": float64(n)}
	i := 0
	for round := range rounds + 1 {
		check, begin, rest, whole, verified := histogram(), histogram(), histogram(), histogram(), histogram()
		for end := time.Now().Add(slot); time.Now().Before(end); i++ {
			c := p.claims[i&probeMask]
			at := time.Now()
			if !verify(0) {
				return errors.New("the token is not accepted")
			}
			record(verified, time.Since(at))
			p.touch(i)
			at = time.Now()
			v := t.Check(c, ms)
			record(check, time.Since(at)-time.Duration(clockCost()))
			if v.Status != revocation.Active {
				return fmt.Errorf("verdict %v %v", v.Status, v.Cause)
			}
			c = p.claims[(i+probeMask/2)&probeMask]
			var pending revocation.Pending
			if !verify(0) { // of the request before
				return errors.New("the token is not accepted")
			}
			p.touch(i + probeMask/2)
			at = time.Now()
			t.Begin(c, ms, &pending)
			first := time.Since(at) - time.Duration(clockCost())
			if !verify(0) {
				return errors.New("the token is not accepted")
			}
			at = time.Now()
			v = pending.End()
			second := time.Since(at) - time.Duration(clockCost())
			record(begin, first)
			record(rest, second)
			record(whole, first+second)
			if v.Status != revocation.Active {
				return fmt.Errorf("verdict %v %v", v.Status, v.Cause)
			}
		}
		if round == 0 {
			continue
		}
		r.quantiles(id, "check after the verification", "ns", check, params)
		r.quantiles(id, "begun before it: what comes before", "ns", begin, params)
		r.quantiles(id, "begun before it: what is left after", "ns", rest, params)
		r.quantiles(id, "begun before it: both", "ns", whole, params)
		r.quantiles(id, "ES256 verification", "ns", verified, params)
		r.add(id, "check after the verification", "% of ES256", "%", 100*float64(check.ValueAtQuantile(50))/float64(verified.ValueAtQuantile(50)), params)
	}
	return nil
}
