//go:build long

package providers_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/zitadel/oidc/v3/pkg/client/rp"
	"github.com/zitadel/oidc/v3/pkg/oidc"

	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/internal/testkit/wait"
	"github.com/revokd/revokd/test/interop/internal/programs"
)

// The application, as identity providers know it.
const shopID, shopSecret = "shop", "a secret of the application"

// shop is an application that people log in to: nginx is in front of it, and a node beside it.
type shop struct {
	*testing.T
	url, home string
	node      string // its address
	provider  provider
	oidc      rp.RelyingParty
	transport http.RoundTripper // of browsers; nil: the default
}

func (s *shop) callback() string { return s.url + "/callback" }

// backchannel returns the URL to which the provider sends logout tokens.
func (s *shop) backchannel() string { return s.url + "/logout/backchannel" }

// provider is an identity provider that runs.
type provider struct {
	issuer map[string]any // its entry in the issuers file
	// enter completes the provider's login page, and returns the redirect back to the application.
	enter func(browser *http.Client, page *http.Response, user string) (*http.Response, error)
	// retries: a logout that has not arrived is sent again.
	retries bool
	// unreported, if not nil, tries the logouts for which the guide says that nothing arrives.
	unreported func()
}

// person has logged in with a browser.
type person struct {
	browser *http.Client
	tokens  *oidc.Tokens[*oidc.IDTokenClaims]
}

// A provider's tokens pass the gateway until their user logs out at the provider. Ory Hydra takes minutes to build, so
// it is tested only if REVOKD_HYDRA names its program; see .ci/hydra.
func TestOpenIDProvider(t *testing.T) {
	providers := map[string]func(*shop) provider{"zitadel": zitadel}
	if os.Getenv("REVOKD_HYDRA") != "" {
		providers["hydra"] = hydra
	}
	for name, start := range providers {
		t.Run(name, func(t *testing.T) {
			s := &shop{T: t, url: "http://" + programs.FreeAddress(t), home: t.TempDir(), node: programs.FreeAddress(t)}
			s.provider = start(s)
			issuers, err := json.Marshal(map[string]any{"issuers": []any{s.provider.issuer}})
			if err != nil {
				t.Fatal(err)
			}
			s.write("issuers.json", string(issuers))
			node := s.agent()
			s.nginx()
			if s.oidc, err = rp.NewRelyingPartyOIDC(t.Context(), s.provider.issuer["issuer"].(string), shopID, shopSecret, s.callback(), []string{"openid"}); err != nil {
				t.Fatal(err)
			}

			ann, bob := s.login("test-user@localhost"), s.login("test-user2")
			if a, b := s.open(ann), s.open(bob); a != http.StatusOK || b != http.StatusOK {
				t.Fatalf("after their login, two users get %d and %d, want 200\n%s", a, b, node.Stderr())
			}
			s.logout(ann)
			s.until("who has logged out is refused", func() bool { return s.open(ann) == revoked })
			if got := s.open(bob); got != http.StatusOK {
				t.Errorf("another user gets %d after the logout, want 200", got)
			}

			// If the logout was for the whole user, new tokens pass from the next second on.
			s.until("a new login works", func() bool { return s.open(s.login("test-user@localhost")) == http.StatusOK })

			if s.provider.unreported != nil {
				s.provider.unreported()
			}
			if s.provider.retries {
				node.Kill()
				s.logout(bob)
				node = s.agent()
				s.until("a logout while the node was away arrives", func() bool { return s.open(bob) == revoked })
			}
			if t.Failed() {
				t.Log(node.Stderr())
			}
		})
	}
}

func (s *shop) agent() *agentproc.Process {
	return programs.Agent(s.T, s.home, "--api-addr", s.node, "--issuers", "issuers.json")
}

// nginx runs with the example for gateways, and the line that the guide has for identity providers.
func (s *shop) nginx() {
	s.Helper()
	app := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	s.Cleanup(app.Close)
	_, location, _ := strings.Cut(s.read("docs/guide/identity-providers.md"), "```nginx\n")
	location, _, found := strings.Cut(location, "```")
	if !found {
		s.Fatal("the guide has nothing for nginx")
	}

	listen := "listen " + strings.TrimPrefix(s.url, "http://") + ";"
	s.write("nginx.conf", strings.NewReplacer("listen 8080;", listen+"\n"+strings.ReplaceAll(location, "127.0.0.1:7950", s.node), "127.0.0.1:7950", s.node, "127.0.0.1:8000", app.Listener.Addr().String()).
		Replace(s.read("examples/gateway/nginx/nginx.conf")))
	s.start(exec.Command("/usr/sbin/nginx", "-e", "stderr", "-p", s.home, "-c", filepath.Join(s.home, "nginx.conf"), "-g", "daemon off; pid "+s.home+"/pid;"), s.url)
}

