package revocation

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/ttlstore"
)

// These benchmarks check whole tokens against 1 million live records and, without -short, 10 million:
//
//	go test -run '^$' -bench . ./internal/revocation

// benchNow is the current time in the benchmarks, in Unix milliseconds.
var benchNow = time.Date(2026, 11, 24, 12, 0, 0, 0, time.UTC).UnixMilli()

// benchTable returns a table with up to six live shapes. It has n revocations by jti, n/10 each by sub and sid, and ten
// in each further shape.
func benchTable(b *testing.B, n, shapes int) *Table {
	b.Helper()
	t, err := NewTable(TableConfig{Key: Key{1, 2, 3}, Store: ttlstore.Config{}})
	if err != nil {
		b.Fatalf("NewTable: %v", err)
	}
	b.Cleanup(func() { _ = t.Close() })

	merge := func(m Match) {
		p, err := t.planBare(Request{Match: m}, benchNow, benchNow)
		if err != nil {
			b.Fatalf("Plan: %v", err)
		}
		for _, r := range p.Revocations {
			rec := t.Record(r)
			if _, err := t.Define(r.Shape, rec.ExpiresAt, benchNow, Admin); err != nil {
				b.Fatalf("Define: %v", err)
			}
			if _, err := t.Merge(rec, 1, benchNow, true); err != nil {
				b.Fatalf("Merge: %v", err)
			}
		}
	}

	names := []string{"jti", "sub", "sid", "client_id", "tenant_id", HeaderKID}
	for i, name := range names[:shapes] {
		count := n
		switch i {
		case 0:
		case 1, 2:
			count = n / 10
		default:
			count = 10
		}
		for j := range count {
			value := String(fmt.Sprintf("%s-%032d", name, j))
			m, err := NewMatch(map[string]Value{"iss": String("https://id.example"), name: value})
			if err != nil {
				b.Fatalf("NewMatch: %v", err)
			}
			merge(m)
		}
	}
	return t
}

// benchTokens returns n tokens that no record of benchTable matches. Callers pass a power of two, so that they can
// cycle through the tokens with a mask.
func benchTokens(b *testing.B, n int) []*Claims {
	b.Helper()
	tokens := make([]*Claims, n)
	for i := range tokens {
		c, err := ParseClaims(fmt.Appendf(nil,
			`{"iss":"https://id.example","sub":"user-%032d","jti":"id-%034d","sid":"session-%029d",`+
				`"client_id":"web","tenant_id":"acme","iat":%d,"exp":%d}`,
			i, i, i, benchNow/1000-60, benchNow/1000+3600))
		if err != nil {
			b.Fatalf("ParseClaims: %v", err)
		}
		c.SetHeaderKID("k1")
		tokens[i] = c
	}
	return tokens
}

// warmClaims reads the token's claims to bring them into the CPU cache. In production they are there too, because the
// token has just been parsed.
func warmClaims(c *Claims) (sum int) {
	for i := range c.known {
		for j := 0; j < len(c.known[i].s); j += 32 {
			sum += int(c.known[i].s[j])
		}
	}
	return sum
}

// benchSink receives results, so that the compiler cannot remove the code that computes them.
var benchSink int

// forEachTableSize runs fn as a sub-benchmark for 1 million records and, without -short, for 10 million.
func forEachTableSize(b *testing.B, fn func(b *testing.B, n int)) {
	for _, n := range []int{1_000_000, 10_000_000} {
		if n > 1_000_000 && testing.Short() {
			continue
		}
		b.Run(fmt.Sprintf("%dM", n/1_000_000), func(b *testing.B) { fn(b, n) })
	}
}

