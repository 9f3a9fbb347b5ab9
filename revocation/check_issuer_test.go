package revocation

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// What a route knows beforehand of an issuer and of values that tokens share changes no verdict: a table that learns, and one that may not, answer alike.
func TestRoutes(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p := Policy{Issuers: map[string]Settings{"https://listed": {MaxTokenLifetime: 2 * time.Hour}}}
		learns, common := newTable(t, p), newTable(t, p)
		names := []string{"iss", "sub", "jti", "sid", "client_id", "tenant_id", "azp", "aud", HeaderKID, "role"}
		value := rapid.SampledFrom([]string{"", "a", "b", "acme", "https://listed", "https://other/ab", "https://other/ba", "eight888", "a text that is longer than one word"})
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
			if rapid.IntRange(0, 4).Draw(t, "revoke") == 0 {
				values := map[string]Value{}
				for _, name := range rapid.SliceOfNDistinct(rapid.SampledFrom(names), 1, 3, rapid.ID[string]).Draw(t, "names") {
					values[name] = String(value.Draw(t, name))
				}
				m, err := NewMatch(values)
				if err != nil {
					t.Fatalf("%v", err)
				}
				r := Request{Match: m, Cutoff: rapid.Bool().Draw(t, "cutoff")}
				write(t, learns, r, t0)
				write(t, common, r, t0)
			}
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
			common.snapshot.Load().byIssuer.known.Store(maxCachedIssuers)
			for range 2 { // the second one finds what the first has left
				if got, want := learns.Check(c, t0+minute), common.Check(c, t0+minute); got != want && (got.Status != want.Status || got.Cause != want.Cause || got.Rule.Class != want.Rule.Class) {
					t.Fatalf("%v: %+v, by the common route %+v", payload, got, want)
				}
			}
		}
	})
}

// More issuers than routes, at once: each token is judged by its own.
func TestManyIssuers(t *testing.T) {
	table := newTable(t, Policy{})
	issuer := func(i int) string { return fmt.Sprintf("https://login.example/%08d/v2.0", i) }
	const issuers = 3 * maxCachedIssuers
	for i := 0; i < issuers; i += 2 {
		write(t, table, Request{Match: match(t, "iss="+issuer(i)+",sub=1")}, t0)
	}
	var wg sync.WaitGroup
	for w := range 4 {
		wg.Go(func() {
			for i := range issuers {
				i = (i*7 + w*50) % issuers
				c := token(t, t0-minute, map[string]any{"iss": issuer(i), "sub": "1"})
				if got := table.Check(c, t0).Status; (got == Revoked) != (i%2 == 0) {
					t.Errorf("issuer %d: %s", i, got)
				}
			}
		})
	}
	wg.Wait()
	if n := table.snapshot.Load().byIssuer.known.Load(); n < maxCachedIssuers || n > maxCachedIssuers+4 {
		t.Errorf("%d routes", n)
	}
}

// The short way to judge times says what the long one does, and is there for the settings that a node gives its issuers.
func TestPlainSettings(t *testing.T) {
	day := Settings{MaxTokenLifetime: 24 * time.Hour}
	for name, c := range map[string]struct {
		change func(*Settings)
		plain  bool
	}{
		"defaults":        {func(*Settings) {}, true},
		"one date":        {func(s *Settings) { s.OneDate = true }, true},
		"ages out":        {func(s *Settings) { s.AgesOut = true }, true},
		"backdated":       {func(s *Settings) { s.Backdated = time.Minute }, false},
		"short sessions":  {func(s *Settings) { s.MaxSessionLifetime = time.Hour }, false},
		"earlier limits":  {func(s *Settings) { s.Earlier = []Limit{{t0, time.Hour, time.Hour}} }, false},
		"a stated length": {func(s *Settings) { s.LifetimeWithoutIAT = time.Hour }, true},
	} {
		s := day
		c.change(&s)
		s = s.withDefaults()
		r := issuerSteps{settings: &s, plain: s.plain()}
		if got := r.plain > 0; got != c.plain {
			t.Errorf("%s: plain is %v", name, got)
		}
		times := []int64{0, t0 - 25*hour, t0 - 24*hour, t0 - 2*hour, t0 - minute, t0, t0 + minute, t0 + 23*hour, t0 + 24*hour, t0 + 1000*24*hour}
		times = append(times, t0-24*hour-1, t0-1) // a token that ages out gets no slack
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
					t.Errorf("%s, from %d to %d: %d %s, want %d %s", name, iat-t0, exp-t0, issued, cause, wantIssued, want)
				}
			}
		}
	}
}
