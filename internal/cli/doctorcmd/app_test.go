package doctorcmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"github.com/revokd/revokd/internal/cli/cmdutil"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// shop is an application with its node. Its refresh tokens are opaque, and a reused one ends the session. TestDoctor in
// test/interop has real applications and nodes.
type shop struct {
	revokdv1connect.UnimplementedRevocationServiceHandler

	mu            sync.Mutex
	laptop, phone string
	ends          time.Time // of the laptop's token
	generation    int       // of the valid refresh token
	out, allOut   bool      // the laptop, or both devices, are logged out
	renewed       string    // an access token from renewals, which no logout reaches
	sessionClaim  string
	connections   int
	sinceOut      int // requests
}

func (s *shop) refreshToken() string { return fmt.Sprintf("canary+%d/opaque", s.generation) }

func (s *shop) Logout(
	_ context.Context, req *connect.Request[revokdv1.LogoutRequest],
) (*connect.Response[revokdv1.RevokeResponse], error) {
	s.out, s.allOut = true, req.Msg.GetScope() == revokdv1.LogoutScope_LOGOUT_SCOPE_EVERYWHERE
	return connect.NewResponse(&revokdv1.RevokeResponse{}), nil
}

func (s *shop) Check(
	context.Context, *connect.Request[revokdv1.CheckRequest],
) (*connect.Response[revokdv1.CheckResponse], error) {
	if s.out {
		return connect.NewResponse(&revokdv1.CheckResponse{Verdict: revokdv1.Verdict_VERDICT_REVOKED}), nil
	}
	return connect.NewResponse(&revokdv1.CheckResponse{Verdict: revokdv1.Verdict_VERDICT_ACTIVE}), nil
}

func (s *shop) serve(t *testing.T, w http.ResponseWriter, r *http.Request) {
	token, refresh := strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer "), r.PostFormValue("r")
	path, inCookies := strings.CutPrefix(r.URL.Path, "/cookie")
	if inCookies {
		jar := map[string]string{}
		for _, c := range r.Cookies() {
			jar[c.Name] = c.Value
		}
		token, refresh = token+jar["at"], jar["rt"]
	}
	if s.out {
		s.sinceOut++
	}
	signed := token == s.laptop || token == s.phone
	ok, refusal := token == s.laptop && !s.out || token == s.phone && !s.allOut, http.StatusUnauthorized
	switch path {
	case "/me":
		ok = ok || token != "" && token == s.renewed
	case "/public", "/idle":
		ok = true
	case "/unchecked":
		ok = signed
	case "/balanced":
		ok = ok || signed && s.connections%7 == 0
	case "/lagging":
		ok = ok || signed && s.sinceOut < 3
	case "/outage":
		ok = ok && !s.out
	case "/status":
		if s.out {
			_, _ = fmt.Sscan(r.URL.RawQuery, &refusal)
		}
	case "/page", "/moved":
		refusal = http.StatusFound
		w.Header().Set("Location", "/login?token="+token)
		if path == "/moved" && s.out {
			w.Header().Set("Location", "/maintenance/"+token)
		}
	case "/garbled":
		if s.out {
			conn, _, _ := http.NewResponseController(w).Hijack()
			fmt.Fprintf(conn, "%s\r\n\r\n", token)
			_ = conn.Close()
			return
		}
	case "/hanging":
		s.mu.Unlock()
		<-r.Context().Done()
		s.mu.Lock()
	case "/logout":
		ok = ok && r.Method == http.MethodPut && r.Header.Get("X-Csrf") == "1" && refresh == s.refreshToken()
		s.out = ok
	case "/refresh", "/refresh-unchecked", "/refresh-hidden":
		ok, refusal = refresh == s.refreshToken() && (!s.out || path != "/refresh"), http.StatusBadRequest
		if !ok {
			s.out = s.out || strings.HasSuffix(refresh, "/opaque")
			break
		}
		s.generation++
		if inCookies {
			http.SetCookie(w, &http.Cookie{Name: "rt", Value: s.refreshToken()})
		} else if path != "/refresh-hidden" {
			w.Header().Set("Set-Cookie", "at="+s.renewed)
			fmt.Fprintf(w, `{"data":{"refreshToken": %q,"refreshUntil":"2030-01-01T00:00:00Z"}}`, s.refreshToken())
		}
	default:
		t.Errorf("a request for %s", path)
	}
	if !ok {
		http.Error(w, token+refresh, refusal)
	}
}

// examine runs the test of the application. args are separated by "|", and @ is the shop's URL.
func (s *shop) examine(t *testing.T, args string, found ...problem) (*report, error) {
	nodePath, node := revokdv1connect.NewRevocationServiceHandler(s)
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if strings.HasPrefix(r.URL.Path, nodePath) {
			node.ServeHTTP(w, r)
		} else {
			s.serve(t, w, r)
		}
	}))
	server.Config.ConnContext = func(ctx context.Context, _ net.Conn) context.Context {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.connections++
		return ctx
	}
	server.Config.Protocols = new(http.Protocols)
	server.Config.Protocols.SetHTTP1(true)
	server.Config.Protocols.SetUnencryptedHTTP2(true)
	server.Start()
	defer server.Close()

	var out strings.Builder
	var cmd cobra.Command
	var a appTest
	a.addFlags(&cmd)
	if err := cmd.ParseFlags(strings.Split(strings.ReplaceAll(args, "@", server.URL), "|")); err != nil {
		t.Fatal(err)
	}
	r := &report{
		Tokens: []tokenReport{
			{raw: s.laptop, EndsAt: s.ends, SessionClaim: s.sessionClaim},
			{raw: s.phone},
			{raw: s.refreshToken(), Refresh: true},
		},
		Problems: found,
	}
	env := &cmdutil.Env{Stdout: io.Discard, Stderr: &out, Addr: server.URL, Timeout: 3 * time.Second}
	err := a.run(t.Context(), env, r)
	if r.App != nil && r.App.LogoutSent != strings.Contains(out.String(), "Revoking") {
		t.Errorf("logout sent: %v, but it announced %q", r.App.LogoutSent, &out)
	}
	fmt.Fprint(&out, json.NewEncoder(&out).Encode(r), err)
	if strings.Contains(out.String(), "canary") {
		t.Errorf("the output has a token: %s", &out)
	}
	return r, err
}

