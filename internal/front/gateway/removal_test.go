package gateway

import (
	"context"
	"fmt"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/shared/view"
)

// browser keeps the cookies of app.shop.test, and reaches the gateway as through Caddy.
type browser struct {
	*fixture
	jar    *cookiejar.Jar
	isCurl bool // like curl 7.88, it heeds a removal only at the end of a response
}

func pageURL(path string) *url.URL {
	return &url.URL{Scheme: "https", Host: "app.shop.test", Path: path}
}

// newBrowser returns a browser that has received these Set-Cookie values.
func newBrowser(f *fixture, cookies ...string) browser {
	jar, _ := cookiejar.New(nil)
	jar.SetCookies(pageURL("/"), (&http.Response{Header: http.Header{"Set-Cookie": cookies}}).Cookies())
	return browser{fixture: f, jar: jar}
}

// get sends a request with this Sec-Fetch-Mode, and returns its status.
func (b browser) get(mode, path, fetchMode string) int {
	return b.receive(path, b.send(mode, path, fetchMode))
}

func (b browser) send(mode, path, fetchMode string) *http.Response {
	var pairs []string
	for _, c := range b.jar.Cookies(pageURL(path)) {
		pairs = append(pairs, c.String())
	}
	return b.ask(mode, "Cookie", strings.Join(pairs, "; "), "Sec-Fetch-Mode", fetchMode, "Accept", "*/*",
		"X-Forwarded-Method", "GET", "X-Forwarded-Host", "app.shop.test:8443", "X-Forwarded-Uri", path+"?a=b")
}

func (b browser) receive(path string, res *http.Response) int {
	cookies := res.Cookies()
	for i, c := range cookies {
		if !b.isCurl || c.MaxAge >= 0 || i == len(cookies)-1 {
			b.jar.SetCookies(pageURL(path), cookies[i:i+1])
		}
	}
	return res.StatusCode
}

// refusals loads a page until it passes, and returns how often it was refused, at most 20.
func (b browser) refusals(path string) (n int) {
	for n < 20 && b.get(CheckPath, path, "navigate") != http.StatusOK {
		n++
	}
	return n
}

// has reports whether the browser still has a cookie with this value.
func (b browser) has(value string) bool {
	return slices.ContainsFunc(b.jar.Cookies(pageURL("/a")), func(c *http.Cookie) bool { return c.Value == value })
}

// mintAt is mint for a token that is issued later by this much.
func (f *fixture) mintAt(later time.Duration, sub string, claims map[string]any) string {
	f.Helper()
	raw, err := f.issuer.Mint(devissuer.Params{Sub: sub, TTL: time.Hour, Claims: claims}, now.Add(later))
	if err != nil {
		f.Fatal(err)
	}
	return raw
}

