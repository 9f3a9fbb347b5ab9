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
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/revokd/revokd/internal/cli/cmdutil"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// fakeApp is a fake application and its node in one server. One user is logged in on a laptop and a phone. A reused
// refresh token ends the session. TestDoctor in test/frameworks uses real applications and nodes.
type fakeApp struct {
	revokdv1connect.UnimplementedRevocationServiceHandler

	mu                      sync.Mutex
	laptop, phone           string
	expires                 time.Time // of the laptop's token
	generation              int       // counts renewals; only the latest refresh token is valid
	loggedOut, allLoggedOut bool      // the laptop, or both devices, are logged out
	renewed                 string    // an access token from renewals, which no logout reaches
	sessionClaim            string
	opaque                  bool   // the node cannot verify refresh tokens
	keyless                 bool   // the node has no key
	missed                  string // a token that stays active at the node
	wronglyRevoked          string // a token that the node revokes with the laptop's
	// lenient extracts the token from the Authorization header on the route /lenient. That route's revocation check
	// recognizes only the exact header "Bearer TOKEN".
	lenient             func(string) string
	limit               middleware  // a rate limit in front of the application's routes, or nil
	revokedUntil        []time.Time // the expiries of the revocations of each revoked token
	renewedEnds         time.Time   // when the tokens from renewals expire
	connections         int
	requestsSinceLogout int
}

type middleware func(w http.ResponseWriter, r *http.Request, next http.HandlerFunc)

func (s *fakeApp) refreshToken() string { return fmt.Sprintf("canary+%d/opaque", s.generation) }

func (s *fakeApp) Logout(
	_ context.Context, req *connect.Request[revokdv1.LogoutRequest],
) (*connect.Response[revokdv1.RevokeResponse], error) {
	if s.opaque && req.Msg.GetRefreshToken() != "" {
		return nil, connect.NewError(connect.CodeInvalidArgument, errors.New("malformed refresh token"))
	}
	s.loggedOut, s.allLoggedOut = true, req.Msg.GetScope() == revokdv1.LogoutScope_LOGOUT_SCOPE_EVERYWHERE
	return connect.NewResponse(&revokdv1.RevokeResponse{}), nil
}

func (s *fakeApp) Check(
	_ context.Context, req *connect.Request[revokdv1.CheckRequest],
) (*connect.Response[revokdv1.CheckResponse], error) {
	token := req.Msg.GetToken()
	if s.opaque && strings.HasSuffix(token, "/opaque") {
		return nil, connect.NewError(connect.CodeInvalidArgument, errors.New("malformed token"))
	}
	if s.loggedOut && token != s.missed && (token != s.phone || s.allLoggedOut || token == s.wronglyRevoked) {
		return connect.NewResponse(&revokdv1.CheckResponse{Verdict: revokdv1.Verdict_VERDICT_REVOKED}), nil
	}
	return connect.NewResponse(&revokdv1.CheckResponse{Verdict: revokdv1.Verdict_VERDICT_ACTIVE}), nil
}

func (s *fakeApp) Explain(
	context.Context, *connect.Request[revokdv1.CheckRequest],
) (*connect.Response[revokdv1.ExplainResponse], error) {
	res := new(revokdv1.ExplainResponse)
	for _, until := range s.revokedUntil {
		found := &revokdv1.Rule{ExpiresAt: timestamppb.New(until)}
		res.Steps = append(res.Steps, &revokdv1.ExplainResponse_Step{Result: "revokes", Found: found})
	}
	return connect.NewResponse(res), nil
}

// Diagnose describes the tokens after the renewals. runDoctor describes the given ones.
func (s *fakeApp) Diagnose(
	_ context.Context, req *connect.Request[revokdv1.DiagnoseRequest],
) (*connect.Response[revokdv1.DiagnoseResponse], error) {
	res := new(revokdv1.DiagnoseResponse)
	for range req.Msg.GetTokens() {
		res.Tokens = append(res.Tokens, &revokdv1.DiagnosedToken{Login: 1, EndsAt: timestamppb.New(s.renewedEnds)})
	}
	return connect.NewResponse(res), nil
}

