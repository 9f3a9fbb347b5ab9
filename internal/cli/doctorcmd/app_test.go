package doctorcmd

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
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

// shop is an application with its node. A reused refresh token ends the session. TestDoctor in test/interop has real
// applications and nodes.
type shop struct {
	revokdv1connect.UnimplementedRevocationServiceHandler

	mu            sync.Mutex
	laptop, phone string
	ends          time.Time // of the laptop's token
	generation    int       // of the valid refresh token
	out, allOut   bool      // the laptop, or both devices, are logged out
	renewed       string    // an access token from renewals, which no logout reaches
	sessionClaim  string
	opaque        bool                // the node cannot verify refresh tokens
	missed        string              // a token that stays active at the node
	excess        string              // a token that the node revokes with the laptop's
	lenient       func(string) string // how /lenient reads Authorization, if the check has not found a token there
	connections   int
	sinceOut      int // requests
}

func (s *shop) refreshToken() string { return fmt.Sprintf("canary+%d/opaque", s.generation) }

func (s *shop) Logout(
	_ context.Context, req *connect.Request[revokdv1.LogoutRequest],
) (*connect.Response[revokdv1.RevokeResponse], error) {
	if s.opaque && req.Msg.GetRefreshToken() != "" {
		return nil, connect.NewError(connect.CodeInvalidArgument, errors.New("malformed refresh token"))
	}
	s.out, s.allOut = true, req.Msg.GetScope() == revokdv1.LogoutScope_LOGOUT_SCOPE_EVERYWHERE
	return connect.NewResponse(&revokdv1.RevokeResponse{}), nil
}

func (s *shop) Check(
	_ context.Context, req *connect.Request[revokdv1.CheckRequest],
) (*connect.Response[revokdv1.CheckResponse], error) {
	token := req.Msg.GetToken()
	if s.opaque && strings.HasSuffix(token, "/opaque") {
		return nil, connect.NewError(connect.CodeInvalidArgument, errors.New("malformed token"))
	}
	if s.out && token != s.missed && (token != s.phone || s.allOut || token == s.excess) {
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
	case "/always":
		_, _ = fmt.Sscan(r.URL.RawQuery, &refusal)
	case "/limited": // the valid tokens use the limit up
		if s.connections > requiredAcceptances+1 {
			ok, refusal = false, http.StatusTooManyRequests
		}
	case "/lenient":
		header := r.Header.Get("Authorization")
		ok = ok || header != "Bearer "+s.laptop && s.lenient(header) == s.laptop
	case "/strict":
		if !strings.HasPrefix(r.Header.Get("Authorization"), "Bearer ") {
			ok, refusal = false, http.StatusBadRequest
		}
	case "/limited-later": // the limit is used up when the spellings begin
		if s.sinceOut > requiredRefusals+1 {
			ok, refusal = false, http.StatusTooManyRequests
		}
	case "/visitors": // whoever has no bearer token is served as a visitor
		ok = ok || !strings.HasPrefix(r.Header.Get("Authorization"), "Bearer ")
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
	case "/bad-redirect":
		refusal = http.StatusFound
		w.Header().Set("Location", "http://["+token)
	case "/bad-header":
		conn, _, _ := http.NewResponseController(w).Hijack()
		fmt.Fprintf(conn, "HTTP/1.1 200 %s\r\nContent-Length: %[1]s\r\n\r\n", token+refresh)
		_ = conn.Close()
		return
	case "/hanging":
		if !signed {
			break
		}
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
		ok = false
		if !strings.HasPrefix(path, "/in-path/") {
			t.Errorf("a request for %s", path)
		}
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
			{raw: s.laptop, Key: "key", Login: 1, EndsAt: s.ends, SessionClaim: s.sessionClaim},
			{raw: s.phone, Key: "key", Login: 2},
			{raw: s.refreshToken(), Key: "key", Login: 1, Refresh: true},
		},
		Problems: found,
	}
	if s.opaque {
		r.Tokens[2].Key, r.Tokens[2].Login = "", 0
	}
	env := &cmdutil.Env{Stdout: io.Discard, Stderr: &out, Addr: server.URL, Timeout: 3 * time.Second}
	err := a.run(t.Context(), env, r)
	if r.App != nil && r.App.LogoutSent != strings.Contains(out.String(), "Revoking") {
		t.Errorf("logout sent: %v, but it announced %q", r.App.LogoutSent, &out)
	}
	a.addNotShown(r)
	r.print(&out)
	fmt.Fprint(&out, json.NewEncoder(&out).Encode(r), err)
	if strings.Contains(out.String(), "canary") {
		t.Errorf("the output has a token: %s", &out)
	}
	return r, err
}

