package doctorcmd

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/revokd/revokd/internal/cli/cmdutil"
)

// maxResponseBytes limits the header and the body of a response.
const maxResponseBytes = 256 << 10

// bearer precedes a token in Authorization.
const bearer = "Bearer "

// directTransport uses no proxy, and as a bare transport follows no redirect. Each request has a new connection, so
// that a load balancer picks an instance again.
var directTransport = &http.Transport{DisableKeepAlives: true, MaxResponseHeaderBytes: maxResponseBytes}

var (
	routeSyntax  = regexp.MustCompile(`(?s)^(?:([A-Z]+) +)?(https?://\S+)\s*(.*)$`)
	headerSyntax = regexp.MustCompile(`^[\w-]+:[^\x00-\x1f]*$`)
	// tokenFieldPattern captures the name and value of a JSON field or cookie that could hold a token: a string of at
	// least 12 characters, all of which occur in tokens.
	tokenFieldPattern = regexp.MustCompile(`([\w.-]+)(?:"\s*:\s*"(?:Bearer )?|="?)([\w.~+/=%|-]{12,})[";]`)
	// nestedToken matches the name of a JSON object, as its group, up to the name of its member "token".
	nestedToken = regexp.MustCompile(`([\w.-]+)"\s*:\s*\{[^{}]*?"token"`)
)

// A route is a request to the application. Its URL and body may have placeholders for tokens.
type route struct {
	name              string // how the report shows the route, which omits the password, query and body
	method, url, body string
	forgedResponse    response        // how the route answered a forged token
	transport         *http.Transport // nil means directTransport
	limited           bool            // its rate limit has outlasted --timeout, so it gets no more requests
}

// The values of response.result: whether the application has accepted the token.
const accepted, refused, unclear = "accepted", "refused", "unclear"

// A response is the outcome of one request to the application. Its location and content are never printed, because an
// application may echo tokens in them.
type response struct {
	result   string // accepted, refused or unclear
	status   int
	failure  string // why the request failed, if it got no HTTP response
	location string // the Location header, without its query
	content  string // the cookies and the body of a renewal
	at       time.Time
	retry    time.Duration // how long to wait after a 429
}

// rateLimited reports whether the application has not looked at the token, because it has had too many requests.
func (a response) rateLimited() bool { return a.status == http.StatusTooManyRequests }

func (a response) String() string { return cmp.Or(a.failure, fmt.Sprint("status ", a.status)) }

// parseRoutes parses the route flags and validates --header. Its errors never quote a flag's value, which may hold a
// token.
func (a *appTest) parseRoutes() (err error) {
	parse := func(flag, method, text string) *route {
		if m := routeSyntax.FindStringSubmatch(text); m != nil {
			if u, err := url.Parse(m[2]); err == nil && u.Hostname() != "" {
				method = cmp.Or(m[1], method)
				name := a.report.redact(method + " " + u.Host + u.Path)
				return &route{name: name, method: method, url: m[2], body: m[3]}
			}
		}
		if text != "" || flag == "url" {
			err = cmdutil.Usagef(`--%s: want "[METHOD] URL [BODY]", with http:// or https://`, flag)
		}
		return nil
	}

	for _, text := range a.urlFlags {
		a.protectedRoutes = append(a.protectedRoutes, parse("url", http.MethodGet, text))
	}
	if a.secondFlag != "" {
		a.secondRoute = parse("second-url", http.MethodGet, a.secondFlag)
		a.protectedRoutes = append(a.protectedRoutes, a.secondRoute)
	}
	a.logoutRoute = parse("logout-url", http.MethodPost, a.logoutFlag)
	a.refreshRoute = parse("refresh-url", http.MethodPost, a.refreshFlag)
	a.cookieNames = append(a.cookieNames, "", "") // pad the list, because --cookie may give fewer than two names

	switch {
	case slices.ContainsFunc(a.headers, func(h string) bool { return !headerSyntax.MatchString(h) }):
		return cmdutil.Usagef(`--header: want "Name: value"`)
	case a.initialTokens.refresh == "" &&
		strings.Contains(fmt.Sprint(a.logoutFlag, a.refreshFlag, a.headers), "{refresh}"):
		return cmdutil.Usagef("missing argument: --refresh-token, for {refresh}")
	}
	return err
}