// start starts a program, which the end of the test stops, and waits until it answers.
func (s *shop) start(cmd *exec.Cmd, address string) {
	s.Helper()
	var output bytes.Buffer
	cmd.Stdout, cmd.Stderr = &output, &output
	if err := cmd.Start(); err != nil {
		s.Fatal(err)
	}
	s.Cleanup(func() {
		_ = cmd.Process.Signal(os.Interrupt)
		_ = cmd.Wait()
		if s.Failed() {
			s.Log(output.String())
		}
	})

	s.until(cmd.Path+" answers", func() bool {
		res, err := http.Get(address)
		return err == nil && res.Body.Close() == nil && res.StatusCode < 500
	})
}

// login is what a person does: the application sends the browser to the provider, and gets it back with a code.
func (s *shop) login(user string) person {
	s.Helper()
	jar, err := cookiejar.New(nil)
	if err != nil {
		s.Fatal(err)
	}
	browser := &http.Client{Jar: jar, Transport: s.transport, CheckRedirect: func(r *http.Request, _ []*http.Request) error {
		if strings.HasPrefix(r.URL.String(), s.callback()) {
			return http.ErrUseLastResponse
		}
		return nil
	}}
	return s.loginWith(browser, user)
}

func (s *shop) loginWith(browser *http.Client, user string) person {
	s.Helper()
	res, err := browser.Get(rp.AuthURL("the state of the login", s.oidc, rp.AuthURLOpt(rp.WithURLParam("login_hint", user))))
	if err == nil {
		res, err = s.provider.enter(browser, res, user)
	}
	if err != nil {
		s.Fatal(err)
	}
	defer res.Body.Close()

	back, err := res.Location()
	if err != nil || back.Query().Get("code") == "" {
		body, _ := io.ReadAll(res.Body)
		s.Fatalf("the login of %s ends at %s with %s, want a code\n%s", user, res.Request.URL, res.Status, body)
	}
	tokens, err := rp.CodeExchange[*oidc.IDTokenClaims](s.Context(), back.Query().Get("code"), s.oidc)
	if err != nil {
		s.Fatal(err)
	}
	return person{browser, tokens}
}

// logout is a logout at the provider; the application does nothing.
func (s *shop) logout(p person) {
	s.Helper()
	res, err := p.browser.Get(s.oidc.GetEndSessionEndpoint() + "?" + url.Values{"id_token_hint": {p.tokens.IDToken}}.Encode())
	if err != nil {
		s.Fatal(err)
	}
	defer res.Body.Close()
	if body, _ := io.ReadAll(res.Body); res.StatusCode != http.StatusOK {
		s.Fatalf("the logout ends at %s with %s, want 200\n%s", res.Request.URL, res.Status, body)
	}
}

// revoked is what [shop.open] returns for a 401 that names a revocation. The sign tells it from any other 401.
const revoked = -http.StatusUnauthorized

// open opens a page of the application and returns the status.
func (s *shop) open(p person) int {
	s.Helper()
	r, err := http.NewRequestWithContext(s.Context(), http.MethodGet, s.url+"/orders", nil)
	if err != nil {
		s.Fatal(err)
	}
	r.Header.Set("Authorization", "Bearer "+p.tokens.AccessToken)
	res, err := http.DefaultClient.Do(r)
	if err != nil {
		s.Fatal(err)
	}
	defer res.Body.Close()
	if res.StatusCode == http.StatusUnauthorized && strings.Contains(res.Header.Get("WWW-Authenticate"), "revoked") {
		return revoked
	}
	return res.StatusCode
}

// until waits for a condition.
func (s *shop) until(what string, ok func() bool) {
	s.Helper()
	err := wait.Poll(3*time.Minute, 50*time.Millisecond, func() error {
		if !ok() {
			return fmt.Errorf("timed out waiting until %s", what)
		}
		return nil
	})
	if err != nil {
		s.Fatal(err)
	}
}

func (s *shop) write(name, text string) {
	s.Helper()
	if err := os.WriteFile(filepath.Join(s.home, name), []byte(text), 0o600); err != nil {
		s.Fatal(err)
	}
}

// read returns a file of the repository.
func (s *shop) read(name string) string {
	s.Helper()
	b, err := os.ReadFile(filepath.Join(programs.Repository, name))
	if err != nil {
		s.Fatal(err)
	}
	return string(b)
}

// call sends in as JSON. It decodes the response into out, unless the status is 204.
func call(ctx context.Context, method, address string, in, out any) error {
	body, err := json.Marshal(in)
	if err != nil {
		return err
	}
	r, err := http.NewRequestWithContext(ctx, method, address, bytes.NewReader(body))
	if err != nil {
		return err
	}
	r.Header.Set("Content-Type", "application/json")

	res, err := http.DefaultClient.Do(r)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	answer, err := io.ReadAll(res.Body)
	if err != nil || res.StatusCode >= 300 {
		return fmt.Errorf("%s %s: %s %s, %w", method, address, res.Status, answer, err)
	}
	if res.StatusCode == http.StatusNoContent {
		return nil
	}
	return json.Unmarshal(answer, out)
}

func (s *shop) body(res *http.Response, err error) string {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	if err != nil {
		s.Fatal(err)
	}
	return string(b)
}