func newShop() *shop {
	return &shop{laptop: "laptop.canary.a-signature_of_a_test0A", phone: "phone.canary.signature"}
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
		{"@/always?400|--url=@/always?404|--url=@/always?422|--url=@/always?500", "", true},
		{"@/me|--everywhere", "", true},
		{"@/cookie/me|--header=Cookie: at={token}", "", true},
		{"@/me|--refresh-url=@/refresh r={refresh}" + logout + "/logout r={refresh}", "", true},
		{"@/cookie/me|--cookie=at,rt|--refresh-url=@/cookie/refresh" + logout + "/cookie/logout", "", true},

		{"@/me|--url=@/public", "unprotected", false},
		{"@/always?200", "unprotected", false},
		{"@/limited", "not_accepted", false},
		{"@/bad-header", "not_accepted", false},
		{"@/me|--refresh-url=@/bad-header r={refresh}", "not_accepted", false},
		{"@/in-path/{token}|--url=@/in-path/phone.canary.signature", "not_accepted not_accepted", false},
		{"@/me|--refresh-url=@/in-path/canary+0/opaque/canary%2B0%2Fopaque/{refresh}", "not_accepted", false},
		{"@/cookie/me|--url=@/me|--cookie=at", "not_accepted", false},
		{"@/hanging|--url=@/me", "not_accepted", false},
		{"@/me|--refresh-url=@/refresh wrong={refresh}", "not_accepted", false},
		{"@/me|--refresh-url=@/refresh-hidden r={refresh}", "not_accepted", true}, // by reuse detection
		{"@/me|--logout-url=@/logout", "logout_failed", false},
		{"@/me|--logout-url=@/idle", "not_revoked survives", false},
		{"@/me|--logout-url=@/idle|--refresh-url=@/refresh r={refresh}", "not_revoked", false},

		{"@/unchecked|--url=@/me", "still_accepted", true},
		{"@/me|--url=@/balanced", "still_accepted", true},
		{"@/me|--refresh-url=@/refresh-unchecked r={refresh}", "refresh_accepted", true},
		{"@/me|--everywhere" + logout + "/logout r={refresh}", "survives other_device_accepted", true},
		{"@/outage", "other_device_refused", true},
		{"@/status?400", "unproven", true},
		{"@/status?404", "unproven", true},
		{"@/status?429", "unproven", true},
		{"@/status?503", "unproven", true},
		{"@/moved", "unproven", true},
		{"@/bad-redirect", "unproven", true},
		{"@/garbled", "unproven", true},
	} {
		all.Go(func() {
			t.Run(c.args, func(t *testing.T) {
				s := newShop()
				r, err := s.examine(t, "--url="+c.args)
				if err != nil || kinds(r.Problems) != c.kinds || s.out != c.out {
					t.Errorf("%v, logged out %v, error %v; want %q, %v", r.Problems, s.out, err, c.kinds, c.out)
				}
			})
		})
	}
}

// The flags for the shop's own routes.
const (
	withRenewal = "|--refresh-url=@/refresh r={refresh}"
	withLogout  = "|--header=X-Csrf: 1|--logout-url=PUT @/logout r={refresh}"
)

// kinds returns the kinds of the problems, separated by blanks.
func kinds(problems []problem) string {
	var all []string
	for _, p := range problems {
		all = append(all, p.Kind)
	}
	return strings.Join(all, " ")
}

func TestNodeIsAskedAboutEveryToken(t *testing.T) {
	t.Parallel()
	refresh, phone := newShop().refreshToken(), newShop().phone
	for _, c := range []struct{ args, missed, excess, problems, notes string }{
		{missed: refresh, problems: "survives"},
		{args: withLogout, missed: refresh, problems: "survives"},
		{args: "|--everywhere", missed: refresh, problems: "survives"},
		{args: withLogout + withRenewal, missed: refresh, notes: "still_active"}, // the route refuses it
		{args: "|--everywhere", missed: phone, problems: "survives"},
		{excess: phone, problems: "revokes_too_much"},
	} {
		s := newShop()
		s.missed, s.excess, s.sessionClaim = c.missed, c.excess, "sid"
		r, err := s.examine(t, "--url=@/me"+c.args)
		if err != nil || kinds(r.Problems) != c.problems || kinds(r.Notes) != c.notes {
			t.Errorf("doctor with %+v: problems %v, notes %v, error %v", c, r.Problems, r.Notes, err)
		}
	}
}