// serve answers the application's routes. /me, /logout and /refresh are correct, and each other one has a quirk.
func (s *fakeApp) serve(t *testing.T, w http.ResponseWriter, r *http.Request) {
	token, refresh := strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer "), r.PostFormValue("r")
	path, inCookies := strings.CutPrefix(r.URL.Path, "/cookie")
	if inCookies {
		jar := map[string]string{}
		for _, c := range r.Cookies() {
			jar[c.Name] = c.Value
		}
		token, refresh = token+jar["at"], jar["rt"]
	}
	if s.loggedOut {
		s.requestsSinceLogout++
	}

	signed := token == s.laptop || token == s.phone
	ok, refusal := token == s.laptop && !s.loggedOut || token == s.phone && !s.allLoggedOut, http.StatusUnauthorized
	switch path {
	case "/me":
		ok = ok || token != "" && token == s.renewed
	case "/public", "/idle": // succeed for anybody, and do nothing
		ok = true
	case "/unchecked": // verifies the signature, but ignores revocations
		ok = signed
	case "/balanced": // one instance in seven ignores revocations
		ok = ok || signed && s.connections%7 == 0
	case "/lagging": // learns of the logout late
		ok = ok || signed && s.requestsSinceLogout < 3
	case "/outage": // refuses everybody after the logout
		ok = ok && !s.loggedOut
	case "/status": // refuses with the status in the query, but only after the logout
		if s.loggedOut {
			_, _ = fmt.Sscan(r.URL.RawQuery, &refusal)
		}
	case "/always": // always refuses with the status in the query
		_, _ = fmt.Sscan(r.URL.RawQuery, &refusal)
	case "/limited": // starts rate limiting during the checks before the logout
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
	case "/limited-later": // starts rate limiting when the doctor tries other spellings
		if s.requestsSinceLogout > requiredRefusals+1 {
			ok, refusal = false, http.StatusTooManyRequests
		}
	case "/visitors": // whoever has no bearer token is served as a visitor
		ok = ok || !strings.HasPrefix(r.Header.Get("Authorization"), "Bearer ")
	case "/page", "/moved": // refuse with a redirect; that of /moved changes after the logout
		refusal = http.StatusFound
		w.Header().Set("Location", "/login?token="+token)
		if path == "/moved" && s.loggedOut {
			w.Header().Set("Location", "/maintenance/"+token)
		}
	case "/garbled":
		if s.loggedOut {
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
		s.loggedOut = ok
	case "/logout-verifying", "/logout-trusting": // both succeed for anybody
		ok, s.loggedOut = true, s.loggedOut || signed || path == "/logout-trusting"
	case "/refresh", "/refresh-unchecked", "/refresh-hidden":
		ok, refusal = refresh == s.refreshToken() && (!s.loggedOut || path != "/refresh"), http.StatusBadRequest
		if !ok {
			s.loggedOut = s.loggedOut || strings.HasSuffix(refresh, "/opaque")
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
			t.Errorf("the doctor requested %s, want only the given routes", path)
		}
	}

	if !ok {
		http.Error(w, token+refresh, refusal)
	}
}

// runDoctor runs the doctor's test against s. args are its flags, separated by "|", with @ for the server's URL. found
// are the problems of the dry run. All tokens contain "canary", which must not appear in the output.
func (s *fakeApp) runDoctor(t *testing.T, args string, found ...problem) (*report, error) {
	nodePath, node := revokdv1connect.NewRevocationServiceHandler(s)
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if strings.HasPrefix(r.URL.Path, nodePath) {
			node.ServeHTTP(w, r)
		} else if s.limit != nil {
			s.limit(w, r, func(w http.ResponseWriter, r *http.Request) { s.serve(t, w, r) })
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
			{raw: s.laptop, Key: "key", Login: 1, EndsAt: s.expires, SessionClaim: s.sessionClaim},
			{raw: s.phone, Key: "key", Login: 2},
			{raw: s.refreshToken(), Key: "key", Login: 1, Refresh: true},
		},
		Problems: found,
	}
	if s.opaque {
		r.Tokens[2].Key, r.Tokens[2].Login = "", 0
	}
	if s.keyless {
		r.Notes = []problem{{Kind: "no_key"}}
	}

	env := &cmdutil.Env{Stdout: io.Discard, Stderr: &out, Addr: server.URL, Timeout: 3 * time.Second}
	err := a.run(t.Context(), env, r)
	if r.App != nil && r.App.LogoutSent != strings.Contains(out.String(), "Revoking") {
		t.Errorf("LogoutSent = %v, stderr = %q; want \"Revoking\" exactly if it was sent", r.App.LogoutSent, &out)
	}

	a.addNotShown(r)
	r.print(&out)
	fmt.Fprint(&out, json.NewEncoder(&out).Encode(r), err)
	if strings.Contains(out.String(), "canary") {
		t.Errorf("the doctor printed %s, want no token", &out)
	}
	return r, err
}

