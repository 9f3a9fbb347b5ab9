//go:build long

package providers_test

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"strings"

	"github.com/revokd/revokd/test/interop/internal/programs"
)

// hydra starts Ory Hydra. It has no users or login pages, so the test serves pages that accept everybody.
func hydra(s *shop) provider {
	public, admin := programs.FreeAddress(s.T), programs.FreeAddress(s.T)
	pages := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		next, err := accept(r, "http://"+admin+"/oauth2/auth/requests")
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		http.Redirect(w, r, next, http.StatusFound)
	}))
	s.Cleanup(pages.Close)

	cmd := exec.Command(os.Getenv("REVOKD_HYDRA"), "serve", "all", "--dangerous-force-http")
	cmd.Dir, cmd.Env = s.home, []string{
		"HOME=" + s.home, "DSN=memory", "STRATEGIES_ACCESS_TOKEN=jwt", "SQA_OPT_OUT=true", "SECRETS_SYSTEM=a secret of the provider", "URLS_SELF_ISSUER=http://" + public + "/",
		"URLS_LOGIN=" + pages.URL + "/login", "URLS_CONSENT=" + pages.URL + "/consent", "URLS_LOGOUT=" + pages.URL + "/logout",
	}
	for name, address := range map[string]string{"PUBLIC": public, "ADMIN": admin} {
		host, port, err := net.SplitHostPort(address)
		if err != nil {
			s.Fatal(err)
		}
		cmd.Env = append(cmd.Env, "SERVE_"+name+"_HOST="+host, "SERVE_"+name+"_PORT="+port)
	}
	s.start(cmd, "http://"+admin+"/health/ready")

	registered := map[string]any{
		"client_id": shopID, "client_secret": shopSecret, "redirect_uris": []string{s.callback()}, "scope": "openid",
		"grant_types": []string{"authorization_code"}, "response_types": []string{"code"},
		"backchannel_logout_uri": s.backchannel(), "backchannel_logout_session_required": true,
	}
	if err := call(s.Context(), http.MethodPost, "http://"+admin+"/clients", registered, &struct{}{}); err != nil {
		s.Fatal(err)
	}
	return provider{
		issuer:     map[string]any{"issuer": "http://" + public + "/", "discovery": true, "session_claim": "/ext/sid"},
		enter:      func(_ *http.Client, page *http.Response, _ string) (*http.Response, error) { return page, nil },
		retries:    true,
		unreported: func() { hydraUnreported(s, "http://"+admin) },
	}
}

// forgotten is the user whose logins are accepted without remember.
const forgotten = "forgotten"

// hydraUnreported shows after which logouts a token stays valid, and what Hydra's introspection then says.
func hydraUnreported(s *shop, admin string) {
	remove := func(sessions string) func(person) {
		return func(p person) {
			address := admin + "/oauth2/auth/sessions/" + sessions + "subject=" + p.tokens.IDTokenClaims.Subject
			if err := call(s.Context(), http.MethodDelete, address, nil, nil); err != nil {
				s.Fatal(err)
			}
		}
	}

	for _, c := range []struct {
		name, user string
		do         func(person)
		active     bool
	}{
		{"a logout without remember", forgotten, s.logout, true},
		{"deleted login sessions", "cy", remove("login?"), true},
		{"deleted consent sessions", "di", remove("consent?all=true&"), false},
	} {
		p, control := s.login(c.user), s.login("control")
		c.do(p)
		s.logout(control)
		s.until("a later logout arrives", func() bool { return s.open(control) == revoked })

		answer := s.body(http.PostForm(admin+"/oauth2/introspect", url.Values{"token": {p.tokens.AccessToken}}))
		if got := s.open(p); got != http.StatusOK || !strings.Contains(answer, fmt.Sprint(`"active":`, c.active)) {
			s.Errorf("%s: the token gets %d, and Hydra says %s; want 200 and active: %t", c.name, got, answer, c.active)
		}
		s.Logf("%s: nothing arrives; active at Hydra: %t", c.name, c.active)
	}
}

// accept accepts Hydra's login, consent or logout request, and returns the browser's next URL. It puts the session id
// into the access token, because Hydra's logout tokens name only the session.
func accept(r *http.Request, requests string) (next string, err error) {
	kind := strings.TrimPrefix(r.URL.Path, "/") // login, consent or logout
	query := "?" + url.Values{kind + "_challenge": {r.FormValue(kind + "_challenge")}}.Encode()
	var asked struct {
		Session string `json:"login_session_id"`
		Context struct {
			User string `json:"login_hint"`
		} `json:"oidc_context"`
	}
	if err := call(r.Context(), http.MethodGet, requests+"/"+kind+query, nil, &asked); err != nil {
		return "", err
	}

	answers := map[string]any{
		"login":   map[string]any{"subject": asked.Context.User, "remember": asked.Context.User != forgotten},
		"consent": map[string]any{"grant_scope": []string{"openid"}, "session": map[string]any{"access_token": map[string]any{"sid": asked.Session}}},
		"logout":  map[string]any{},
	}
	var accepted struct {
		Next string `json:"redirect_to"`
	}
	if err := call(r.Context(), http.MethodPut, requests+"/"+kind+"/accept"+query, answers[kind], &accepted); err != nil {
		return "", err
	}
	if accepted.Next == "" {
		return "", fmt.Errorf("%s: no address to go on", kind)
	}
	return accepted.Next, nil
}
