package admission

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/revokd/revokd/internal/revocation"
)

// enterMany calls Gate.Enter with n requests for one match, and returns the error of the call.
func enterMany(t testing.TB, g *Gate, by *Caller, m string, n int) error {
	t.Helper()
	_, err := g.Enter(t.Context(), by, slices.Repeat([]revocation.Request{{Match: match(t, m)}}, n), "")
	return err
}

// A caller has its own rate if that is set, and otherwise the node's rate for its kind of call. Its burst is what it
// may write in a second.
func TestWhichRateApplies(t *testing.T) {
	for name, c := range map[string]struct {
		by   Caller
		want int
	}{
		"single calls":       {Caller{Remote: true}, 2000},
		"stream":             {Caller{Remote: true, Stream: true}, 4000},
		"own rate":           {Caller{Remote: true, Rate: 1000}, 1000},
		"own rate in stream": {Caller{Remote: true, Stream: true, Rate: 8000}, 8000},
	} {
		// In virtual time, a stream waits exactly as long as another caller is told to.
		synctest.Test(t, func(t *testing.T) {
			g := testGate(t, Config{Now: time.Now})
			g.SetRates(Rates{Writer: 2000, Stream: 4000})
			start := time.Now()
			if err := enterMany(t, g, &c.by, "iss=i,sub=a", c.want); err != nil {
				t.Fatalf("%s: Enter(%d requests) = %v, want nil", name, c.want, err)
			}

			err := enterMany(t, g, &c.by, "iss=i,sub=a", c.want/2)
			wait := time.Since(start)
			if limit, ok := errors.AsType[*RateError](err); ok {
				wait = limit.Wait
			}
			if wait != time.Second/2 || (err == nil) != c.by.Stream {
				t.Errorf("%s: Enter(%d more) = %v with a wait of %v, want 500ms, and an error unless it is a stream",
					name, c.want/2, err, wait)
			}
		})
	}
}

// Admins, local callers and calls that change nothing pass an exhausted rate limit.
func TestRateLimitExemptions(t *testing.T) {
	g := testGate(t, Config{})
	g.SetRates(Rates{Writer: 1, Issuer: 1})
	if err := enterMany(t, g, &Caller{Remote: true}, "iss=i,sub=a", minBurst); err != nil {
		t.Fatalf("Enter(a whole burst) = %v, want nil", err)
	}

	for name, c := range map[string]struct {
		by   Caller
		want error
	}{
		"writer":       {Caller{Remote: true}, ErrRate},
		"admin":        {Caller{Remote: true, Admin: true}, nil},
		"idle call":    {Caller{Remote: true, Idle: true}, nil},
		"local caller": {Caller{}, nil},
	} {
		if err := enterMany(t, g, &c.by, "iss=i,sub=a", 1); !errors.Is(err, c.want) {
			t.Errorf("%s: Enter(beyond the burst) = %v, want %v", name, err, c.want)
		}
	}
}

// A writer cannot use up the rate of an issuer for which it has no grant.
func TestRefusedRequestsCostTheIssuerNothing(t *testing.T) {
	g := testGate(t, Config{})
	g.SetRates(Rates{Issuer: 1})

	for _, grant := range []string{"iss=j", "iss=i"} {
		if err := enterMany(t, g, limitedTo(t, grant), "iss=i,sub=a", minBurst); err != nil {
			t.Errorf("Enter(a whole burst for issuer i) with the grant %s = %v, want nil", grant, err)
		}
	}
}

// Matches without iss count towards the rate of an issuer only if all tokens are one issuer's.
func TestIssuerRateWithoutIss(t *testing.T) {
	for together, want := range map[bool]error{false: nil, true: ErrRate} {
		g := testGate(t, Config{})
		setPolicy(t, g, revocation.Policy{Together: together})
		g.SetRates(Rates{Issuer: 1})

		if err := enterMany(t, g, &Caller{Name: "v", Remote: true}, "sub=a", minBurst); err != nil {
			t.Fatalf("Together = %t: Enter(a whole burst) = %v, want nil", together, err)
		}
		if err := enterMany(t, g, &Caller{Name: "w", Remote: true}, "sub=a", 1); !errors.Is(err, want) {
			t.Errorf("Together = %t: Enter(one more, by another writer) = %v, want %v", together, err, want)
		}
	}
}