func newFakeApp() *fakeApp {
	return &fakeApp{laptop: "laptop.canary.a-signature_of_a_test0A", phone: "phone.canary.signature"}
}

// The doctor reports exactly the problems that an application's routes have. If it finds one before the logout, it does
// not log out. Each case points the doctor at routes of fakeApp, whose faults are described in [fakeApp.serve].
func TestDoctorFindsApplicationProblems(t *testing.T) {
	t.Parallel()
	const logout = "|--header=X-Csrf: 1|--logout-url=PUT @"
	// Many cases just wait for --timeout. Run them all at once, which t.Parallel's limit would not allow.
	var all sync.WaitGroup
	defer all.Wait()
	for _, c := range []struct {
		args          string // the flags after "--url=", separated by |, with @ for the application's URL
		wantProblems  string // the kinds of the expected problems, separated by spaces
		wantLoggedOut bool   // the session under test is revoked in the end
	}{
		// Applications that work.
		{args: "@/me?t=canary|--url=POST @/lagging {}|--url=@/page|--url=@/status?403", wantLoggedOut: true},
		{args: "@/lagging", wantLoggedOut: true},
		{args: "@/always?400|--url=@/always?404|--url=@/always?422|--url=@/always?500", wantLoggedOut: true},
		{args: "@/me|--everywhere", wantLoggedOut: true},
		{args: "@/cookie/me|--header=Cookie: at={token}", wantLoggedOut: true},
		{args: "@/me|--refresh-url=@/refresh r={refresh}" + logout + "/logout r={refresh}", wantLoggedOut: true},
		{
			args:          "@/cookie/me|--cookie=at,rt|--refresh-url=@/cookie/refresh" + logout + "/cookie/logout",
			wantLoggedOut: true,
		},

		// Problems that show before or during the logout.
		{args: "@/me|--url=@/public", wantProblems: "unprotected"},
		{args: "@/always?200", wantProblems: "unprotected"},
		{args: "@/limited", wantProblems: "unproven"},
		{args: "@/bad-header", wantProblems: "not_accepted"},
		{args: "@/me|--refresh-url=@/bad-header r={refresh}", wantProblems: "not_accepted"},
		{args: "@/in-path/{token}|--url=@/in-path/phone.canary.signature", wantProblems: "not_accepted not_accepted"},
		{
			args:         "@/me|--refresh-url=@/in-path/canary+0/opaque/canary%2B0%2Fopaque/{refresh}",
			wantProblems: "not_accepted",
		},
		{args: "@/cookie/me|--url=@/me|--cookie=at", wantProblems: "not_accepted"},
		{args: "@/hanging|--url=@/me", wantProblems: "not_accepted"},
		{args: "@/me|--refresh-url=@/refresh wrong={refresh}", wantProblems: "not_accepted"},
		// The route hides the next refresh token, so the doctor reuses the old one, which revokes the session.
		{args: "@/me|--refresh-url=@/refresh-hidden r={refresh}", wantProblems: "not_accepted", wantLoggedOut: true},
		{args: "@/me|--logout-url=@/logout", wantProblems: "logout_failed"},
		{args: "@/me|--logout-url=@/idle", wantProblems: "not_revoked survives"},
		{args: "@/me|--logout-url=@/idle|--refresh-url=@/refresh r={refresh}", wantProblems: "not_revoked"},

		// Problems that show after the logout.
		{args: "@/unchecked|--url=@/me", wantProblems: "still_accepted", wantLoggedOut: true},
		{args: "@/me|--url=@/balanced", wantProblems: "still_accepted", wantLoggedOut: true},
		{
			args: "@/me|--refresh-url=@/refresh-unchecked r={refresh}", wantProblems: "refresh_accepted",
			wantLoggedOut: true,
		},
		{
			args:         "@/me|--everywhere" + logout + "/logout r={refresh}",
			wantProblems: "survives other_device_accepted", wantLoggedOut: true,
		},
		{args: "@/outage", wantProblems: "other_device_refused", wantLoggedOut: true},
		{args: "@/status?400", wantProblems: "unproven", wantLoggedOut: true},
		{args: "@/status?404", wantProblems: "unproven", wantLoggedOut: true},
		{args: "@/status?429", wantProblems: "unproven", wantLoggedOut: true},
		{args: "@/status?503", wantProblems: "unproven", wantLoggedOut: true},
		{args: "@/moved", wantProblems: "unproven", wantLoggedOut: true},
		{args: "@/bad-redirect", wantProblems: "unproven", wantLoggedOut: true},
		{args: "@/garbled", wantProblems: "unproven", wantLoggedOut: true},
	} {
		all.Go(func() {
			t.Run(c.args, func(t *testing.T) {
				s := newFakeApp()
				r, err := s.runDoctor(t, "--url="+c.args)
				if err != nil || kinds(r.Problems) != c.wantProblems || s.loggedOut != c.wantLoggedOut {
					t.Errorf("doctor: problems %v, logged out %v, error %v; want %q, %v",
						r.Problems, s.loggedOut, err, c.wantProblems, c.wantLoggedOut)
				}
			})
		})
	}
}

