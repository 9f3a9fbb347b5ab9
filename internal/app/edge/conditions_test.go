package edge_test

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/shared/health"
	"github.com/revokd/revokd/internal/testkit/apitest"
)

// While a health condition holds, /readyz, /metrics, the console and Status all show it. /readyz needs no credential,
// so it omits the detail and confidential conditions. The log records its start and its end.
func TestHealthConditionsAppearOnEveryStatusPage(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	var current atomic.Pointer[health.List]
	current.Store(new(health.List))
	f.Node.Health().Watch(func(l *health.List) { l.Add(*current.Load()...) })

	for _, k := range health.Kinds {
		if k.Outside { // the node itself cannot detect this kind
			continue
		}
		for _, inForce := range []bool{true, false} {
			var l health.List
			l.AddIf(inForce, health.Condition{Kind: k, Public: "the message", Detail: "the detail"})
			current.Store(&l)

			_, ready := f.Get("/readyz")
			_, metrics := f.Get("/metrics")
			_, console := f.Get("/console/cluster")
			status := f.Post("Status", "{}")
			series := fmt.Sprintf("revokd_condition{kind=%q,severity=%q} 1", k.Name, k.Severity)
			for view, shown := range map[string]bool{
				"/readyz":  strings.Contains(ready, "the message") && !strings.Contains(ready, "the detail"),
				"/metrics": strings.Contains(metrics, series),
				// The first letter is left out, so that the text also matches if it is capitalized.
				"console":    strings.Contains(console, "he detail"),
				"conditions": strings.Contains(status.Field("conditions"), k.Name),
				"status":     strings.Contains(status.Field("notes")+status.Field("waitingFor"), "the detail"),
			} {
				if want := inForce && (view != "/readyz" || !k.Confidential); shown != want {
					t.Errorf("%s shows %s: %t, want %t", view, k.Name, shown, want)
				}
			}
		}

		// A Passing condition is logged only if it lasts, which it does not here.
		lines := strings.Count(f.Logs.String(), `"condition":"`+k.Name+`"`)
		if !k.Passing && k.Level != hclog.Off && lines != 2 {
			t.Errorf("the log has %d lines for %s, want its beginning and its end", lines, k.Name)
		}
	}
}

// /readyz points to a weak key only for a caller whose credential may read the status.
func TestReadyzHidesWeaknessesFromStrangers(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) {
		c.API.Dev, c.API.Credentials = nil, apitest.Tokens(t)
		c.API.Now = func() time.Time { return apitest.Noon }
	})
	readyz := func(token string) string {
		_, page := f.Send(http.MethodGet, "/readyz", "", "", "Authorization", token)
		return page
	}
	healthy := readyz("")
	f.Node.Health().Watch(func(l *health.List) { l.Add(health.ShortSecret.New(), health.KeysWithoutTLS.New()) })

	for _, token := range []string{"", "Bearer " + apitest.TokenOf("removed")} {
		if got := readyz(token); got != healthy {
			t.Errorf("/readyz for a stranger = %s, want %s", got, healthy)
		}
	}
	got := readyz("Bearer " + apitest.TokenOf("reader"))
	if !strings.Contains(got, health.ShortSecret.Name) || !strings.Contains(got, health.KeysWithoutTLS.Name) {
		t.Errorf("/readyz for a reader = %s, want both conditions", got)
	}
}

func lockedOut(f *apitest.Fixture) bool { return len(f.Node.Health().List().Of(health.LockedOut)) > 0 }

// The health warning locked_out says that an application seems unable to authenticate. The node reports it after ten
// calls with an unknown bearer token, until ten minutes after the last one.
func TestUnknownTokensRaiseLockedOutWarning(t *testing.T) {
	t.Parallel()
	var minutes atomic.Int64
	f := apitest.Start(t, func(c *apitest.Setup) {
		c.API.Dev, c.API.Credentials = nil, apitest.Tokens(t)
		c.API.Now = func() time.Time { return apitest.Noon.Add(time.Duration(minutes.Load()) * time.Minute) }
	})

	// These do not count, because a browser may add the user's own token to every request.
	for range 20 {
		f.SendForm("/oauth2/revoke", url.Values{"token": {"junk"}}, "Authorization", "Bearer junk")
	}

	for calls := range 12 {
		if got := lockedOut(f); got != (calls >= 10) {
			t.Errorf("after %d refused calls, locked_out is %t, want %t", calls, got, !got)
		}
		for _, name := range []string{"removed", "reader"} { // another application that works changes nothing
			f.UseToken(apitest.TokenOf(name))
			f.Post("Status", "{}")
		}
	}

	minutes.Store(10)
	if lockedOut(f) {
		t.Error("locked_out lasts ten minutes after the last refusal, want it to end")
	}
}

// Failed TLS handshakes make the node report locked_out. That is how an application fails if its URL predates a
// rotation of the cluster secret.
func TestFailedHandshakesRaiseLockedOutWarning(t *testing.T) {
	t.Parallel()
	f := apitest.StartTLS(t)
	apitest.Eventually(t, "the node warns", func() bool {
		c, err := tls.Dial("tcp", strings.TrimPrefix(f.URL, "https://"), &tls.Config{RootCAs: x509.NewCertPool()})
		if err == nil {
			c.Close()
			t.Fatal("tls.Dial() without a trusted CA succeeds, want an error")
		}
		return lockedOut(f.Fixture)
	})
}
