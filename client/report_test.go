package client

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/shared/clientapi"
	"github.com/revokd/revokd/node"
	"github.com/revokd/revokd/revocation"
)

func oneIssuerConfig(lifetime time.Duration) node.Config {
	settings := revocation.Settings{OneDate: true, MaxTokenLifetime: lifetime}
	return node.Config{Key: testKey, Policy: revocation.Policy{Together: true, Default: settings}}
}

// claimsWith returns a token that ends in two hours. $NOW stands for the time.
func claimsWith(t *testing.T, claims string) *revocation.Claims {
	t.Helper()
	now := time.Now().Unix()
	claims = strings.ReplaceAll(claims, "$NOW", fmt.Sprint(now))
	c, err := revocation.ParseClaims(fmt.Appendf(nil, `{%s,"exp":%d}`, claims, now+7200))
	if err != nil {
		t.Fatalf("revocation.ParseClaims: %v", err)
	}
	return c
}

func noteKinds(r Receipt) (kinds []string) {
	for _, n := range r.Notes {
		kinds = append(kinds, n.Kind)
	}
	return kinds
}

// The only checker is the replica, and the logout follows its first check at once.
func TestFirstCheckInformsTheNode(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, claims string
		mode         Mode
		batch        bool
		notes        []string
	}{
		{name: "healthy", claims: `"sub":"7","iat":$NOW`},
		{name: "no user", claims: `"ID":"7","iat":$NOW`, notes: []string{"claim_not_seen", "void_claim"}},
		{name: "no iat", claims: `"sub":"7"`, notes: []string{"needs_iat"}},
		{
			name: "filter", claims: `"sub":"a@b.example","iat":$NOW`, mode: Filter,
			notes: []string{"form_not_seen", "void_claim"},
		},
		{name: "batch", claims: `"sub":"7","userId":8,"iat":$NOW`, batch: true, notes: []string{"several_claims"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s := newServerWith(t, "127.0.0.1:0", oneIssuerConfig(24*time.Hour))
			replica := openReady(t, Config{Addrs: []string{s.addr}, Mode: c.mode})
			if c.batch {
				replica.CheckBatch(nil, []*revocation.Claims{claimsWith(t, c.claims)})
			} else {
				replica.Check(claimsWith(t, c.claims))
			}
			r, err := replica.RevokeWho(t.Context(), Who{User: "7"})
			if err != nil {
				t.Errorf("RevokeWho: %v", err)
			}
			if got := noteKinds(r); !slices.Equal(got, c.notes) {
				t.Errorf("notes %q, want %q", got, c.notes)
			}
		})
	}
}

func TestPossibleMissIsLogged(t *testing.T) {
	t.Parallel()
	s, log := newServerWith(t, "127.0.0.1:0", oneIssuerConfig(24*time.Hour)), new(strings.Builder)
	c := openReady(t, Config{Addrs: []string{s.addr}, Logger: hclog.New(&hclog.LoggerOptions{Output: log})})
	c.Check(claimsWith(t, `"sub":"7","account":7,"iat":$NOW`))
	c.Check(claimsWith(t, `"account":7,"iat":$NOW`))
	r, err := c.RevokeWho(t.Context(), User(7))
	_ = c.Close() // nothing writes to the log afterwards
	if err != nil || !slices.Equal(noteKinds(r), []string{"may_miss"}) || !strings.Contains(log.String(), "may_miss") {
		t.Errorf("%+v, %v, and the log:\n%s", r, err, log)
	}
}

// A node that comes back with other settings, and without a memory, gets the report unasked. The replica has the new
// settings as soon as it has a session.
func TestReconnect(t *testing.T) {
	t.Parallel()
	s := newServerWith(t, "127.0.0.1:0", oneIssuerConfig(24*time.Hour))
	c := openReady(t, Config{Addrs: []string{s.addr}})
	c.Check(claimsWith(t, `"ID":"7","iat":$NOW`))
	c.sendReport(t.Context(), s.addr, false)
	s.stop()
	s = newServerWith(t, s.addr, oneIssuerConfig(time.Hour))
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	if err := c.wait(ctx, func() bool { return c.sessions > 1 }); err != nil {
		t.Fatalf("wait: %v", err)
	}
	if got := c.data.Load().table.Policy().Default.MaxTokenLifetime; got != time.Hour {
		t.Errorf("tokens live for %s", got)
	}
	for s.node.Report().Seen == nil {
		if ctx.Err() != nil {
			t.Fatal("the node has got no report")
		}
		time.Sleep(time.Millisecond) // between polls
	}
}

// withoutReport answers as a node of a release without the method Report.
type withoutReport struct {
	http.RoundTripper
	calls *atomic.Int32
}

func (w withoutReport) RoundTrip(r *http.Request) (*http.Response, error) {
	if strings.HasSuffix(r.URL.Path, "/Report") {
		w.calls.Add(1)
		r = r.Clone(r.Context())
		r.URL.Path += "Unknown"
	}
	return w.RoundTripper.RoundTrip(r)
}

// Writes work with a node that takes no reports, and do not pay for a report that says nothing new.
func TestReportToEarlierNode(t *testing.T) {
	t.Parallel()
	s, cfg, calls := newServerWith(t, "127.0.0.1:0", oneIssuerConfig(24*time.Hour)), Config{}, new(atomic.Int32)
	cfg.Addrs = []string{s.addr}
	if err := cfg.validate(); err != nil {
		t.Fatalf("validate: %v", err)
	}
	c := newClient(cfg) // without runReports, so that only writes report
	c.http.Transport = withoutReport{c.http.Transport, calls}
	if err := c.start(t.Context()); err != nil {
		t.Fatalf("start: %v", err)
	}
	run, stop := context.WithCancel(t.Context())
	c.stop = stop
	c.goroutines.Go(func() { c.tick(run) })
	c.goroutines.Go(func() { c.follow(run) })
	defer c.Close()
	if err := c.Ready(t.Context()); err != nil {
		t.Fatalf("Ready: %v", err)
	}
	c.Check(claimsWith(t, `"ID":"7","iat":$NOW`))
	for i := range 3 {
		if _, err := c.RevokeWho(t.Context(), Who{User: fmt.Sprint(i)}); err != nil {
			t.Fatalf("RevokeWho: %v", err)
		}
	}
	if n := calls.Load(); n != 1 {
		t.Errorf("%d reports", n)
	}
}

// A sidecar makes up tokens to look ids up. They name no user, which says nothing about real tokens.
func TestSyntheticClaimsAreNotReported(t *testing.T) {
	t.Parallel()
	s := newServerWith(t, "127.0.0.1:0", oneIssuerConfig(24*time.Hour))
	c := openReady(t, Config{Addrs: []string{s.addr}})
	for _, synthetic := range []bool{true, false} {
		Inside(c).CheckAfter(t.Context(), claimsWith(t, `"jti":"7"`), clientapi.Freshness{Synthetic: synthetic}, nil)
		c.sendReport(t.Context(), s.addr, false)
		if report := s.node.Report().Seen; (report == nil) != synthetic {
			t.Errorf("synthetic %v: %s", synthetic, report)
		}
	}
}