func TestNotShown(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		args           string
		opaque         bool
		problems, want string
	}{
		{"", false, "", "application"},
		{"--url=@/me", false, "", "logout_route renewal everywhere"},
		{"--url=@/me|--everywhere" + withRenewal, false, "", "logout_route outage"},
		{"--url=@/me" + withLogout + withRenewal, false, "", "everywhere"},
		{"--url=@/visitors" + withLogout + withRenewal, false, "", "spellings everywhere"},
		{"--url=@/strict" + withLogout + withRenewal, false, "", "everywhere"},
		{"--url=@/limited-later", false, "", "spellings logout_route renewal everywhere"},
		{"--url=@/public" + withLogout + withRenewal, false, "unprotected", "application everywhere"},

		{"", true, "", "application refresh_token"},
		{"--url=@/me", true, "", "logout_route refresh_token everywhere"},
		{"--url=@/me|--refresh-url=@/refresh-unchecked r={refresh}", true, "", "logout_route refresh_token everywhere"},
		{"--url=@/me" + withLogout, true, "", "refresh_token everywhere"},
		{"--url=@/me" + withLogout + withRenewal, true, "", "everywhere"},
		{
			"--url=@/me|--refresh-url=@/refresh-unchecked r={refresh}" + withLogout, true,
			"refresh_accepted", "everywhere",
		},
	} {
		s := newShop()
		s.opaque = c.opaque
		r, err := s.examine(t, c.args)
		if err != nil || kinds(r.Problems) != c.problems || kinds(r.NotShown) != c.want {
			t.Errorf("doctor with %+v: problems %v, not shown %v, error %v", c, r.Problems, r.NotShown, err)
		}
	}

	s := newShop()
	s.laptop = "laptop.canary.signature"
	r, err := s.examine(t, "--url=@/me"+withLogout+withRenewal)
	if want := "everywhere spellings"; err != nil || kinds(r.NotShown) != want {
		t.Errorf("doctor with a signature without - and _: not shown %v, error %v; want %s", r.NotShown, err, want)
	}
}

// Each application here has one leniency, which the doctor must name.
func TestSpellings(t *testing.T) {
	t.Parallel()
	replace := func(pairs ...string) func(string) string {
		return func(header string) string {
			token, ok := strings.CutPrefix(header, "Bearer ")
			return ifElse(ok, strings.NewReplacer(pairs...).Replace(token), "")
		}
	}
	after := func(prefix string) func(string) string {
		return func(header string) string { return strings.TrimPrefix("^"+header, "^"+prefix) }
	}
	for want, lenient := range map[string]func(string) string{
		"a blank after the first dot":           replace(". canary", ".canary"),
		"a blank after the second dot":          replace("canary. ", "canary."),
		"base64 padding":                        replace("0A=", "0A"),
		"the other base64 alphabet":             replace("+", "-", "/", "_"),
		"an unused bit of the signature set":    replace("0B", "0A"),
		"a dot at the end":                      replace("0A.", "0A"),
		"a character outside base64 at the end": replace("!", ""),
		"the scheme inside the token":           replace("Bearer ", ""),
		"the scheme in lower case":              after("bearer "),
		"two blanks after the scheme":           after("Bearer  "),
		"no scheme":                             after(""),
	} {
		s := newShop()
		s.lenient = lenient
		r, err := s.examine(t, "--url=@/me|--url=@/lenient")
		want = "/lenient accepts the revoked token with " + want + " (status 200)"
		if err != nil || kinds(r.Problems) != "spelling_accepted" || !strings.HasSuffix(r.Problems[0].Message, want) {
			t.Errorf("doctor: problems %v, error %v; want spelling_accepted: %s", r.Problems, err, want)
		}
	}
}

// A lenient decoder must get the same signature, whatever its length and its last character.
func TestSpellingsKeepSignature(t *testing.T) {
	t.Parallel()
	for _, size := range []int{32, 64, 256} {
		for last := range 256 {
			want := append(bytes.Repeat([]byte{0xfb}, size-1), byte(last))
			raw := "h.p." + base64.RawURLEncoding.EncodeToString(want)
			for _, s := range spellings(raw) {
				decoder := map[string]*base64.Encoding{
					"base64 padding":                     base64.URLEncoding,
					"the other base64 alphabet":          base64.RawStdEncoding,
					"an unused bit of the signature set": base64.RawURLEncoding,
				}[s.name]
				if decoder == nil {
					continue
				}
				got, err := decoder.DecodeString(strings.TrimPrefix(s.token, "h.p."))
				if err != nil || !bytes.Equal(got, want) || s.token == raw {
					t.Fatalf("%s with %s is %s: %x, %v; want another text for %x", raw, s.name, s.token, got, err, want)
				}
			}
		}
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
	if directTransport.Proxy != nil { // no request could show it: Go never uses a proxy variable for loopback
		t.Error("tokens may go to a proxy")
	}
}