// The flags for the application's own routes.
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

// After logging out the laptop, the doctor asks the node about each token. It reports one that the node should have
// revoked and has not ("survives"), or has revoked by mistake ("revokes_too_much").
func TestNodeIsAskedAboutEveryToken(t *testing.T) {
	t.Parallel()
	refresh, phone := newFakeApp().refreshToken(), newFakeApp().phone
	for _, c := range []struct {
		args                   string // further flags, each preceded by |
		missed, wronglyRevoked string // the token that the node fails to revoke, or revokes by mistake
		problems, notes        string // the expected kinds
	}{
		{missed: refresh, problems: "survives"},
		{args: withLogout, missed: refresh, problems: "survives"},
		{args: "|--everywhere", missed: refresh, problems: "survives"},
		// The application's refresh route refuses the token that the node has missed, so this is only a note.
		{args: withLogout + withRenewal, missed: refresh, notes: "still_active"},
		{args: "|--everywhere", missed: phone, problems: "survives"},
		{wronglyRevoked: phone, problems: "revokes_too_much"},
	} {
		s := newFakeApp()
		s.missed, s.wronglyRevoked, s.sessionClaim = c.missed, c.wronglyRevoked, "sid"
		r, err := s.runDoctor(t, "--url=@/me"+c.args)
		if err != nil || kinds(r.Problems) != c.problems || kinds(r.Notes) != c.notes {
			t.Errorf("doctor: problems %v, notes %v, error %v; want %+v", r.Problems, r.Notes, err, c)
		}
	}
}