// BenchmarkNegative measures one lookup that finds no record: hashing iss and jti, and asking the store. "back-to-back"
// gives the throughput. "single" times each lookup, so its p50 and p99 include one reading of the clock (clock-ns).
func BenchmarkNegative(b *testing.B) {
	tokens := benchTokens(b, 1<<15)
	forEachTableSize(b, func(b *testing.B, n int) {
		t := benchTable(b, n, 1)
		start := (Key{1, 2, 3}).stateAfterNames([]string{"iss", "jti"})
		tweak := tweak(Shape{Names: []string{"iss", "jti"}}, ClassDeny)
		now := unixSeconds(benchNow)
		has := func(c *Claims) bool {
			f := start.hash([]*Value{&c.known[0], &c.known[2]}).Xor(tweak) // iss and jti
			_, ok := t.store.Lookup(ttlstore.Key{Hi: f.Hi, Lo: f.Lo}, now)
			return ok
		}

		b.Run("back-to-back", func(b *testing.B) {
			b.ReportAllocs()
			i := 0
			for b.Loop() {
				benchSink += warmClaims(tokens[(i+8)&(len(tokens)-1)])
				if has(tokens[i&(len(tokens)-1)]) {
					b.Fatal("Has(a jti that was not revoked) = true, want false")
				}
				i++
			}
		})

		b.Run("single", func(b *testing.B) {
			b.ReportAllocs()
			var latencies, clock [8192]int // histograms, by nanosecond
			i := 0
			for b.Loop() {
				c := tokens[i&(len(tokens)-1)]
				benchSink += warmClaims(c)
				began := time.Now()
				clock[min(len(clock)-1, int(time.Since(began)))]++
				began = time.Now()
				has(c)
				latencies[min(len(latencies)-1, int(time.Since(began)))]++
				i++
			}
			b.ReportMetric(benchQuantile(latencies[:], 0.5), "p50-ns")
			b.ReportMetric(benchQuantile(latencies[:], 0.99), "p99-ns")
			b.ReportMetric(benchQuantile(clock[:], 0.5), "clock-ns")
		})
	})
}

// BenchmarkCheck measures checks of whole tokens, back to back: of active tokens with 1, 3 and 6 live shapes, and of
// revoked tokens with 6.
func BenchmarkCheck(b *testing.B) {
	tokens := benchTokens(b, 1<<15)
	forEachTableSize(b, func(b *testing.B, n int) {
		for _, shapes := range []int{1, 3, 6} {
			t := benchTable(b, n, shapes)
			b.Run(fmt.Sprintf("%d-shapes", shapes), func(b *testing.B) {
				b.ReportAllocs()
				i := 0
				for b.Loop() {
					c := tokens[i&(len(tokens)-1)]
					// Warm a later token, so that the claims are in the CPU cache while the table is not.
					benchSink += warmClaims(tokens[(i+8)&(len(tokens)-1)])
					if v := t.Check(c, benchNow); v.Status != Active {
						b.Fatalf("Check = %s (cause %q), want active", v.Status, v.Cause)
					}
					i++
				}
			})

			if shapes != 6 {
				continue
			}
			b.Run("6-shapes-revoked", func(b *testing.B) {
				b.ReportAllocs()
				revoked := new(Claims)
				if err := revoked.Set("iss", String("https://id.example")); err != nil {
					b.Fatalf("Set: %v", err)
				}
				revoked.SetIssuedAt(benchNow - 60_000)
				revoked.SetExpiresAt(benchNow + 60_000)
				ids := make([]Value, 1<<14)
				for i := range ids {
					ids[i] = String(fmt.Sprintf("jti-%032d", i*7919%n)) // a prime stride spreads them over the table
				}

				i := 0
				for b.Loop() {
					_ = revoked.Set("jti", ids[i&(len(ids)-1)])
					if v := t.Check(revoked, benchNow); v.Status != Revoked {
						b.Fatalf("Check = %s (cause %q), want revoked", v.Status, v.Cause)
					}
					i++
				}
			})
		}
	})
}

// BenchmarkCheckTwoKeys measures checks of whole tokens with six live shapes during a key rotation: with one
// fingerprint key, with a second key that has no records, and with lookups under both keys.
func BenchmarkCheckTwoKeys(b *testing.B) {
	tokens := benchTokens(b, 1<<15)
	for _, keys := range []string{"one", "second-without-records", "both"} {
		t := benchTable(b, 100_000, 6)
		if keys != "one" {
			ring, err := t.Ring().Add(Key{4, 5, 6})
			if err == nil {
				err = t.SetRing(ring, benchNow)
			}
			if err != nil {
				b.Fatalf("adding a second key: %v", err)
			}
			if keys == "both" {
				// Make checks look up every shape under the second key too, without writing records.
				for _, l := range t.LiveClasses(benchNow) {
					l.Key = 1
					if err := t.Await(l, benchNow); err != nil {
						b.Fatalf("Await: %v", err)
					}
				}
			}
		}

		b.Run(keys, func(b *testing.B) {
			b.ReportAllocs()
			i := 0
			for b.Loop() {
				c := tokens[i&(len(tokens)-1)]
				benchSink += warmClaims(tokens[(i+8)&(len(tokens)-1)])
				if v := t.Check(c, benchNow); v.Status != Active {
					b.Fatalf("Check = %s (cause %q), want active", v.Status, v.Cause)
				}
				i++
			}
		})
	}
}