// newRequest builds the HTTP request for route u with the tokens of l. They go into placeholders or cookies if the
// flags ask for that, and otherwise into the Authorization header.
func (a *appTest) newRequest(ctx context.Context, u *route, l sessionTokens) (*http.Request, error) {
	// By default the refresh route gets only the refresh token. If it got the revoked access token too, it might refuse
	// the request for that reason, and hide that it never checks the refresh token.
	credential := l.access
	placeholder := "{token}"
	cookie := a.cookieNames[0]
	if u == a.refreshRoute && l.refresh != "" {
		credential = l.refresh
		placeholder = "{refresh}"
		cookie = cmp.Or(a.cookieNames[1], cookie)
	} else if u != a.logoutRoute {
		// Withhold the refresh token from ordinary routes, where some applications would silently renew the session.
		l.refresh = ""
	}

	plain := strings.NewReplacer("{token}", l.access, "{refresh}", l.refresh)
	escaped := strings.NewReplacer("{token}", url.QueryEscape(l.access), "{refresh}", url.QueryEscape(l.refresh))
	body, contentType := escaped.Replace(u.body), "application/x-www-form-urlencoded"
	if strings.IndexAny(u.body, "{[") == 0 {
		body, contentType = plain.Replace(u.body), "application/json"
	}
	req, err := http.NewRequestWithContext(ctx, u.method, escaped.Replace(u.url), strings.NewReader(body))
	if err != nil {
		return nil, err
	}

	if body != "" {
		req.Header.Set("Content-Type", contentType)
	}
	for _, header := range a.headers {
		name, value, _ := strings.Cut(plain.Replace(header), ":")
		req.Header.Set(name, strings.TrimSpace(value))
	}
	req.Host = req.Header.Get("Host")

	// Send the credential in a cookie or in Authorization, unless a placeholder has already placed it.
	switch {
	case strings.Contains(fmt.Sprint(u.url, u.body, a.headers), placeholder):
	case cookie != "":
		req.AddCookie(&http.Cookie{Name: cookie, Value: credential})
	default:
		req.Header.Set("Authorization", *cmp.Or(l.scheme, new(bearer))+credential)
	}
	if u == a.logoutRoute && a.cookieNames[1] != "" {
		req.AddCookie(&http.Cookie{Name: a.cookieNames[1], Value: l.refresh})
	}
	return req, nil
}

// call is like [appTest.send], but waits for the end of a rate limit if that comes within --timeout.
func (a *appTest) call(ctx context.Context, u *route, l sessionTokens) response {
	for deadline := time.Now().Add(a.env.Timeout); !u.limited; {
		got := a.send(ctx, u, l)
		if !got.rateLimited() {
			return got
		}
		if got.retry < time.Until(deadline) {
			pause(ctx, got.retry)
			continue
		}

		u.limited = true
		a.report.NotShown = append(a.report.NotShown, problem{
			"rate_limit", "what " + u.name + " answers to further requests, because it has reached a rate limit",
			adviceRateLimit,
		})
	}
	return response{result: unclear, status: http.StatusTooManyRequests, at: time.Now()}
}