// The report's NotShown lists what the given flags and tokens have left untested. For example, it has "logout_route"
// without --logout-url, and "renewal" without --refresh-url. [appTest.addNotShown] defines these kinds.
func TestReportListsWhatWasNotTested(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		args                       string // the doctor's flags, separated by |, with @ for the application's URL
		opaque                     bool   // the node cannot verify the refresh token
		wantProblems, wantNotShown string // the expected kinds in Problems and in NotShown
	}{
		{wantNotShown: "application"},
		{args: "--url=@/me", wantNotShown: "logout_route renewal second_instance everywhere"},
		{args: "--url=@/me|--everywhere" + withRenewal, wantNotShown: "logout_route second_instance outage"},
		{args: "--url=@/me" + withLogout + withRenewal, wantNotShown: "second_instance everywhere"},
		{args: "--url=@/visitors" + withLogout + withRenewal, wantNotShown: "spellings second_instance everywhere"},
		{args: "--url=@/strict" + withLogout + withRenewal, wantNotShown: "second_instance everywhere"},
		{
			args:         "--url=@/limited-later",
			wantNotShown: "rate_limit spellings logout_route renewal second_instance everywhere",
		},
		{
			args: "--url=@/public" + withLogout + withRenewal, wantProblems: "unprotected",
			wantNotShown: "application second_instance everywhere",
		},

		// A refresh token that the node cannot verify is tested only if both the logout and refresh routes are given.
		{opaque: true, wantNotShown: "application refresh_token"},
		{args: "--url=@/me", opaque: true, wantNotShown: "logout_route refresh_token second_instance everywhere"},
		{
			args: "--url=@/me|--refresh-url=@/refresh-unchecked r={refresh}", opaque: true,
			wantNotShown: "logout_route refresh_token second_instance everywhere",
		},
		{args: "--url=@/me" + withLogout, opaque: true, wantNotShown: "refresh_token second_instance everywhere"},
		{args: "--url=@/me" + withLogout + withRenewal, opaque: true, wantNotShown: "second_instance everywhere"},
		{
			args: "--url=@/me|--refresh-url=@/refresh-unchecked r={refresh}" + withLogout, opaque: true,
			wantProblems: "refresh_accepted", wantNotShown: "second_instance everywhere",
		},
	} {
		s := newFakeApp()
		s.opaque = c.opaque
		r, err := s.runDoctor(t, c.args)
		if err != nil || kinds(r.Problems) != c.wantProblems || kinds(r.NotShown) != c.wantNotShown {
			t.Errorf("doctor: problems %v, not shown %v, error %v; want %+v", r.Problems, r.NotShown, err, c)
		}
	}

	// A signature without - and _ is the same in both base64 alphabets, so that spelling stays untested.
	s := newFakeApp()
	s.laptop = "laptop.canary.signature"
	r, err := s.runDoctor(t, "--url=@/me"+withLogout+withRenewal)
	if want := "second_instance everywhere spellings"; err != nil || kinds(r.NotShown) != want {
		t.Errorf("doctor with a signature without - and _: not shown %v, error %v; want %s", r.NotShown, err, want)
	}
}