// BenchmarkCheckUnderWrites measures checks of active and of revoked tokens while other records are merged at a fixed
// rate, expire and are swept. The writer's clock runs a thousand times as fast as real time, so that its records expire
// during the benchmark. Bloom filters are rebuilt only when that is due; ttlstore has a benchmark that rebuilds them
// without pause.
func BenchmarkCheckUnderWrites(b *testing.B) {
	tokens := benchTokens(b, 1<<15)
	forEachTableSize(b, func(b *testing.B, n int) {
		for _, shapes := range []int{1, 3, 6} {
			t := benchTable(b, n, shapes)
			revoked := benchRevokedTokens(b, n)
			for _, rate := range []int{0, 10_000, 100_000} {
				for _, hit := range []bool{false, true} {
					claims, want, name := tokens, Active, "active"
					if hit {
						claims, want, name = revoked, Revoked, "revoked"
					}
					b.Run(fmt.Sprintf("%d-shapes/%d-writes/%s", shapes, rate, name), func(b *testing.B) {
						w := backgroundWriter{table: t, rate: rate}
						before := t.Stats(benchNow)
						stop := w.start(b)

						var latencies [8192]int // a histogram, by nanosecond
						i := 0
						b.ReportAllocs()
						for b.Loop() {
							began := time.Now()
							v := t.Check(claims[i&(len(claims)-1)], benchNow)
							latencies[min(len(latencies)-1, int(time.Since(began)))]++
							if v.Status != want {
								b.Fatalf("Check = %s (cause %q), want %s", v.Status, v.Cause, want)
							}
							i++
						}
						elapsed := b.Elapsed()
						stop()

						after := t.Stats(benchNow)
						b.ReportMetric(benchQuantile(latencies[:], 0.5), "p50-ns")
						b.ReportMetric(benchQuantile(latencies[:], 0.99), "p99-ns")
						if rate > 0 && elapsed > time.Second {
							expired := after.Expired - before.Expired
							rebuilds := after.Rebuilds + after.Grows - before.Rebuilds - before.Grows
							b.ReportMetric(float64(w.written)/elapsed.Seconds(), "writes/s")
							b.ReportMetric(float64(expired), "expired")
							b.ReportMetric(float64(rebuilds), "rebuilds")
							if expired == 0 {
								b.Fatal("expired records = 0, want some, or the sweeps have not disturbed the checks")
							}
						}
					})
				}
			}
		}
	})
}

// benchRevokedTokens returns tokens whose jti is denied in a benchTable of size n. The prime stride 7919 spreads them
// over its records.
func benchRevokedTokens(b *testing.B, n int) []*Claims {
	b.Helper()
	list := make([]*Claims, 1<<14)
	for i := range list {
		c, err := ParseClaims(fmt.Appendf(nil,
			`{"iss":"https://id.example","sub":"user-%032d","jti":"jti-%032d","sid":"session-%029d",`+
				`"client_id":"web","tenant_id":"acme","iat":%d,"exp":%d}`,
			i, i*7919%n, i, benchNow/1000-60, benchNow/1000+3600))
		if err != nil {
			b.Fatalf("ParseClaims: %v", err)
		}
		c.SetHeaderKID("k1")
		list[i] = c
	}
	return list
}

// backgroundWriter merges records into a table and sweeps it while a benchmark runs.
type backgroundWriter struct {
	table   *Table
	rate    int // records per second
	written int // records merged so far; read it only after stop
}

// start begins to merge and sweep in the background, and returns a function that stops both and waits for them.
func (w *backgroundWriter) start(b *testing.B) (stop func()) {
	if w.rate == 0 {
		return func() {}
	}

	var wg sync.WaitGroup
	done := make(chan struct{})
	var clock atomic.Int64 // the accelerated time of the merges and sweeps, in Unix milliseconds
	clock.Store(benchNow)

	wg.Go(func() { w.merge(b, &clock, done) })
	wg.Go(func() {
		for {
			select {
			case <-done:
				return
			case <-time.After(50 * time.Millisecond):
				w.table.Sweep(clock.Load())
			}
		}
	})
	return func() { close(done); wg.Wait() }
}

// merge writes records until done is closed, and advances clock. It derives the number of records from the elapsed
// time, so late ticks do not lower the rate. A record lives for one second plus the slack, which takes 0.6 s of real
// time.
func (w *backgroundWriter) merge(b *testing.B, clock *atomic.Int64, done chan struct{}) {
	shape := Shape{Names: []string{"iss", "jti"}}
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()

	began := time.Now()
	for i := rand64(); ; {
		select {
		case <-done:
			return
		case <-tick.C:
		}

		passed := time.Since(began)
		now := benchNow + passed.Milliseconds()*1000 // a thousand times as fast as real time
		clock.Store(now)
		for ; w.written < int(passed.Seconds()*float64(w.rate)); w.written++ {
			r := Record{
				Fingerprint: Fingerprint{i * 0x9e3779b97f4a7c15, i}, Shape: shape.ID(), Class: ClassDeny, Value: 1,
				ExpiresAt: uint32(now/1000) + 1,
			}
			if _, err := w.table.Merge(r, 1, now, false); err != nil {
				b.Errorf("Merge: %v", err)
				return
			}
			i++
		}
	}
}

