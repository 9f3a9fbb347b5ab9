package revocation

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// The steps that are precomputed for an issuer, and their caches of shared hashes, change no verdict. Two tables get
// the same writes, one of them is forced to use the generic steps, and both must agree on random tokens.
func TestPerIssuerStepsChangeNoVerdict(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p := Policy{Issuers: map[string]Settings{"https://listed": {MaxTokenLifetime: 2 * time.Hour}}}
		cached, generic := newTable(t, p), newTable(t, p)

		// Few names and values make matches likely. The values lie on both sides of 8 bytes, where hashing differs.
		names := []string{"iss", "sub", "jti", "sid", "client_id", "tenant_id", "azp", "aud", HeaderKID, "role"}
		value := rapid.SampledFrom([]string{
			"", "a", "b", "acme", "https://listed", "https://other/ab", "https://other/ba", "eight888",
			"a text that is longer than one word",
		})

		// claim draws the value of a claim: mostly a string, and sometimes an integer, an array or an object.
		claim := func(name string) any {
			switch rapid.IntRange(0, 9).Draw(t, "kind") {
			case 0:
				return rapid.IntRange(0, 2).Draw(t, name)
			case 1:
				return []string{value.Draw(t, name), value.Draw(t, name)}
			case 2:
				return map[string]any{}
			}
			return value.Draw(t, name)
		}

		for range rapid.IntRange(1, 60).Draw(t, "steps") {
			// Sometimes write a random revocation to both tables.
			if rapid.IntRange(0, 4).Draw(t, "revoke") == 0 {
				values := map[string]Value{}
				someNames := rapid.SliceOfNDistinct(rapid.SampledFrom(names), 1, 3, rapid.ID[string])
				for _, name := range someNames.Draw(t, "names") {
					values[name] = String(value.Draw(t, name))
				}
				m, err := NewMatch(values)
				if err != nil {
					t.Fatalf("NewMatch: %v", err)
				}
				r := Request{Match: m, Cutoff: rapid.Bool().Draw(t, "cutoff")}
				write(t, cached, r, t0)
				write(t, generic, r, t0)
			}

			// Draw a token.
			payload := map[string]any{}
			for _, name := range names {
				if name != HeaderKID && rapid.IntRange(0, 3).Draw(t, "there") > 0 {
					payload[name] = claim(name)
				}
			}
			c := token(t, t0-minute, payload)
			if rapid.Bool().Draw(t, "kid") {
				c.SetHeaderKID(value.Draw(t, "kid"))
			}

			// A cache that looks full makes every issuer use the generic steps.
			generic.snapshot.Load().byIssuer.count.Store(maxCachedIssuers)
			for range 2 { // the second check uses the hashes that the first has cached
				got, want := cached.Check(c, t0+minute), generic.Check(c, t0+minute)
				if got != want &&
					(got.Status != want.Status || got.Cause != want.Cause || got.Rule.Class != want.Rule.Class) {
					t.Fatalf("Check(%v) = %+v, want %+v as with the generic steps", payload, got, want)
				}
			}
		}
	})
}

// With more issuers than the cache of steps can hold, and concurrent checks that fill it, each token is still checked
// against the records of its own issuer, and the cache stays bounded.
func TestCheckWithMoreIssuersThanAreCached(t *testing.T) {
	table := newTable(t, Policy{})
	issuer := func(i int) string { return fmt.Sprintf("https://login.example/%08d/v2.0", i) }

	// User 1 is logged out at every issuer with an even number.
	const issuers = 3 * maxCachedIssuers
	for i := 0; i < issuers; i += 2 {
		write(t, table, Request{Match: match(t, "iss="+issuer(i)+",sub=1")}, t0)
	}

	// Each goroutine checks that user at all issuers, in an order of its own.
	const goroutines = 4
	var wg sync.WaitGroup
	for w := range goroutines {
		wg.Go(func() {
			for i := range issuers {
				i = (i*7 + w*50) % issuers // 7 is coprime to issuers, so this visits each one
				c := token(t, t0-minute, map[string]any{"iss": issuer(i), "sub": "1"})
				if got := table.Check(c, t0).Status; (got == Revoked) != (i%2 == 0) {
					t.Errorf("Check(token of issuer %d) = %s, want revoked exactly for even numbers", i, got)
				}
			}
		})
	}
	wg.Wait()

	// Concurrent additions may exceed the limit, by at most one for each goroutine.
	if n := table.snapshot.Load().byIssuer.count.Load(); n < maxCachedIssuers || n > maxCachedIssuers+goroutines {
		t.Errorf("cached issuers = %d, want %d to %d", n, maxCachedIssuers, maxCachedIssuers+goroutines)
	}
}

// The fast path for a token's iat and exp gives the same result as Settings.checkLifetime. To that end it must be
// disabled under settings that could change the result; each case says whether it is.
func TestLifetimeFastPathAgreesWithSettings(t *testing.T) {
	oneDay := Settings{MaxTokenLifetime: 24 * time.Hour}
	for name, c := range map[string]struct {
		change       func(*Settings)
		wantFastPath bool
	}{
		"default settings allow it": {
			change: func(*Settings) {}, wantFastPath: true,
		},
		"accepting a token without iat or exp allows it": {
			change: func(s *Settings) { s.OneDate = true }, wantFastPath: true,
		},
		"expiring tokens by their age allows it": {
			change: func(s *Settings) { s.AgesOut = true }, wantFastPath: true,
		},
		"a backdated iat disables it": {
			change: func(s *Settings) { s.Backdated = time.Minute }, wantFastPath: false,
		},
		"sessions that are shorter than tokens disable it": {
			change: func(s *Settings) { s.MaxSessionLifetime = time.Hour }, wantFastPath: false,
		},
		"a formerly lower limit disables it": {
			change: func(s *Settings) { s.Earlier = []Limit{{t0, time.Hour, time.Hour}} }, wantFastPath: false,
		},
		"a lifetime for tokens without iat allows it": {
			change: func(s *Settings) { s.LifetimeWithoutIAT = time.Hour }, wantFastPath: true,
		},
	} {
		s := oneDay
		c.change(&s)
		s = s.withDefaults()
		r := issuerSteps{settings: &s, maxOrdinaryLifetime: s.fastPathLifetime()}
		if got := r.maxOrdinaryLifetime > 0; got != c.wantFastPath {
			t.Errorf("%s: fast path enabled = %v, want %v", name, got, c.wantFastPath)
		}

		// Compare both paths for every pair of iat and exp. 0 stands for a missing claim.
		times := []int64{
			0, t0 - 25*hour, t0 - 24*hour, t0 - 2*hour, t0 - minute, t0,
			t0 + minute, t0 + 23*hour, t0 + 24*hour, t0 + 1000*24*hour,
		}
		times = append(times, t0-24*hour-1, t0-1) // 1 ms past the age limit, and 1 ms past exp
		for _, iat := range times {
			for _, exp := range times {
				claims := new(Claims)
				if iat > 0 {
					claims.SetIssuedAt(iat)
				}
				if exp > 0 {
					claims.SetExpiresAt(exp)
				}
				issued, cause := r.checkLifetime(nil, claims, t0, 10*minute, nil)
				wantIssued, want := s.checkLifetime(claims, t0, 10*minute, nil)
				if issued != wantIssued || cause != want {
					t.Errorf("%s: checkLifetime(iat t0%+d, exp t0%+d) = %d, %q, want %d, %q",
						name, iat-t0, exp-t0, issued, cause, wantIssued, want)
				}
			}
		}
	}
}