// A spelling is another encoding of a token, such as one with base64 padding. If a route accepts the revoked token in
// one such spelling, the doctor names exactly that one.
func TestDoctorNamesAcceptedSpelling(t *testing.T) {
	t.Parallel()

	// These return sloppy parsers of Authorization. One repairs the token, the other accepts another prefix.
	replace := func(pairs ...string) func(string) string {
		return func(header string) string {
			token, ok := strings.CutPrefix(header, "Bearer ")
			return ifElse(ok, strings.NewReplacer(pairs...).Replace(token), "")
		}
	}
	after := func(prefix string) func(string) string {
		// The "^" is removed only together with prefix, so a header without that prefix yields no valid token.
		return func(header string) string { return strings.TrimPrefix("^"+header, "^"+prefix) }
	}

	// Each parser undoes one spelling of the fake's token, which is laptop.canary.a-signature_of_a_test0A.
	for want, lenient := range map[string]func(string) string{
		"a space after the first dot":           replace(". canary", ".canary"),
		"a space after the second dot":          replace("canary. ", "canary."),
		"base64 padding":                        replace("0A=", "0A"),
		"the other base64 alphabet":             replace("+", "-", "/", "_"),
		"an unused bit of the signature set":    replace("0B", "0A"),
		"a dot at the end":                      replace("0A.", "0A"),
		"a character outside base64 at the end": replace("!", ""),
		"the scheme inside the token":           replace("Bearer ", ""),
		"the scheme in lower case":              after("bearer "),
		"two spaces after the scheme":           after("Bearer  "),
		"no scheme":                             after(""),
	} {
		s := newFakeApp()
		s.lenient = lenient
		r, err := s.runDoctor(t, "--url=@/me|--url=@/lenient")
		want = "/lenient accepts the revoked token with " + want + " (status 200)"
		if err != nil || kinds(r.Problems) != "spelling_accepted" || !strings.HasSuffix(r.Problems[0].Message, want) {
			t.Errorf("doctor: problems %v, error %v; want spelling_accepted: %s", r.Problems, err, want)
		}
	}
}

// The base64 spellings differ from the token but decode to the same signature, whatever its length and last byte.
func TestSpellingsKeepSignature(t *testing.T) {
	t.Parallel()
	// These are the signature sizes of HS256, ES256 and RS256.
	for _, size := range []int{32, 64, 256} {
		for last := range 256 {
			// Bytes of 0xfb encode to "-" and "_", the two characters in which the base64 alphabets differ.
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
					t.Fatalf("spellings(%s): %q is %s, which decodes to %x, %v; want a different text for %x",
						raw, s.name, s.token, got, err, want)
				}
			}
		}
	}
}

// A renewed access token that survives the logout is a problem if tokens have a session id, and otherwise a note.
func TestDoctorReportsSurvivingRenewedToken(t *testing.T) {
	t.Parallel()
	// The table maps the session claim to the beginning of the printed problems and notes.
	for claim, want := range map[string]string{
		"":    "[] [{no_session", // no problem, and the note no_session
		"sid": "[{survives",      // the problem survives
	} {
		s := newFakeApp()
		// The refresh route hands out s.renewed, which /me accepts even after the logout.
		s.renewed, s.sessionClaim = "eyJ.canary.signature", claim
		r, err := s.runDoctor(t, "--url=@/me|--refresh-url=@/refresh r={refresh}")
		if got := fmt.Sprint(r.Problems, r.Notes); err != nil || !strings.HasPrefix(got, want) {
			t.Errorf("doctor with session claim %q: problems and notes %s, %v; want the prefix %s",
				claim, got, err, want)
		}
	}
}

// Before it tests the application, the doctor has the node diagnose the tokens. Most problems found there stop it, but
// needs_refresh_token does not: that problem stays in the report, and the logout is still sent.
func TestHarmlessProblemDoesNotStopLogout(t *testing.T) {
	t.Parallel()
	s := newFakeApp()
	r, err := s.runDoctor(t, "--url=@/me", problem{Kind: "needs_refresh_token"})
	if err != nil || len(r.Problems) != 1 || !s.loggedOut {
		t.Errorf("doctor: problems %v, logged out %v, error %v; want one problem and a logout", r.Problems, s.loggedOut,
			err)
	}
}

