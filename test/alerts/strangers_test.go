//go:build unix && long

package alerts_test

import (
	"crypto/ed25519"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/test/internal/harness"
)

// shop is an identity provider, three nodes and a sidecar.
type shop struct {
	*harness.Fleet
	provider *httptest.Server
	key      ed25519.PrivateKey
	sidecar  *watched
}

func newShop(t *testing.T) *shop {
	public, private, _ := ed25519.GenerateKey(nil)
	s := &shop{key: private}
	s.provider = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{"keys":[{"kty":"OKP","crv":"Ed25519","kid":"k1","x":%q}]}`,
			base64.RawURLEncoding.EncodeToString(public))
	}))
	t.Cleanup(s.provider.Close)

	issuers := filepath.Join(t.TempDir(), "issuers.json")
	text := fmt.Appendf(nil, `{"issuers":[{"issuer":"shop","jwks_url":%q,"audiences":["api"]}]}`, s.provider.URL)
	if err := os.WriteFile(issuers, text, 0o600); err != nil {
		t.Fatal(err)
	}
	s.Fleet = harness.NewFleet(t, 3, "--issuers", issuers)

	p, err := agentproc.Start(t.Context(), agentproc.Config{
		Args: []string{s.Program, "sidecar", "--api-addr", "127.0.0.1:0", "--issuers", issuers},
		Env:  []string{"REVOKD_URL=" + s.Nodes[0].Proc.URL},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Kill)
	s.sidecar = &watched{T: t, Process: p}
	return s
}

func (s *shop) node() *watched { return &watched{T: s.T, Process: s.Nodes[0].Proc} }

// shopToken returns a token of a new user. If key is nil, it signs with a random key.
func shopToken(key ed25519.PrivateKey, kid, iss, aud string) string {
	if key == nil {
		_, key, _ = ed25519.GenerateKey(nil)
	}
	now := time.Now().Unix()
	t := jwt.NewWithClaims(jwt.SigningMethodEdDSA,
		jwt.MapClaims{"iss": iss, "aud": aud, "sub": rand.Text(), "sid": rand.Text(), "iat": now, "exp": now + 600})
	t.Header["kid"] = kid
	raw, _ := t.SignedString(key)
	return raw
}

// ask returns the status with which w answers a proxy.
func (w *watched) ask(token, after string) int {
	w.Helper()
	req, _ := http.NewRequestWithContext(w.Context(), http.MethodGet, w.URL+"/gateway/check", nil)
	req.Header = http.Header{"Authorization": {"Bearer " + token}, "Revokd-After": {after}}
	return w.status(http.DefaultClient.Do(req))
}

func (w *watched) status(res *http.Response, err error) int {
	w.Helper()
	if err != nil {
		w.Error(err)
		return 0
	}
	res.Body.Close()
	return res.StatusCode
}

// visit sends 25 tokens on each route that a proxy or an application opens to visitors.
func (w *watched) visit(token func() string) {
	var visitors sync.WaitGroup
	for range 25 {
		visitors.Go(func() {
			w.ask(token(), "")
			w.call("Logout", fmt.Sprintf(`{"token":%q}`, token()))
			w.status(http.PostForm(w.URL+"/oauth2/revoke", url.Values{"token": {token()}}))
			w.status(http.PostForm(w.URL+"/logout/backchannel", url.Values{"logout_token": {token()}}))
		})
	}
	visitors.Wait()
}

// Whatever visitors send to a healthy cluster, nobody is paged, also after a restart. Nothing warns, except that
// the node cannot tell their logouts from those after a change of the key.
func TestAlertsIgnoreStrangers(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	good := shopToken(s.key, "k1", "shop", "api")
	for _, w := range []*watched{s.node(), s.sidecar} {
		harness.WaitFor(t, "a good token is accepted", func() error {
			if status := w.ask(good, ""); status != http.StatusOK {
				return fmt.Errorf("status %d", status)
			}
			return nil
		})
	}

	// The node must remember across a restart that its keys have verified a token.
	harness.WaitFor(t, "the node has saved that", func() error {
		if files, _ := filepath.Glob(filepath.Join(s.Home, "n1", "issuers", "*.verified")); len(files) < 2 {
			return fmt.Errorf("it has %q", files)
		}
		return nil
	})
	s.Kill(s.Nodes[0])
	s.Start(s.Nodes[0])
	s.node().await("/readyz", `{"ready":true}`)

	before := map[*watched]map[string]string{s.node(): s.node().scrape(), s.sidecar: s.sidecar.scrape()}
	for what, token := range map[string]func() string{
		"a made-up key id":  func() string { return shopToken(nil, rand.Text(), "shop", "api") },
		"a forgery":         func() string { return shopToken(nil, "k1", "shop", "api") },
		"another issuer":    func() string { return shopToken(nil, "k1", "other", "api") },
		"another audience":  func() string { return shopToken(s.key, "k1", "shop", "other") },
		"another algorithm": func() string { return harness.SignHS256("guessed", `{"iss":"shop","sub":"ann"}`) },
		"junk":              func() string { return "Bearer undefined" },
	} {
		for w, scraped := range before {
			w.visit(token)
			got := w.fetch("/readyz", "")
			others := strings.Replace(got, `{"kind":"logouts_rejected","severity":"ticket"}`, "", 1)
			if !strings.Contains(got, `"ready":true`) || strings.Contains(others, `"ticket"`) ||
				strings.Contains(got, `"page"`) {
				t.Errorf("after %s, /readyz = %s, want no warning but logouts_rejected", what, got)
			}
			w.wantPages(scraped)
		}
	}

	for w, scraped := range before {
		if status := w.ask(good, strings.Repeat("x", 10_000)); status != http.StatusServiceUnavailable {
			t.Errorf("a check with an unreadable Revokd-After gets %d, want 503", status)
		}
		w.wantPages(scraped)
	}

	// The other nodes have seen no good token.
	for _, m := range s.Nodes[1:] {
		w := &watched{T: t, Process: m.Proc}
		w.visit(func() string { return shopToken(nil, "k1", "shop", "api") })
		w.await("/readyz", "foreign_tokens")
		w.call("Logout", fmt.Sprintf(`{"token":%q}`, shopToken(s.key, "k1", "shop", "api")))
		w.await("/readyz", `{"ready":true,"notes":`)
	}
}

// A sidecar that has just started learns from the nodes that its keys are right.
func TestAlertsIgnoreStrangersAtANewSidecar(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.node().call("Logout", fmt.Sprintf(`{"token":%q}`, shopToken(s.key, "k1", "shop", "api")))
	for range 25 {
		s.sidecar.ask(shopToken(nil, "k1", "shop", "api"), "")
	}
	s.sidecar.await("/readyz", `{"ready":true}`)
}

// The twin of TestAlertsIgnoreStrangers: the same traffic is reported if the fault is real.
func TestAlertsReportRealFaults(t *testing.T) {
	t.Parallel()
	t.Run("the keys of another provider", func(t *testing.T) {
		w := newShop(t).node()
		w.await("/readyz", `{"ready":true}`)
		before := w.scrape()
		w.visit(func() string { return shopToken(nil, "theirs", "shop", "api") })
		w.await("/readyz", "wrong_keys", "logouts_refused")
		w.wantPages(before, "RevokdLogoutsFailing/refused")
	})

	t.Run("a new key while the provider is down", func(t *testing.T) {
		s := newShop(t)
		w, token := s.node(), func() string { return shopToken(nil, "k2", "shop", "api") }
		w.ask(shopToken(s.key, "k1", "shop", "api"), "")
		before, beforeSidecar := w.scrape(), s.sidecar.scrape()
		s.provider.Close()
		w.visit(token)
		s.sidecar.visit(token)

		w.await("/readyz", "keys_unavailable", "logouts_refused")
		w.wantPages(before, "RevokdLogoutsFailing/refused", "RevokdUnknownVerdicts")
		s.sidecar.wantPages(beforeSidecar, "RevokdLogoutsLost", "RevokdUnknownVerdicts")
		if got := s.sidecar.call("Status", "{}"); !strings.Contains(got, "at the sidecar: the last logout") {
			t.Errorf("the status at the sidecar lacks its own condition: %s", got)
		}
	})
}