// pause waits for d, or until ctx is canceled.
func pause(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

// send sends one request to u with the tokens of l, and classifies the response as accepted, refused or unclear.
func (a *appTest) send(ctx context.Context, u *route, l sessionTokens) response {
	ctx, cancel := context.WithTimeout(ctx, a.env.Timeout)
	defer cancel()

	var res *http.Response
	req, err := a.newRequest(ctx, u, l)
	if err == nil {
		res, err = cmp.Or(u.transport, directTransport).RoundTrip(req)
	}
	if err != nil {
		failure := fmt.Sprintf("no answer (%v)", printableCause(ctx, err))
		return response{result: unclear, failure: a.report.redact(failure), at: time.Now()}
	}
	defer res.Body.Close()

	got := response{result: unclear, status: res.StatusCode, at: time.Now()}
	got.location, _, _ = strings.Cut(res.Header.Get("Location"), "?")
	// Read the body, because closing the connection early could cancel the application's handler.
	if u == a.refreshRoute || u == a.logoutRoute {
		// A read error is ignored. If it cuts off the new refresh token, the next renewal fails and is reported.
		body, _ := io.ReadAll(io.LimitReader(res.Body, maxResponseBytes))
		got.content = strings.Join(append(res.Header["Set-Cookie"], strings.ReplaceAll(string(body), `\/`, "/")), ";")
	}

	switch s := got.status; {
	case s/100 == 2:
		got.result = accepted
	case got.rateLimited():
		seconds, _ := strconv.ParseUint(res.Header.Get("Retry-After"), 10, 32) // without a number, try each second
		got.retry = time.Duration(max(seconds, 1)) * time.Second
	case s == u.forgedResponse.status && got.location == u.forgedResponse.location,
		// 401 and 403 are refusals even if the forged token got another status. Flask-JWT-Extended, for example, gives
		// a forged token 422 and a revoked one 401.
		s == http.StatusUnauthorized, s == http.StatusForbidden:
		got.result = refused
	}
	return got
}

// keepConnection opens the connection for the next call of u, whose handshakes would otherwise give a lagging instance
// the time to catch up. Its request also puts the token into that instance's caches. If it fails, the next call dials.
func (a *appTest) keepConnection(ctx context.Context, u *route) (release func()) {
	ctx, cancel := context.WithTimeout(ctx, a.env.Timeout)
	defer cancel()

	u.transport = &http.Transport{MaxResponseHeaderBytes: maxResponseBytes}
	if req, err := a.newRequest(ctx, u, a.currentTokens); err == nil {
		if res, err := u.transport.RoundTrip(req); err == nil {
			_, _ = io.CopyN(io.Discard, res.Body, maxResponseBytes)
			_ = res.Body.Close()
		}
	}
	return u.transport.CloseIdleConnections
}

// printableCause returns a cause of err that is safe to print. Most errors of net/http quote the URL or the response,
// which may contain a token.
func printableCause(ctx context.Context, err error) error {
	if cause, ok := errors.AsType[*net.OpError](err); ok {
		return cause
	}
	if cause, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return cause
	}
	return cmp.Or(ctx.Err(), errors.New("malformed response"))
}

// extractRefreshToken returns the refresh token to use after a renewal. Of several candidates it takes the longest,
// because a shorter one is probably a CSRF token.
func (a *appTest) extractRefreshToken(got response) (next string) {
	flattened := nestedToken.ReplaceAllString(got.content, `$1"`) // it lacks the members before "token"
	for _, m := range tokenFieldPattern.FindAllStringSubmatch(got.content+";"+flattened, -1) {
		named := m[1] == a.cookieNames[1] || strings.Contains(strings.ToLower(m[1]), "refresh")
		if named && a.currentTokens.refresh != "" && len(m[2]) > len(next) {
			next = m[2]
		}
	}
	return cmp.Or(next, a.currentTokens.refresh)
}

// extractAccessToken extracts the new access token from the refresh route's response: the first JWT that is not the
// refresh token. If there is none, it returns the current access token.
func (a *appTest) extractAccessToken(got response) string {
	for _, m := range tokenFieldPattern.FindAllStringSubmatch(got.content, -1) {
		if strings.HasPrefix(m[2], "ey") && m[2] != a.currentTokens.refresh {
			return m[2]
		}
	}
	return a.currentTokens.access
}

// corruptSignature changes one character of a token's signature, but not the last, which has bits that decoders ignore.
func corruptSignature(raw string) string {
	i := len(raw) - 5
	switch {
	case i < 0:
		return raw + raw
	case raw[i] == '0':
		return raw[:i] + "1" + raw[i+1:]
	}
	return raw[:i] + "0" + raw[i+1:]
}