// The doctor sends the application no request if its flags are invalid, if the node's dry run of a logout has already
// found a problem, or if a token is about to expire.
func TestDoctorSendsNoRequestIfPreconditionFails(t *testing.T) {
	t.Parallel()
	s := newFakeApp()

	// In each of these, --url is missing, or a URL or header is malformed.
	for _, args := range []string{
		"--logout-url=@/logout", "--everywhere", "--url=", "--url=canary", "--url=http:///me", "--url=@/%zcanary",
		"--url=@/me|--refresh-url=/canary", "--url=@/me|--header=canary",
	} {
		if _, err := s.runDoctor(t, args); !errors.As(err, new(*cmdutil.UsageError)) {
			t.Errorf("doctor %s = %v, want a usage error", args, err)
		}
	}

	// The dry run has found a problem of an arbitrary kind.
	if r, err := s.runDoctor(t, "--url=@/me", problem{Kind: "of the dry run"}); err != nil || len(r.Problems) != 1 {
		t.Errorf("doctor after a problem of the dry run = %v, %v; want only that problem", r.Problems, err)
	}

	// The token expires within maxClockSkew, so a later refusal would not prove that the logout works.
	s.expires = time.Now().Add(20 * time.Second)
	if r, err := s.runDoctor(t, "--url=@/me"); err != nil || len(r.Problems) != 1 || r.Problems[0].Kind != "unproven" {
		t.Errorf("doctor with a token that is about to expire = %v, %v; want unproven", r.Problems, err)
	}

	if s.connections != 0 {
		t.Errorf("the application got %d connections, want 0", s.connections)
	}
}

// The doctor never sends tokens through a proxy. The test inspects the transport instead of sending a request, because
// Go bypasses proxies for loopback addresses anyway.
func TestRequestsUseNoProxy(t *testing.T) {
	if directTransport.Proxy != nil {
		t.Error("directTransport.Proxy is set, want nil")
	}
}

// Beside a node without a key, the doctor finds a logout route that takes a forged token.
func TestDoctorFindsUnverifiedLogout(t *testing.T) {
	t.Parallel()
	for route, want := range map[string]bool{"/logout-verifying": false, "/logout-trusting": true} {
		s := newFakeApp()
		s.keyless = true
		r, err := s.runDoctor(t, "--url=@/me|--logout-url=@"+route)
		if err != nil || r.hasProblem("unprotected") != want || !want && len(r.Problems) > 0 {
			t.Errorf("doctor with %s: problems %v, error %v; want unprotected: %t", route, r.Problems, err, want)
		}
	}
}

// The longest revocation of a token must last as long as the token, also if a renewal has issued it.
func TestRevocationMustOutlastItsTokens(t *testing.T) {
	t.Parallel()
	hour, day := time.Now().Add(time.Hour), time.Now().Add(24*time.Hour)
	for _, c := range []struct {
		name           string
		given, renewed time.Time
		revokedUntil   []time.Time
		problems       string
	}{
		{"as long", day, day, []time.Time{day}, ""},
		{"a TTL that is rounded down", day, day, []time.Time{day.Add(-time.Second)}, ""},
		{"a short and a long one", day, day, []time.Time{hour, day, hour}, ""},
		{"two minutes short", day, day, []time.Time{day.Add(-2 * time.Minute)}, "outlived"},
		{"short of the given token", day, hour, []time.Time{hour}, "outlived"},
		{"short of the renewed token", hour, day, []time.Time{hour}, "outlived"},
	} {
		s := newFakeApp()
		s.expires, s.renewedEnds, s.revokedUntil = c.given, c.renewed, c.revokedUntil
		r, err := s.runDoctor(t, "--url=@/me"+withLogout+withRenewal)
		if err != nil || kinds(r.Problems) != c.problems {
			t.Errorf("%s: doctor: problems %v, error %v; want %q", c.name, r.Problems, err, c.problems)
		}
	}
}

func TestNestedRefreshTokenIsFound(t *testing.T) {
	t.Parallel()
	a := appTest{cookieNames: []string{"", ""}, currentTokens: sessionTokens{refresh: "old"}}
	for _, body := range []string{
		`{"access":{"token":"the-longer-access-token"},"refresh":{"expires":1,"token":"the-next-token"}}`,
		`{"data":{"refreshToken":"the-next-token","token":"the-longer-access-token"}}`,
	} {
		if got := a.extractRefreshToken(response{content: body}); got != "the-next-token" {
			t.Errorf("extractRefreshToken(%s) = %q, want the-next-token", body, got)
		}
	}
}
