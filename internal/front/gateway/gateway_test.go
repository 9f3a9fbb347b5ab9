package gateway

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/shared/view"
	"github.com/revokd/revokd/internal/testkit/leaktest"
	"github.com/revokd/revokd/internal/token"
	envoyv1 "github.com/revokd/revokd/proto/revokd/envoy/v1"
)

func TestMain(m *testing.M) { os.Exit(leaktest.Run(m)) }

var now = time.Date(2026, 12, 1, 12, 0, 0, 0, time.UTC)

// issuer is shared by all tests, because generating its RSA key takes longer than most of them.
var issuer = sync.OnceValues(devissuer.New)

// fixture is a gateway with a fake replica, which picks the verdict of a token by its sub; see verdicts.
type fixture struct {
	testing.TB
	*Gateway
	service.Replica
	server         *server.Server
	policy         revocation.Policy
	verifier       *token.Verifier
	issuer         *devissuer.Issuer
	wall, filtered time.Time // the system clock, and the replica's clock that ignores sudden jumps
	stale          bool      // no token is active
	standing       view.Standing
	leaseWait      atomic.Int64 // how long the checks would have waited without a lease
	log            bytes.Buffer
}

func start(t testing.TB, s Settings) *fixture {
	t.Helper()
	f := &fixture{TB: t, wall: now, filtered: now}
	var err error
	if f.issuer, err = issuer(); err != nil {
		t.Fatal(err)
	}
	noKeys := token.Issuer{Name: "https://away.example", JWKSURL: "https://away.example/keys"}
	v, err := token.NewVerifier(token.Config{Issuers: []token.Issuer{f.issuer.TokenIssuer(), noKeys}, Remember: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	f.verifier, f.policy = v, v.Policy()
	log := hclog.New(&hclog.LoggerOptions{Output: &f.log})
	f.Gateway = New(s, service.NewChecker(f, v, log))
	f.searchTime = time.Hour // a busy machine must not change an answer
	f.server, err = server.New(server.Config{Guard: access.NewGuard(access.Config{}), Logger: log})
	if err != nil {
		t.Fatal(err)
	}
	index := server.Route{Path: "/", Open: server.Anybody, Handler: http.NotFound}
	if err := errors.Join(f.server.Mount(f.Gateway), f.server.Add(index)); err != nil {
		t.Fatal(err)
	}
	return f
}

// verdicts maps a sub, or the claim "verdict" if a token has it, to its verdict. All other tokens are active.
var verdicts = map[string]revocation.Verdict{
	"revoked": {Status: revocation.Revoked}, "old": {Cause: revocation.CauseExpired},
	"stale": {Cause: revocation.CauseStale}, "long": {Cause: revocation.CauseLifetime},
}

// CheckAfter returns the verdict for the token's sub. If the Revokd-After values are exactly "a" and "b", it pretends
// that the replica lacks the writes that they name.
func (f *fixture) CheckAfter(
	_ context.Context, c *revocation.Claims, _ service.Freshness, after []string,
) revocation.Verdict {
	if slices.Equal(after, []string{"a", "b"}) {
		return revocation.Verdict{Cause: revocation.CauseAfter}
	}
	sub, _ := c.Lookup("sub").AsString()
	if named, ok := c.Lookup("verdict").AsString(); ok {
		sub = named
	}
	v, ok := verdicts[sub]
	issued, _ := c.IssuedAt()
	expires, _ := c.ExpiresAt()
	shortLived := expires-issued < time.Minute.Milliseconds() // neither too old nor too long-lived
	switch {
	case ok && (!shortLived || sub != "old" && sub != "long"):
		return v
	case f.stale:
		return revocation.Verdict{Cause: revocation.CauseStale}
	}
	return revocation.Verdict{Status: revocation.Active}
}

// Clears never gives a verdict, which disables the shortcut for cached tokens. Every check thus reaches CheckAfter.
func (*fixture) Clears(revocation.Summary, service.Freshness) (v revocation.Verdict) { return v }

func (*fixture) Summarize(_ *revocation.Claims, s revocation.Summary) revocation.Summary { return s }

func (f *fixture) Standing(_ context.Context, limit time.Duration) view.Standing {
	f.leaseWait.Add(int64(limit))
	return f.standing
}

func (f *fixture) Wall() (int64, bool)        { return f.wall.UnixMilli(), f.wall.Equal(f.filtered) }
func (f *fixture) Now() int64                 { return f.filtered.UnixMilli() }
func (f *fixture) Policy() *revocation.Policy { return &f.policy }

// mint signs a token for sub that is valid for an hour. claims alternates names and values.
func (f *fixture) mint(sub string, claims ...any) string {
	f.Helper()
	p := devissuer.Params{Sub: sub, TTL: time.Hour, Claims: map[string]any{}}
	for i := 0; i < len(claims); i += 2 {
		p.Claims[claims[i].(string)] = claims[i+1]
	}
	raw, err := f.issuer.Mint(p, now)
	if err != nil {
		f.Fatal(err)
	}
	return raw
}

// ask sends a request, and returns nil if the gateway did not handle it. headers alternates names and values.
func (f *fixture) ask(path string, headers ...string) *http.Response {
	f.Helper()
	r := httptest.NewRequest(http.MethodGet, path, nil)
	r.RemoteAddr = "127.0.0.1:1"
	for i := 0; i < len(headers); i += 2 {
		r.Header.Add(headers[i], headers[i+1])
	}
	w := httptest.NewRecorder()
	f.server.ServeHTTP(w, r)
	if w.Header().Get("X-Revokd-Status") == "" && w.Code != http.StatusMisdirectedRequest {
		return nil // the gateway has not answered
	}
	return w.Result()
}

// zeroSignedToken returns a token whose signature is all zeros.
func zeroSignedToken(header, payload string) string {
	e := base64.RawURLEncoding
	return e.EncodeToString([]byte(header)) + "." + e.EncodeToString([]byte(payload)) + "." + e.EncodeToString(make([]byte, 64))
}

// readCookie finds a cookie under each spelling of its name that some application accepts, and under no other. PHP, for
// example, reads ".", " " and "[" in a name as "_".
func TestReadCookieAcceptsLenientSpellings(t *testing.T) {
	for pair, want := range map[string]bool{
		"access_token=x": true, "access.token=x": true, "access token=x": true, "access[token=x": true, "%61ccess_token=x": true, "Access_Token=x": true,
		"a=b, access_token\t=x": true, "\u00a0access_token\u00a0=x": true, "access_token[]=x": true,
		"access-token=x": false, "my_access_token=x": false, "access_token2=x": false, "access_token": false, "access_toke": false, "=access": false, "": false,
		"\x01ccess_token=x": false,
	} {
		if c, ok := readCookie(pair, "access_token"); ok != want || ok && c.value != "x" {
			t.Errorf("readCookie(%q) = %q, %t, want found: %t, with the value x", pair, c.value, ok, want)
		}
	}
}

// /gateway/check and /gateway/require answer by the token's verdict, however it is written in Authorization or in the
// cookie. They differ only for a request without a JWT.
func TestCheckAndRequireAnswerByTokenVerdict(t *testing.T) {
	f := start(t, Settings{Cookie: "session"})
	good, revoked := f.mint("ann"), f.mint("revoked")
	event := map[string]any{"http://schemas.openid.net/event/backchannel-logout": map[string]any{}}
	cookie := func(value string) []string { return []string{"Cookie", value} }
	auth := func(values ...string) (headers []string) {
		for _, v := range values {
			headers = append(headers, "Authorization", v)
		}
		return headers
	}

	for _, c := range []struct {
		name    string
		headers []string
		want    string // the answer of check, followed by that of require if it differs
	}{
		{"nothing", nil, "200 none, 401 required"},
		{"active", auth("Bearer " + good), "200 active"},
		{"revoked", auth("Bearer " + revoked), "401 revoked"},
		{"another scheme", auth("JWT " + revoked), "401 revoked"},
		{"lower-case scheme", auth("bearer " + revoked), "401 revoked"},
		{"no scheme", auth(revoked), "401 revoked"},
		{"two blanks", auth("Bearer  " + revoked), "401 revoked"},
		{"a tab", auth("Bearer\t" + revoked), "401 revoked"},
		{"in quotes", auth(`Token token="` + revoked + `"`), "401 revoked"},
		{"behind seven letters", auth("AAAAAAA" + revoked), "401 revoked"},
		{"behind a lookalike", auth("eyJeyJeyJ" + revoked), "401 revoked"},
		{"in a long text", auth("Digest " + strings.Repeat("a=b, ", 100) + revoked), "401 revoked"},
		{"active in quotes", auth(`Token token="` + good + `"`), "200 active"},
		{"two headers", auth("Bearer "+good, "Bearer "+good), "401 invalid"},
		{"two in one header", auth("Bearer " + good + ", Bearer " + revoked), "401 invalid"},
		{"a good one before a revoked one", auth(good + " " + revoked), "401 invalid"},
		{"basic", auth("Basic YW5uOnNlY3JldA=="), "200 none, 401 required"},
		{"opaque", auth("Bearer 12|abcdefgh"), "200 none, 401 required"},
		{"opaque in three parts", auth("Bearer abc.def.ghi"), "200 none, 401 required"},
		{"header without alg", auth("Bearer " + zeroSignedToken(`{"user":1}`, "x")), "200 none, 401 required"},
		{
			"encrypted", auth("Bearer " + zeroSignedToken(`{"alg":"dir","enc":"A256GCM"}`, "x") + ".a.b"),
			"200 none, 401 required",
		},
		{"many lookalikes", auth("Bearer " + strings.Repeat("eyJ", 20_000)), "401 invalid"},
		{"not signed", auth("Bearer " + zeroSignedToken(`{"alg":"none"}`, `{"sub":"ann"}`)), "401 invalid"},
		{"padded", auth("Bearer " + zeroSignedToken(`{"alg":"HS256"}`, `{"sub":"ann"}`) + "=="), "401 invalid"},
		{"a wrong signature", auth("Bearer " + good[:len(good)-8] + "AAAAAAAA"), "401 invalid"},
		{"half a token", auth("Bearer " + good[:strings.LastIndexByte(good, '.')]), "401 invalid"},
		{
			"another issuer", auth("Bearer " + zeroSignedToken(`{"alg":"ES256"}`, `{"iss":"https://other.example"}`)),
			"401 invalid",
		},
		{
			"issuer's keys unavailable",
			auth("Bearer " + zeroSignedToken(`{"alg":"ES256"}`, `{"iss":"https://away.example"}`)),
			"503 unknown keys",
		},
		{"a logout token", auth("Bearer " + f.mint("ann", "events", event)), "401 invalid"},
		{"older than the configured lifetime", auth("Bearer " + f.mint("old")), "401 expired"},
		{"stale", auth("Bearer " + f.mint("stale")), "503 unknown stale"},
		{"lives too long", auth("Bearer " + f.mint("long")), "503 unknown lifetime"},
		{"in the cookie", cookie("a=b; session=" + revoked + "; c=d"), "401 revoked"},
		{"active in the cookie", cookie("session=" + good), "200 active"},
		{"in the cookie, with a scheme", cookie(`session="Bearer ` + revoked + `"`), "401 revoked"},
		{"in the cookie, escaped", cookie("session=Bearer%20" + revoked), "401 revoked"},
		{"cookie with an escaped letter", cookie("session=%65" + revoked[1:]), "401 revoked"},
		{"cookie with an escaped letter in quotes", cookie(`session="\145` + revoked[1:] + `"`), "401 revoked"},
		{"cookie with an escaped letter in JSON", cookie(`session=j:"\u0065` + revoked[1:] + `"`), "401 revoked"},
		{"cookie with an escaped dot", cookie("session=" + strings.Replace(revoked, ".", "%2e", 1)), "401 revoked"},
		{"in the cookie, after a blank", cookie("session =" + revoked), "401 revoked"},
		{"in the cookie, in capital letters", cookie("SESSION=" + revoked), "401 revoked"},
		{"in the cookie after a comma", cookie("a=b, session=" + revoked), "401 revoked"},
		{"in the cookie after a blank value", cookie("a=b session=" + revoked), "401 revoked"},
		{"active in the cookie, escaped", cookie("session=%22" + good + "%22; 100%"), "200 active"},
		{"longer cookie name", cookie("mysession=" + good + "; session2=" + good), "200 none, 401 required"},
		{"in another cookie", cookie("other=" + revoked), "401 revoked"},
		{"in the second cookie of that name", cookie("session=" + good + "; session=" + revoked), "401 revoked"},
		{"in the cookie beside a good one", append(auth("Bearer "+good), "Cookie", "session="+revoked), "401 revoked"},
		{"in the cookie beside a password", append(auth("Basic YTpi"), "Cookie", "session="+revoked), "401 revoked"},
	} {
		t.Run(c.name, func(t *testing.T) {
			check, require := f.summary(f.ask(CheckPath, c.headers...)), f.summary(f.ask(RequirePath, c.headers...))
			got := check
			if require != check {
				got += ", " + require
			}
			if got != c.want {
				t.Errorf("check, require = %s, want %s", got, c.want)
			}
		})
	}

	// The case "lives too long" has logged which setting to change. No case has logged a JWT, which begins with "eyJ".
	if log := f.log.String(); !strings.Contains(log, "max_token_lifetime") || strings.Contains(log, "eyJ") {
		t.Errorf("log = %s, want a mention of max_token_lifetime, and no token", log)
	}
}

// summary returns the status, X-Revokd-Status and X-Revokd-Cause of a response. It fails the test if the other headers
// do not fit the status.
func (f *fixture) summary(res *http.Response) string {
	f.Helper()
	h := res.Header
	challenge, retry := h.Get("WWW-Authenticate"), h.Get("Retry-After")
	if (challenge != "") != (res.StatusCode == 401) || (retry != "") != (res.StatusCode == 503) ||
		h.Get("Cache-Control") != "no-store" {
		f.Errorf("status %d has the headers %v, want no-store, a challenge exactly with 401, Retry-After with 503",
			res.StatusCode, h)
	}
	return strings.TrimSpace(fmt.Sprint(res.StatusCode, " ", h.Get("X-Revokd-Status"), " ", h.Get("X-Revokd-Cause")))
}

// Envoy appends the client's path to the gateway's, and Caddy the client's query. Neither changes the route. A proxy
// that asks / or a health probe by mistake gets 421, because it would take their 200 as permission for every request.
func TestRoutingIgnoresClientPathAndQuery(t *testing.T) {
	f := start(t, Settings{})
	good := "Bearer " + f.mint("ann")

	for path, want := range map[string]int{
		"/gateway/check": 200, "/gateway/require": 200, "/gateway/check?x=/gateway/require": 200,
		"/gateway/check/orders/1": 200, "/gateway/check//a/../b": 200, "/gateway/check/%2e%2e/%2e%2e/healthz": 200,
		"/": 421, "/healthz": 421, "/readyz": 421, "/?a": 421,
		// 0 means that the gateway does not handle the path.
		"/gateway/checkout": 0, "/gateway": 0, "/gateway/": 0, "//gateway/check": 0, "/metrics": 0,
	} {
		got := 0
		if res := f.ask(path, "Authorization", good); res != nil {
			got = res.StatusCode
		}
		if got != want {
			t.Errorf("GET %s = %d, want %d", path, got, want)
		}
	}

	// Without a JWT, a proxy is recognized by the header with its client's URL.
	for _, c := range []struct {
		headers     []string
		intercepted bool
	}{
		{headers: nil, intercepted: false},
		{headers: []string{"Authorization", "Bearer rvk_abc"}, intercepted: false},
		{headers: []string{"X-Forwarded-Uri", "/orders"}, intercepted: true},
		{headers: []string{"X-Original-URI", "/orders"}, intercepted: true},
	} {
		if res := f.ask("/", c.headers...); (res != nil) != c.intercepted {
			t.Errorf("GET / with %v = %v, want intercepted: %t", c.headers, res, c.intercepted)
		}
	}
}

// The user header has the user of an active token, percent-encoded where necessary. Otherwise it is empty.
func TestUserHeaderNamesActiveUser(t *testing.T) {
	f := start(t, Settings{UserHeader: "x-user"})
	for sub, want := range map[string]string{
		"ann": "ann", "a b": "a b", "a+b@c": "a+b@c", "a\nb": "a%0Ab", "änn": "%C3%A4nn", " ann ": "%20ann%20", "%20ann": "%2520ann",
	} {
		if got := f.ask(CheckPath, "Authorization", "Bearer "+f.mint(sub)).Header.Get("X-User"); got != want {
			t.Errorf("X-User for the user %q = %q, want %q", sub, got, want)
		}
	}

	if got := f.ask(CheckPath).Header["X-User"]; len(got) != 1 || got[0] != "" {
		t.Errorf("X-User without a token = %q, want one empty value", got)
	}
	if got := f.ask(CheckPath, "Authorization", "Bearer "+f.mint("revoked")).Header.Get("X-User"); got != "" {
		t.Errorf("X-User for a revoked token = %q, want none", got)
	}
}

// With --gateway-other-issuers, a bearer token of an unconfigured issuer counts as no token.
func TestTokenOfOtherIssuerPassesIfAllowed(t *testing.T) {
	f := start(t, Settings{OtherIssuers: true})
	if got := f.summary(f.ask(CheckPath, "Authorization", "Bearer "+foreignToken())); got != "200 none" {
		t.Errorf("check(token of another issuer) = %s, want 200 none", got)
	}
}

// With --gateway-verified, the gateway relies on the proxy to verify signatures. A proxy on loopback then gets verdicts
// even for a token with a wrong signature. A remote one without a client certificate gets 503.
func TestSignatureCheckIsSkippedOnlyForTrustedProxy(t *testing.T) {
	f := start(t, Settings{Verified: true})
	for sub, want := range map[string]string{"ann": "200 active", "revoked": "401 revoked"} {
		raw := zeroSignedToken(`{"alg":"ES256"}`, `{"iss":"https://other.example","sub":"`+sub+`"}`)
		if got := f.summary(f.ask(CheckPath, "Authorization", "Bearer "+raw)); got != want {
			t.Errorf("check(%s) from loopback = %s, want %s", sub, got, want)
		}

		r := httptest.NewRequest(http.MethodGet, CheckPath, nil)
		r.RemoteAddr = "192.0.2.1:1"
		r.Header.Set("Authorization", "Bearer "+raw)
		w := httptest.NewRecorder()
		f.server.ServeHTTP(w, r)
		if got := f.summary(w.Result()); got != "503 unknown stranger" {
			t.Errorf("check(%s) from a remote address = %s, want 503 unknown stranger", sub, got)
		}
	}
}

// Even if the proxy vouches for it, a token is not active once its revocation may have been evicted. The proxy's own
// leeway is respected.
func TestVerifiedTokenExpires(t *testing.T) {
	f := start(t, Settings{Verified: true})
	bearer := "Bearer " + f.mint("ann")
	for late, want := range map[time.Duration]string{time.Minute: "200 active", 10 * time.Minute: "401 expired"} {
		f.wall, f.filtered = now.Add(time.Hour+late), now.Add(time.Hour+late)
		if got := f.summary(f.ask(CheckPath, "Authorization", bearer)); got != want {
			t.Errorf("check %s after exp = %s, want %s", late, got, want)
		}
	}
}

// Validate refuses malformed names and origins, and settings that conflict.
func TestValidateRefusesBadSettings(t *testing.T) {
	for _, s := range []Settings{
		{Query: "1"},
		{Origins: "*"},
		{Origins: "null"},
		{Origins: "https://a.example/"},
		{Origins: "https://*.example"},
		{Origins: "https://a.example,https://B.example"},
		{Origins: "https://a.example:443"},
		{Cookie: "a b"},
		{UserHeader: "X-User:"},
		{UserHeader: "X-User", Verified: true},
	} {
		if err := s.Validate(); err == nil {
			t.Errorf("Validate(%+v) = nil, want an error", s)
		}
	}
}

// A replica has two clocks: the system's (wall), and one that ignores sudden jumps (filtered). If a token has expired
// by only one of them, the answer is unknown. The token here is valid for an hour.
func TestExpiryIsUnknownIfClocksDisagree(t *testing.T) {
	f := start(t, Settings{})
	good := "Bearer " + f.mint("ann")
	for _, c := range []struct {
		wall, filtered time.Duration
		want           string
	}{
		{wall: 0, filtered: time.Minute, want: "200 active"},
		{wall: 2 * time.Hour, filtered: 2 * time.Hour, want: "401 expired"},
		{wall: 2 * time.Hour, filtered: 0, want: "503 unknown clock"},
		{wall: 0, filtered: 2 * time.Hour, want: "503 unknown clock"},
		{wall: 2 * time.Hour, filtered: 3 * time.Hour, want: "401 expired"},
	} {
		f.wall, f.filtered = now.Add(c.wall), now.Add(c.filtered)
		if got := f.summary(f.ask(CheckPath, "Authorization", good)); got != c.want {
			t.Errorf("check at wall time +%s and filtered time +%s = %s, want %s", c.wall, c.filtered, got, c.want)
		}
	}
}

func BenchmarkServe(b *testing.B) {
	f := start(b, Settings{})
	r := httptest.NewRequest(http.MethodGet, CheckPath, nil)
	r.Header.Set("Authorization", "Bearer "+f.mint("ann"))
	w := httptest.NewRecorder()
	b.ReportAllocs()
	for b.Loop() {
		f.server.ServeHTTP(w, r)
	}
}

// For each verdict, the response to Envoy has the right gRPC code and HTTP status, and the same headers as one to other
// proxies. A real Envoy is tested in examples/gateway/envoy.
func TestEnvoyAnswerHasStatusAndHeaders(t *testing.T) {
	f := start(t, Settings{UserHeader: "X-User"})
	const grpcUnavailable, grpcUnauthenticated = 14, 16
	for a, want := range map[service.Status]struct {
		code, status int32  // of gRPC and of HTTP; 0 if the request passes
		header       string // the header to set, or with "-" to remove
	}{
		service.Active:  {header: "X-User"},
		service.NoToken: {header: "-X-User"},
		service.Revoked: {code: grpcUnauthenticated, status: 401, header: "www-authenticate"},
		service.Invalid: {code: grpcUnauthenticated, status: 401, header: "www-authenticate"},
		service.Unknown: {code: grpcUnavailable, status: 503, header: "retry-after"},
	} {
		d := decision{answer: a, user: map[service.Status]string{service.Active: "ann"}[a], cause: "stale"}
		m := f.envoyAnswer(d)

		// The table leaves out the headers of CORS and the cause.
		got, toEnvoy := "", http.Header{}
		for _, h := range append(m.GetOkResponse().GetHeaders(), m.GetDeniedResponse().GetHeaders()...) {
			toEnvoy.Add(h.GetHeader().GetKey(), h.GetHeader().GetValue())
			if name := h.GetHeader().GetKey(); !strings.HasPrefix(name, "access-control-") && name != "x-revokd-cause" {
				got += name
			}
		}
		for _, name := range m.GetOkResponse().GetHeadersToRemove() {
			got += "-" + name
			toEnvoy.Add(name, "")
		}

		if m.GetStatus().GetCode() != want.code || m.GetDeniedResponse().GetStatus().GetCode() != want.status ||
			got != want.header {
			t.Errorf("envoyAnswer(%s) = %v, want %+v", responses[a].statusHeader[0], m, want)
		}

		// Two headers are meant for an HTTP proxy itself.
		toOthers := http.Header{}
		f.setHeaders(d, func(name string, value []string) { toOthers[name] = value })
		toOthers.Del("Cache-Control")
		toOthers.Del("X-Revokd-Status")
		if !maps.EqualFunc(toEnvoy, toOthers, slices.Equal) {
			t.Errorf("envoyAnswer(%s) has the headers %v, want %v", responses[a].statusHeader[0], toEnvoy, toOthers)
		}
	}
}

// All Revokd-After headers reach the check, over HTTP and from Envoy. The fake replica answers unknown only if it gets
// both "a" and "b".
func TestAfterHeadersReachTheCheck(t *testing.T) {
	f := start(t, Settings{})
	bearer := "Bearer " + f.mint("ann")
	overHTTP := f.ask(CheckPath, "Authorization", bearer, "Revokd-After", "a", "revokd-after", "b")
	if overHTTP.StatusCode != http.StatusServiceUnavailable || overHTTP.Header.Get("X-Revokd-Cause") != "after" {
		t.Errorf("check = %s %v, want 503 with the cause after", overHTTP.Status, overHTTP.Header)
	}

	asked := &envoyv1.CheckRequest{Attributes: &envoyv1.Attributes{Request: &envoyv1.Request{Http: &envoyv1.HttpRequest{
		HeaderMap: &envoyv1.HeaderMap{Headers: []*envoyv1.Header{{Key: "authorization", Value: bearer}, {Key: "revokd-after", Value: "a"}, {Key: "revokd-after", RawValue: []byte("b")}}},
	}}}}
	res, err := f.checkEnvoy(context.WithValue(t.Context(), untrustedKey{}, false), asked)
	if err != nil || res.GetDeniedResponse().GetStatus().GetCode() != http.StatusServiceUnavailable {
		t.Errorf("checkEnvoy = %v, %v, want a denial with 503", res, err)
	}
}

// A replica that may lack a write accepts no token. A route that fails open lets it pass, as unchecked.
func TestReplicaWithoutEvidenceAcceptsNoToken(t *testing.T) {
	f := start(t, Settings{})
	f.standing = view.Behind
	bearer := "Bearer " + f.mint("alice")
	if res := f.ask(CheckPath, "Authorization", bearer); res.StatusCode != http.StatusServiceUnavailable {
		t.Errorf("%s = %d, want 503", CheckPath, res.StatusCode)
	}
	res := f.ask(OpenPath, "Authorization", bearer)
	if verdict := res.Header.Get("X-Revokd-Status"); res.StatusCode != http.StatusOK || verdict != "unchecked" {
		t.Errorf("%s = %d with the verdict %q, want 200 and unchecked", OpenPath, res.StatusCode, verdict)
	}
}

// The tokens of one request share the wait for a quorum, and its outcome.
func TestTokensShareWaitForQuorum(t *testing.T) {
	f := start(t, Settings{Cookie: "session"})
	res := f.ask(CheckPath, "Authorization", "Bearer "+f.mint("alice"), "Cookie", "session="+f.mint("bob"))
	if wait := time.Duration(f.leaseWait.Load()); res.StatusCode != http.StatusOK || wait >= time.Second {
		t.Errorf("%s = %d, and may wait for %s; want 200 within a second", CheckPath, res.StatusCode, wait)
	}
}

// Without a lease, a check ends before a proxy gives up on it, and far sooner on a route that fails open. That
// route still asks, or a gateway whose lease is withheld would pass revoked tokens beside healthy nodes.
func TestWaitForLeaseIsShorterThanProxyTimeout(t *testing.T) {
	f := start(t, Settings{})
	bearer := "Bearer " + f.mint("alice")
	f.ask(OpenPath, "Authorization", bearer)
	if wait := time.Duration(f.leaseWait.Load()); wait != 100*time.Millisecond {
		t.Errorf("%s may wait for %s, want 100ms", OpenPath, wait)
	}
	f.ask(CheckPath, "Authorization", bearer)
	if wait := time.Duration(f.leaseWait.Load()); wait <= 0 || wait >= time.Second {
		t.Errorf("%s may wait for %s, want less than a second", CheckPath, wait)
	}
}