// A rejected cookie is deleted whatever its Domain and Path are, and the search ends as soon as it is gone.
func TestRejectedCookieLocksNobodyOut(t *testing.T) {
	f := start(t, Settings{Cookie: "session"})
	const wide = "; Path=/; Domain=shop.test"
	revoked, refresh := f.mint("revoked"), f.mint("revoked", "typ", "refresh")
	good, foreign, expired := f.mint("ann"), foreignToken(), f.mintAt(-2*time.Hour, "ann", nil)

	for name, c := range map[string]struct {
		cookies    []string
		path, kept string
		refusals   int
	}{
		"a Domain":            {[]string{"r=" + refresh + wide}, "/", "", 2},
		"a named cookie":      {[]string{"session=" + revoked + wide}, "/a/b/c", "", 2},
		"an expired token":    {[]string{"session=" + expired + wide}, "/", "", 2},
		"copies of both":      {[]string{"a=" + revoked + wide, "r=" + refresh + wide}, "/a/b", "", 2},
		"a named one of both": {[]string{"session=" + revoked + wide, "r=" + refresh + wide}, "/", "", 2},
		"one token twice":     {[]string{"a=" + revoked + wide, "a=" + revoked, "b=" + revoked}, "/", "", 3},
		"a Path":              {[]string{"a=" + revoked + "; Path=/app"}, "/app/orders", "", 2},
		"a long Path":         {[]string{"a=" + revoked + wide + "; Path=/app/v1/"}, "/app/v1/orders", "", 4},
		"chunks":              {[]string{"s.0=" + revoked[:99] + wide, "s.1=" + revoked[99:] + wide}, "/", "", 2},
		"three cookies": {
			[]string{"a=" + revoked + wide, "b=" + revoked + wide, "c=" + revoked + wide}, "/a/b", "", 2,
		},
		"a sibling's opaque cookie": {[]string{"a=opaque" + wide, "a=" + revoked}, "/", "opaque", 1},
		"a sibling's token":         {[]string{"a=" + foreign + wide, "a=" + revoked}, "/", foreign, 1},
		"a sibling's, and a Path":   {[]string{"a=x" + wide, "a=" + revoked + "; Path=/app"}, "/app/1", "x", 2},
		"a good one with a Domain":  {[]string{"session=" + revoked, "session=" + good + wide}, "/", good, 1},
		"the same, expired":         {[]string{"session=" + expired, "session=" + good + wide}, "/", good, 1},
		"a good one with a Path":    {[]string{"session=" + revoked, "session=" + good + "; Path=/a"}, "/a", good, 1},
		"a good one without both":   {[]string{"session=" + revoked + wide, "session=" + good}, "/", "", 2},
		"a Domain beside a Path":    {[]string{"a=" + revoked + wide, "a=x; Path=/a; Domain=shop.test"}, "/a", "x", 3},
		"a sibling's other key": {
			[]string{"session=" + forge(good) + wide, "session=" + revoked}, "/", forge(good), 20,
		},
	} {
		b := newBrowser(f, c.cookies...)
		if got := b.refusals(c.path); got != c.refusals {
			t.Errorf("%s: the page is refused %d times, want %d", name, got, c.refusals)
		}
		if c.kept != "" && !b.has(c.kept) {
			t.Errorf("%s: the good cookie is deleted, want it kept", name)
		}
	}

	for attributes, want := range map[string]int{"; Path=/": 1, wide: 2} {
		b := newBrowser(f, "r="+refresh+attributes)
		b.isCurl = true
		if got := b.refusals("/"); got != want {
			t.Errorf("curl with %q is refused %d times, want %d", attributes, got, want)
		}
	}

	// Over plain HTTP, fetch sends no Sec-Fetch-Mode.
	for _, mode := range []string{"cors", ""} {
		b := newBrowser(f, "session="+expired+wide)
		for range 3 {
			if got := b.get(CheckPath, "/api", mode); got != http.StatusUnauthorized || !b.has(expired) {
				t.Errorf("fetch(expired, mode %q) = %d, kept: %t; want 401 and kept", mode, got, b.has(expired))
			}
		}
	}

	// A client refreshes after "expired", but gives up after "revoked".
	if got := f.summary(f.ask(CheckPath, "Cookie", "session="+expired+"; copy="+revoked)); got != "401 expired" {
		t.Errorf("check(expired cookie and a leftover) = %s, want 401 expired", got)
	}
}

// The refusal of a request with the old cookie may arrive after the response to a password change.
func TestLateRefusalSparesNewCookieWithDomain(t *testing.T) {
	f := start(t, Settings{Cookie: "session"})
	good := f.mint("ann")
	b := newBrowser(f, "session="+f.mint("revoked")+"; Domain=shop.test")
	late := b.send(CheckPath, "/api", "cors")
	b.jar.SetCookies(pageURL("/"), []*http.Cookie{{Name: "session", Value: good, Domain: "shop.test"}})
	if got := b.receive("/api", late); got != http.StatusUnauthorized || !b.has(good) {
		t.Errorf("the late response is %d, new cookie kept: %t; want 401 and kept", got, b.has(good))
	}
}