func newShop() *shop {
	return &shop{laptop: "laptop.canary.signature", phone: "phone.canary.signature"}
}

func TestApplication(t *testing.T) {
	t.Parallel()
	const logout = "|--header=X-Csrf: 1|--logout-url=PUT @"
	var all sync.WaitGroup // the cases wait for --timeout, so -parallel must not limit them
	defer all.Wait()
	for _, c := range []struct {
		args, kinds string
		out         bool
	}{
		{"@/me?t=canary|--url=POST @/lagging {}|--url=@/page|--url=@/status?403", "", true},
		{"@/lagging", "", true},
		{"@/me|--everywhere", "", true},
		{"@/cookie/me|--header=Cookie: at={token}", "", true},
		{"@/me|--refresh-url=@/refresh r={refresh}" + logout + "/logout r={refresh}", "", true},
		{"@/cookie/me|--cookie=at,rt|--refresh-url=@/cookie/refresh" + logout + "/cookie/logout", "", true},

		{"@/me|--url=@/public", "unprotected", false},
		{"@/cookie/me|--url=@/me|--cookie=at", "not_accepted", false},
		{"@/hanging|--url=@/me", "not_accepted", false},
		{"@/me|--refresh-url=@/refresh wrong={refresh}", "not_accepted", false},
		{"@/me|--refresh-url=@/refresh-hidden r={refresh}", "not_accepted", true}, // by reuse detection
		{"@/me|--logout-url=@/logout", "logout_failed", false},
		{"@/me|--logout-url=@/idle|--refresh-url=@/refresh r={refresh}", "not_revoked", false},

		{"@/unchecked|--url=@/me", "still_accepted", true},
		{"@/me|--url=@/balanced", "still_accepted", true},
		{"@/me|--refresh-url=@/refresh-unchecked r={refresh}", "refresh_accepted", true},
		{"@/me|--everywhere" + logout + "/logout r={refresh}", "other_device_accepted", true},
		{"@/outage", "other_device_refused", true},
		{"@/status?400", "unproven", true},
		{"@/status?404", "unproven", true},
		{"@/status?429", "unproven", true},
		{"@/status?503", "unproven", true},
		{"@/moved", "unproven", true},
		{"@/garbled", "unproven", true},
	} {
		all.Go(func() {
			t.Run(c.args, func(t *testing.T) {
				s := newShop()
				r, err := s.examine(t, "--url="+c.args)
				same := slices.EqualFunc(r.Problems, strings.Fields(c.kinds),
					func(p problem, kind string) bool { return p.Kind == kind })
				if err != nil || !same || s.out != c.out {
					t.Errorf("%v, logged out %v, error %v; want %q, %v", r.Problems, s.out, err, c.kinds, c.out)
				}
			})
		})
	}
}

func TestRenewedTokenSurvives(t *testing.T) {
	t.Parallel()
	for claim, want := range map[string]string{"": "[] [{no_session", "sid": "[{survives"} {
		s := newShop()
		s.renewed, s.sessionClaim = "eyJ.canary.signature", claim
		r, err := s.examine(t, "--url=@/me|--refresh-url=@/refresh r={refresh}")
		if got := fmt.Sprint(r.Problems, r.Notes); err != nil || !strings.HasPrefix(got, want) {
			t.Errorf("session claim %q: %s, %v", claim, got, err)
		}
	}
}

func TestApplicationDespiteHarmlessProblem(t *testing.T) {
	t.Parallel()
	s := newShop()
	r, err := s.examine(t, "--url=@/me", problem{Kind: "needs_refresh_token"})
	if err != nil || len(r.Problems) != 1 || !s.out {
		t.Errorf("%v, logged out %v, error %v", r.Problems, s.out, err)
	}
}

func TestApplicationIsNotCalled(t *testing.T) {
	t.Parallel()
	s := newShop()
	for _, args := range []string{
		"--logout-url=@/logout", "--everywhere", "--url=", "--url=canary", "--url=http:///me", "--url=@/%zcanary",
		"--url=@/me|--refresh-url=/canary", "--url=@/me|--header=canary",
	} {
		if _, err := s.examine(t, args); !errors.As(err, new(*cmdutil.UsageError)) {
			t.Errorf("%s: %v, want a usage error", args, err)
		}
	}
	if r, err := s.examine(t, "--url=@/me", problem{Kind: "of the dry run"}); err != nil || len(r.Problems) != 1 {
		t.Errorf("after a problem: %v, %v", r.Problems, err)
	}
	s.ends = time.Now().Add(20 * time.Second)
	if r, err := s.examine(t, "--url=@/me"); err != nil || len(r.Problems) != 1 || r.Problems[0].Kind != "unproven" {
		t.Errorf("a token that is about to expire: %v, %v", r.Problems, err)
	}
	if s.connections != 0 {
		t.Errorf("%d connections", s.connections)
	}
	if direct.Proxy != nil { // no request could show it: Go never uses a proxy variable for loopback
		t.Error("tokens may go to a proxy")
	}
}
