package client_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	. "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/replica"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/view"
	"github.com/revokd/revokd/internal/testkit/logtest"
	"github.com/revokd/revokd/internal/testkit/rig"
	"github.com/revokd/revokd/internal/testkit/wait"
)

// noteKinds returns the kinds of the notes in a receipt.
func noteKinds(r Receipt) (kinds []string) {
	for _, n := range r.Notes {
		kinds = append(kinds, n.Kind)
	}
	return kinds
}

// The client reports the claim names of the tokens that it has checked before it sends a write. So the node can warn
// about a revocation that would miss those tokens, even right after the client's very first check.
func TestWriteGetsNotesAboutTokensCheckedByClient(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name   string
		claims string // of the one token that the client has checked
		mode   Mode
		batch  bool     // check with CheckBatch
		notes  []string // the kinds of notes for revoking the user 7
	}{
		{name: "a token of that user gives no note", claims: `"sub":"7","iat":$NOW`},
		{
			name: "no user claim, so the write matches no token", claims: `"ID":"7","iat":$NOW`,
			notes: []string{"claim_not_seen", "void_claim"},
		},
		{name: "another user's token has no iat", claims: `"sub":"8"`, notes: []string{"needs_iat"}},
		{
			name: "users are emails and not numbers, in Filter mode", claims: `"sub":"a@b.example","iat":$NOW`,
			mode: Filter, notes: []string{"form_not_seen", "void_claim"},
		},
		{
			name: "two claims may name the user, in a batch", claims: `"sub":"7","userId":8,"iat":$NOW`, batch: true,
			notes: []string{"several_claims"},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			rig.InVirtualTime(t, func(t *testing.T) {
				s := rig.NewServerWith(t, rig.AnyPort, rig.OneIssuerConfig(24*time.Hour))
				replica := OpenReady(t, Config{Addrs: []string{s.Addr}, Mode: c.mode})
				if c.batch {
					replica.CheckBatch(nil, []*revocation.Claims{rig.ClaimsWith(t, c.claims)})
				} else {
					replica.Check(rig.ClaimsWith(t, c.claims))
				}

				r, err := replica.RevokeWho(t.Context(), Who{User: "7"})
				if err != nil {
					t.Errorf("RevokeWho: %v", err)
				}
				if got := noteKinds(r); !slices.Equal(got, c.notes) {
					t.Errorf("RevokeWho has the notes %q, want %q", got, c.notes)
				}
			})
		})
	}
}

// If some tokens lack the user claim, revoking a user may miss them. The note about that is logged as well as returned,
// because few handlers read the receipt.
func TestPossibleMissIsLogged(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s, log := rig.NewServerWith(t, rig.AnyPort, rig.OneIssuerConfig(24*time.Hour)), new(logtest.Buffer)
		c := OpenReady(t, Config{Addrs: []string{s.Addr}, Logger: rig.LoggerTo(log)})
		c.Check(rig.ClaimsWith(t, `"sub":"7","account":7,"iat":$NOW`))
		c.Check(rig.ClaimsWith(t, `"account":7,"iat":$NOW`))

		r, err := c.RevokeWho(t.Context(), User(7))
		_ = c.Close() // nothing writes to the log afterwards
		if err != nil || !slices.Equal(noteKinds(r), []string{"may_miss"}) {
			t.Errorf("RevokeWho = %+v, %v, want only the note may_miss", r, err)
		}
		if !strings.Contains(log.String(), "may_miss") {
			t.Errorf("want may_miss in the log, got:\n%s", log)
		}
	})
}

// A node that restarts without its state has lost the client's report of its tokens' claim names. The client sends it
// again, without waiting for a write.
func TestReconnectRepeatsReport(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServerWith(t, rig.AnyPort, rig.OneIssuerConfig(24*time.Hour))
		c := OpenReady(t, Config{Addrs: []string{s.Addr}})
		c.Check(rig.ClaimsWith(t, `"ID":"7","iat":$NOW`))
		WaitFor(t, c, "the report at the node", func() bool { return s.Node.Report().Seen != nil })

		s.Stop()
		s = rig.NewServerWith(t, s.Addr, rig.OneIssuerConfig(time.Hour))
		wait.For(t, 20*time.Second, "the new node has a report", func() bool { return s.Node.Report().Seen != nil })
	})
}