// nginx and the 0.10 files of other proxies pass on only one Set-Cookie, and nginx may join several into a wrong one.
func TestOnlyKnownProxiesGetSeveralRemovals(t *testing.T) {
	f := start(t, Settings{})
	const gone = "a=; Max-Age=0; Path=/"
	counter := regexp.MustCompile(`revokd-\w{8}=1; Max-Age=3600; Path=/; HttpOnly`)
	const host, uri, method = "X-Forwarded-Host", "X-Forwarded-Uri", "X-Forwarded-Method"
	for name, c := range map[string]struct {
		headers      []string
		want, second string
	}{
		"nginx of 0.10":     {[]string{"X-Original-Uri", "/"}, gone, ""},
		"behind a balancer": {[]string{"X-Original-Uri", "/", host, "shop.test", method, "GET"}, gone, ""},
		"HAProxy of 0.10":   {[]string{uri, "/"}, gone, ""},
		"nginx":             {[]string{"X-Original-Uri", "/", "X-Revokd-Host", "shop.test"}, gone, "counter"},
		"Caddy behind a balancer": {
			[]string{uri, "/", host, "shop.test", method, "GET", "X-Original-Host", "shop.test"},
			gone + "|counter|" + gone, "",
		},
		"HAProxy with HTTP/2": {
			[]string{uri, "https://127.0.0.1/a?b", host, "127.0.0.1", method, "GET"}, gone + "|counter|" + gone, "",
		},
		"injected attributes": {[]string{uri, "/; Secure", host, "a.b; Secure", method, "GET"}, gone, ""},
	} {
		h := f.ask(CheckPath, append(c.headers, "Cookie", "a="+f.mint("revoked"))...).Header
		got, second := strings.Join(h["Set-Cookie"], "|"), h.Get("X-Revokd-Cookie-2")
		got, second = counter.ReplaceAllString(got, "counter"), counter.ReplaceAllString(second, "counter")
		if got != c.want || second != c.second {
			t.Errorf("%s: Set-Cookie = %q and %q, want %q and %q", name, got, second, c.want, c.second)
		}
	}
}

// nginx takes a response with over 4 KiB of headers for an outage, and then passes the request on an open route.
func TestRemovalsFitNginxBuffer(t *testing.T) {
	f := start(t, Settings{})
	cookies, revoked := "", f.mint("revoked")
	for i := range 20 {
		cookies += fmt.Sprintf("__Secure-%0119d=%s; ", i, revoked)
	}
	for _, size := range []int{1, 58, 98, 5000} {
		counter := ""
		for range 10 {
			res := f.ask(OpenPath, "Cookie", cookies+counter, "X-Revokd-Host", "a."+strings.Repeat("b", size),
				"X-Original-Uri", "/"+strings.Repeat("c", size))
			counter, _, _ = strings.Cut(res.Header.Get("X-Revokd-Cookie-2"), ";")
			var head strings.Builder
			_ = res.Header.Write(&head)
			if res.StatusCode != 401 || head.Len() > 3500 || res.Header["X-Revokd-Cookie-9"] != nil {
				t.Errorf("open(host and path of %d bytes) = %s with %d bytes, want 401 with at most 3500 and 8 cookies",
					size, res.Status, head.Len())
			}
		}
	}
}