// rand64 returns a random number.
func rand64() uint64 {
	var b [8]byte
	rand.Read(b[:])
	return binary.LittleEndian.Uint64(b[:])
}

// benchQuantile returns the index of the bucket that has the q-quantile of the histogram h.
func benchQuantile(h []int, q float64) float64 {
	total, sum := 0, 0
	for _, n := range h {
		total += n
	}
	for i, n := range h {
		sum += n
		if float64(sum) >= q*float64(total) {
			return float64(i)
		}
	}
	return float64(len(h))
}

// BenchmarkInSitu measures what a check costs a real service: golang-jwt verifies an ES256 token, and the token is then
// checked against six live shapes. "check-after" calls Check after the verification, and "begin-before" calls Begin
// before it and End after it.
//
// begin-ns is the time of the check before the verification, rest-ns the time after it, and total-ns their sum. All are
// medians, less the time to read the clock (clock-ns). %-of-ES256 compares the medians of check and verification.
func BenchmarkInSitu(b *testing.B) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		b.Fatalf("ecdsa.GenerateKey: %v", err)
	}
	raw, err := jwt.NewWithClaims(jwt.SigningMethodES256, jwt.MapClaims{
		"iss": "https://id.example", "sub": "alice", "jti": "x", "exp": time.Now().Add(time.Hour).Unix(),
	}).SignedString(key)
	if err != nil {
		b.Fatalf("SignedString: %v", err)
	}
	parser := jwt.NewParser(jwt.WithValidMethods([]string{"ES256"}))
	keyfunc := func(*jwt.Token) (any, error) { return key.Public(), nil }

	tokens := benchTokens(b, 1<<15)
	const unit = 50 // nanoseconds per bucket in the histogram of verifications; the others have 1
	forEachTableSize(b, func(b *testing.B, n int) {
		t := benchTable(b, n, 6)
		for _, early := range []bool{false, true} {
			name := "check-after"
			if early {
				name = "begin-before"
			}
			b.Run(name, func(b *testing.B) {
				var begins, rests, totals, verifies, clock [8192]int
				note := func(h *[8192]int, d int) { h[min(len(h)-1, d)]++ }
				i := 0
				for b.Loop() {
					c := tokens[i&(len(tokens)-1)]
					i++

					var p Pending
					var begin time.Duration
					if early {
						// Verify the previous request's token, so that Begin too runs right after a verification.
						if _, err := parser.Parse(raw, keyfunc); err != nil {
							b.Fatalf("Parse: %v", err)
						}
						benchSink += warmClaims(c)
						began := time.Now()
						t.Begin(c, benchNow, &p)
						begin = time.Since(began)
					}

					began := time.Now()
					if _, err := parser.Parse(raw, keyfunc); err != nil {
						b.Fatalf("Parse: %v", err)
					}
					verify := time.Since(began)

					benchSink += warmClaims(c)
					began = time.Now()
					note(&clock, int(time.Since(began)))
					began = time.Now()
					var v Verdict
					if early {
						v = p.End()
					} else {
						v = t.Check(c, benchNow)
					}
					rest := time.Since(began)
					if v.Status != Active {
						b.Fatalf("Check = %s (cause %q), want active", v.Status, v.Cause)
					}

					note(&begins, int(begin))
					note(&rests, int(rest))
					note(&totals, int(begin+rest))
					note(&verifies, int(verify)/unit)
				}

				tick := benchQuantile(clock[:], 0.5)
				verify := benchQuantile(verifies[:], 0.5) * unit
				total := benchQuantile(totals[:], 0.5) - tick
				b.ReportMetric(tick, "clock-ns")
				b.ReportMetric(verify, "verify-ns")
				if early {
					b.ReportMetric(benchQuantile(begins[:], 0.5)-tick, "begin-ns")
					total -= tick
				}
				b.ReportMetric(benchQuantile(rests[:], 0.5)-tick, "rest-ns")
				b.ReportMetric(benchQuantile(rests[:], 0.99)-tick, "rest-p99-ns")
				b.ReportMetric(total, "total-ns")
				b.ReportMetric(100*total/verify, "%-of-ES256")
			})
		}
	})
}