// Writes work if the node gets no reports of the tokens' claim names. The client tries an
// unchanged report only once, so that later writes do not pay for it.
//
// The test is not parallel: in real time, other tests can delay a report, which is then rightly sent again.
func TestWritesWorkWithNodeThatLacksReport(t *testing.T) {
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServerWith(t, rig.AnyPort, rig.OneIssuerConfig(24*time.Hour))
		var reports atomic.Int32
		notFound := func(r *http.Request, next http.RoundTripper) (*http.Response, error) { // as a proxy may answer
			if calls(r, "Report") {
				reports.Add(1)
				r = r.Clone(r.Context())
				r.URL.Path += "Unknown"
			}
			return next.RoundTrip(r)
		}
		c := openIntercepted(t, Config{Addrs: []string{s.Addr}}, notFound)

		c.Check(rig.ClaimsWith(t, `"ID":"7","iat":$NOW`))
		for i := range 3 {
			if _, err := c.RevokeWho(t.Context(), Who{User: fmt.Sprint(i)}); err != nil {
				t.Fatalf("RevokeWho: %v", err)
			}
		}
		if n := reports.Load(); n > 1 {
			t.Errorf("three writes have sent %d reports, want at most 1", n)
		}
	})
}

// To check a bare id, a sidecar makes up claims that have only that id. They are not reported to the node, which would
// conclude that real tokens name no user.
func TestSyntheticClaimsAreNotReported(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServerWith(t, rig.AnyPort, rig.OneIssuerConfig(24*time.Hour))
		c := OpenReady(t, Config{Addrs: []string{s.Addr}})
		for _, synthetic := range []bool{true, false} {
			freshness := view.CheckOptions{Synthetic: synthetic}
			replica.Of(c).CheckAfter(t.Context(), rig.ClaimsWith(t, `"jti":"7"`), freshness, nil)
			time.Sleep(1500 * time.Millisecond) // the client sends its report, at the latest with the next probe
			if report := s.Node.Report().Seen; (report == nil) != synthetic {
				t.Errorf("synthetic %v: the node has the report %q, want one only for real claims", synthetic, report)
			}
		}
	})
}

// A report does not wait for the next probe, which a short job would not live to send, even if the client was idle.
func TestFirstReportIsSentAtOnce(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServerWith(t, rig.AnyPort, rig.OneIssuerConfig(24*time.Hour))
		c := OpenReady(t, Config{Addrs: []string{s.Addr}, ProbeEvery: 2 * time.Second})
		time.Sleep(2500 * time.Millisecond) // the client is idle, and the next probe is far

		began := time.Now()
		c.Check(rig.ClaimsWith(t, `"sub":"7","iat":$NOW`))
		WaitFor(t, c, "the report at the node", func() bool { return s.Node.Report().Seen != nil })
		if took := time.Since(began); rig.InBubble() && took > 300*time.Millisecond {
			t.Errorf("the report has taken %v of virtual time, want at most 300 ms", took)
		}
	})
}

// A block that fails because it matches no known token is in force, and its receipt says so.
func TestFailedBlockIsInForce(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServerWith(t, rig.AnyPort, rig.OneIssuerConfig(24*time.Hour))
		c := OpenReady(t, Config{Addrs: []string{s.Addr}})
		c.Check(rig.ClaimsWith(t, `"sub":"a@b.example","iat":$NOW`))

		r, err := c.BlockWho(t.Context(), User(7), Acknowledged(AckLocal, 0))
		if err == nil || !strings.Contains(err.Error(), "matches no token") || r.After == "" {
			t.Errorf("BlockWho = %+v, %v, want a consistency token and the error that it matches no token", r, err)
		}
		if v := c.Check(rig.ClaimsWith(t, `"sub":"7","iat":$NOW`)); v.Status != revocation.Revoked {
			t.Errorf("Check = %v, want revoked", v)
		}
	})
}

// If the user's own token has no iat, a cutoff would reject the next login too, so the node refuses it.
func TestLockoutIsRefusedForTokenCheckedByClient(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServerWith(t, rig.AnyPort, rig.OneIssuerConfig(24*time.Hour))
		c := OpenReady(t, Config{Addrs: []string{s.Addr}})
		c.Check(rig.ClaimsWith(t, `"sub":"7"`))

		r, err := c.RevokeWho(t.Context(), User(7))
		if err == nil || !strings.Contains(err.Error(), "nothing was revoked") || r.After != "" {
			t.Errorf("RevokeWho = %+v, %v, want no consistency token, and the error that nothing was revoked", r, err)
		}
	})
}