// After a change of permissions only the access token is revoked. The page must get to exchange its refresh token.
func TestRevokedAccessCookieDoesNotEndSession(t *testing.T) {
	f := start(t, Settings{Cookie: "session", UserHeader: "X-User"})
	revoked, refresh := f.mint("ann", "verdict", "revoked", "typ", "Bearer"), f.mint("ann", "typ", "refresh")
	both := url.QueryEscape(`["` + revoked + `","` + refresh + `"]`)
	for _, name := range []string{"session", "copy"} {
		b := newBrowser(f, name+"="+both+"; Domain=shop.test")
		api, renewal := b.get(CheckPath, "/api", "cors"), b.get(RenewPath, "/refresh", "cors")
		if api != http.StatusUnauthorized || renewal != http.StatusOK || !b.has(both) {
			t.Errorf("%s: fetch = %d, refresh = %d, kept: %t; want 401, 200 and kept", name, api, renewal, b.has(both))
		}
		if got := b.refusals("/"); got != 2 {
			t.Errorf("%s: the page is refused %d times, want 2", name, got)
		}
	}

	for _, c := range []struct{ path, other, want string }{
		{RenewPath, refresh, "200 none"},
		{CheckPath, refresh, "401 revoked"},
		{RenewPath, f.mint("bob", "typ", "refresh"), "401 revoked"},
		{RenewPath, forge(refresh), "401 revoked"},
		{RenewPath, "opaque", "401 revoked"},
		{RenewPath, f.mintAt(time.Second, "ann", nil), "401 revoked"},
		{RenewPath, f.mint("ann", "typ", "refresh", "tenant_id", "own"), "401 revoked"},
		{RenewPath, f.mint("ann", "typ", "refresh", "azp", "other"), "401 revoked"},
	} {
		res := f.ask(c.path, "Cookie", "session="+revoked+"; r="+c.other)
		deleted, user := res.Header.Get("Set-Cookie") != "", res.Header.Get("X-User")
		if got := f.summary(res); got != c.want || user != "" || deleted != (c.want != "200 none") {
			t.Errorf("%s with %.10s = %s, user %q, deleted: %t; want %s", c.path, c.other, got, user, deleted, c.want)
		}
	}
}

// A token without a type may be the refresh token that the application reads from its named cookie.
func TestUntypedTokenInNamedCookieIsNeverRenewed(t *testing.T) {
	f := start(t, Settings{Cookie: "access,refresh"})
	for name, other := range map[string]string{"access": f.mint("ann"), "refresh": f.mint("ann", "typ", "refresh")} {
		cookies := "access=" + other + "; refresh=" + f.mint("ann", "verdict", "revoked")
		if got := f.summary(f.ask(RenewPath, "Cookie", cookies)); got != "401 revoked" {
			t.Errorf("renew beside an active %s token = %s, want 401 revoked", name, got)
		}
	}
}

// A revoked refresh token passes beside a newer one. On the refresh route, the access token that a thief has stolen
// with it is no excuse.
func TestLeftoverRefreshToken(t *testing.T) {
	f := start(t, Settings{})
	old := "old=" + f.mintAt(-time.Minute, "ann", map[string]any{"verdict": "revoked", "typ": "refresh", "sid": "1"})
	for name, c := range map[string]struct{ token, check, renew string }{
		"a newer refresh token": {f.mint("ann", "typ", "refresh"), "200", "200"},
		"an older one":          {f.mintAt(-2*time.Minute, "ann", map[string]any{"typ": "refresh"}), "401", "401"},
		"another user's":        {f.mint("bob", "typ", "refresh"), "401", "401"},
		"another tenant's":      {f.mint("ann", "typ", "refresh", "tid", "own"), "401", "401"},
		"another client's":      {f.mint("ann", "typ", "refresh", "client_id", "other"), "401", "401"},
		"a new login":           {f.mint("ann", "sid", "2"), "200", "200"},
		"its own access token":  {f.mint("ann", "sid", "1"), "200", "401"},
	} {
		for path, want := range map[string]string{CheckPath: c.check, RenewPath: c.renew} {
			for _, header := range []string{"Authorization", "X-Token"} {
				if got := f.summary(f.ask(path, "Cookie", old, header, c.token)); !strings.HasPrefix(got, want) {
					t.Errorf("%s in %s: %s = %s, want %s", name, header, path, got, want)
				}
			}
		}
	}
}

// While the verdict on the new token is unknown, a leftover must not cause a 401, after which clients discard both.
func TestLeftoverEndsNoSessionInOutage(t *testing.T) {
	f := start(t, Settings{})
	old, current := f.mintAt(-time.Minute, "ann", map[string]any{"verdict": "revoked"}), f.mint("ann")
	f.stale = true
	for _, c := range []struct{ path, header, value, want string }{
		{CheckPath, "Cookie", "a=" + current, "503 unknown stale"},
		{OpenPath, "Cookie", "a=" + current, "200 none"},
		{OpenPath, "Authorization", current, "200 unchecked"},
		{OpenPath, "Authorization", f.mint("ann", "tenant_id", "own"), "401 revoked"},
		{OpenPath, "X-Token", f.mint("ann", "tenant_id", "own"), "401 revoked"},
		{OpenPath, "Authorization", f.mint("bob"), "401 revoked"},
		{CheckPath, "Cookie", "a=" + f.mint("bob"), "401 revoked"},
	} {
		if got := f.summary(f.ask(c.path, "Cookie", "a="+old, c.header, c.value)); got != c.want {
			t.Errorf("%s with a token in %s = %s, want %s", c.path, c.header, got, c.want)
		}
	}
}

// Analytics keep the landing page in a cookie, and write it again if it is deleted. A token that an application could
// read is rejected, also if it is disguised as such a link.
func TestUsedLinkInCookieIsIgnored(t *testing.T) {
	f := start(t, Settings{Cookie: "session"})
	used, escape := f.mint("revoked"), url.QueryEscape
	link := "https://shop.test/reset?token=" + used
	for cookie, want := range map[string]int{
		"mp=" + escape(`{"$initial_referrer":"`+link+`"}`):                           200,
		"sbjs=" + escape("fd=2026|||ep=http://shop.test:8080/verify/"+used+"|||rf="): 200,
		"ph=" + escape("https://shop.test/#/in?mail=a%40b.test&t="+used+"&next=/"):   200,
		"ph=" + escape("https://shop.test/"+used):                                    200,
		"session=" + escape(link):                                                    401,
		"a=" + escape("iss=https://id.test/&access_token="+used):                     401,
		"a=" + escape("server=https://api.test/v1&token="+used):                      401,
		"a=" + link:                                401,
		"a=" + escape(link) + "; b=" + used:        401,
		"a=" + escape(link) + ",b=" + used:         401,
		"a=" + escape(`["`+link+`","`+used+`"]`):   401,
		"a=" + escape("http://"+used):              401,
		"a=" + escape("https://shop.test/ "+used):  401,
		"a=" + escape("https://shop.test/:"+used):  401,
		"a=" + escape("https://shop.test/1_"+used): 401,
	} {
		if got := f.ask(CheckPath, "Cookie", cookie).StatusCode; got != want {
			t.Errorf("check(%s) = %d, want %d", strings.ReplaceAll(cookie, used, "TOKEN"), got, want)
		}
	}
}

// slowReplica waits for a lease, or for a node while it catches up, as long as a check may.
type slowReplica struct{ *fixture }

func (r slowReplica) Standing(_ context.Context, limit time.Duration) view.Standing {
	time.Sleep(limit)
	return r.standing
}

func (r slowReplica) CheckAtNode(
	ctx context.Context, limit time.Duration, c *revocation.Claims, fresh service.Freshness, after []string,
) (revocation.Verdict, bool) {
	time.Sleep(limit)
	return r.CheckAfter(ctx, c, fresh, after), true
}

// The wait for nodes that pause does not count against the time limit of the search.
func TestWaitForNodesIsNoSearchTime(t *testing.T) {
	f := start(t, Settings{})
	f.checker, f.searchTime = service.NewChecker(slowReplica{f}, f.verifier, hclog.NewNullLogger()), maxSearchTime
	for _, f.standing = range []view.Standing{view.Current, view.CatchingUp} {
		for _, first := range []string{f.mint("ann"), foreignToken()} {
			synctest.Test(t, func(t *testing.T) {
				cookies := "a=" + first + "; b=" + f.mint("bob") + "; c=" + strings.Repeat("x", 100)
				if got := f.summary(f.ask(CheckPath, "Cookie", cookies)); got != "200 none" {
					t.Errorf("check(good cookies) with standing %v = %s, want 200 none", f.standing, got)
				}
			})
		}
	}
}
