package gateway

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/devissuer"
)

// forge returns a token with the header and payload of raw, and another signature.
func forge(raw string) string { return raw[:len(raw)-8] + "AAAAAAAA" }

// Without any setting, a revoked token is rejected in each cookie and header, and its cookie is deleted. An active one
// authenticates nobody there.
func TestRevokedTokenIsRejectedInAnyCookieOrHeader(t *testing.T) {
	f := start(t, Settings{UserHeader: "X-User"})
	plain := func(raw string) string { return raw }
	object := func(raw string) string { return `{"user":{"id":1},"token":"` + raw + `"}` }
	noise := strings.Repeat("x="+foreignToken()+"; y="+forge(f.mint("ann"))+"; ", 10) +
		"z=" + strings.Repeat("eyJ", 100) + "; zip=" + zlibBase64(strings.Repeat(" ", 2*maxInflated)) + "; "

	for name, c := range map[string]struct {
		header, before string
		encode         func(raw string) string
		deleted        string
	}{
		"a cookie":     {"Cookie", "theme=dark; access_token=", plain, "access_token"},
		"a header":     {"X-Access-Token", "", plain, ""},
		"a scheme":     {"X-Authorization", "Bearer ", plain, ""},
		"behind noise": {"Cookie", noise + "jwt=", plain, "jwt"},
		"an odd name":  {"Cookie", "a\"b=", plain, ""},
		"a long name":  {"Cookie", strings.Repeat("n", 200) + "=", plain, ""},
		"escaped":      {"Cookie", "jwt=%65", func(raw string) string { return raw[1:] }, "jwt"},
		"JSON":         {"Cookie", "s=", func(raw string) string { return url.QueryEscape(object(raw)) }, "s"},
		"base64":       {"Cookie", noise + "s=", func(raw string) string { return stdBase64(object(raw)) }, "s"},
		"zlib":         {"Cookie", "s=.", func(raw string) string { return zlibBase64(object(raw)) + ".aU5cXA" }, "s"},
		"chunks":       {"Cookie", "s.0=", func(raw string) string { return raw[:99] + "; s.1=" + raw[99:] }, "s.0"},
	} {
		for sub, want := range map[string]string{
			"ann": "200 none", "revoked": "401 revoked", "stale": "503 unknown stale", "old": "200 none",
			"long": "200 none",
		} {
			headers := []string{c.header, c.before + c.encode(f.mint(sub))}
			res := f.ask(CheckPath, headers...)
			got, envoy := f.summary(res), f.askEnvoy("check", headers...)
			if got != want || !strings.HasPrefix(want, envoy) {
				t.Errorf("%s: check(%s) = %s, and %s for Envoy; want %s", name, sub, got, envoy, want)
			}

			wantDeleted := ""
			if res.StatusCode == http.StatusUnauthorized {
				wantDeleted = c.deleted
			}
			deleted, _, _ := strings.Cut(res.Header.Get("Set-Cookie"), "=")
			if user := res.Header.Get("X-User"); deleted != wantDeleted || user != "" {
				t.Errorf("%s: check(%s) deletes the cookie %q and names the user %q, want %q and nobody",
					name, sub, deleted, user, wantDeleted)
			}
		}
	}

	for _, c := range []struct{ path, header, sub, want string }{
		{RequirePath, "X-Access-Token", "ann", "401 required"},
		{OpenPath, "X-Access-Token", "stale", "200 none"},
		{OpenPath, "X-Access-Token", "revoked", "401 revoked"},
		{CheckPath, "Referer", "revoked", "200 none"},
		{CheckPath, "HX-Current-URL", "revoked", "200 none"},
		{CheckPath, "Turbo-Referrer", "revoked", "200 none"},
		{CheckPath, "Ping-From", "revoked", "200 none"},
		{CheckPath, "Next-Url", "revoked", "200 none"},
		{CheckPath, "Next-Router-State-Tree", "revoked", "200 none"},
	} {
		if got := f.summary(f.ask(c.path, c.header, f.mint(c.sub))); got != c.want {
			t.Errorf("%s with %s in %s = %s, want %s", c.path, c.sub, c.header, got, c.want)
		}
	}
}

// What other sites leave in a browser rejects no request.
func TestUnverifiedCookiesLockNobodyOut(t *testing.T) {
	f := start(t, Settings{})
	revoked := f.mint("revoked")
	expired, err := f.issuer.Mint(devissuer.Params{Sub: "revoked", TTL: time.Minute}, now.Add(-time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	_, payload, _ := strings.Cut(revoked, ".")

	for name, value := range map[string]string{
		"another issuer": foreignToken(),
		"forged":         forge(revoked),
		"an unknown key": urlBase64(`{"alg":"RS256","kid":"other"}`) + "." + payload,
		"expired":        expired,
		"damaged":        strings.Replace(revoked, ".", ". ", 1),
		"many":           strings.Repeat(foreignToken()+"; a=", 100),
		"lookalikes":     strings.Repeat("eyJ", 1000),
		"a zip bomb":     zlibBase64(strings.Repeat(" ", 10*maxInflated)),
		"chunks":         "1; b.1=" + revoked[:99] + "; b.1=" + revoked[99:],
	} {
		res := f.ask(RequirePath, "Authorization", "Bearer "+f.mint("ann"), "Cookie", "a="+value)
		if got := f.summary(res); got != "200 active" {
			t.Errorf("%s: require = %s, want 200 active", name, got)
		}
	}

	// The proxy verifies only the named places.
	f = start(t, Settings{Verified: true})
	for raw, want := range map[string]string{forge(revoked): "200 none", revoked: "401 revoked"} {
		if got := f.summary(f.ask(CheckPath, "Cookie", "a="+raw)); got != want {
			t.Errorf("check with --gateway-verified = %s, want %s", got, want)
		}
	}
}

// A request does not pass just because its tokens could not be checked.
func TestUnfinishedSearchIsUnknown(t *testing.T) {
	f := start(t, Settings{})
	away := zeroSignedToken(`{"alg":"ES256"}`, `{"iss":"https://away.example"}`)
	if got := f.summary(f.ask(CheckPath, "Cookie", "a="+away)); got != "503 unknown keys" {
		t.Errorf("check(token of an issuer without keys) = %s, want 503 unknown keys", got)
	}

	f.searchTime = 0
	if got := f.summary(f.ask(OpenPath, "Cookie", "a="+foreignToken())); got != "503 unknown search" {
		t.Errorf("open without time to search = %s, want 503 unknown search", got)
	}
}

// A revoked cookie is ignored beside an active access token of its user, and beside nothing else.
func TestLeftoverCookieDoesNotLockOutNewLogin(t *testing.T) {
	f := start(t, Settings{UserHeader: "X-User"})
	leftover := "old=" + f.mint("ann", "verdict", "revoked", "aud", "api")
	fresh := f.mint("ann", "aud", "api")
	newer, err := f.issuer.Mint(devissuer.Params{Sub: "ann"}, now.Add(time.Second))
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct{ header, value, want string }{
		"in Authorization":  {"Authorization", "Bearer " + f.mint("ann"), "200 active"},
		"in another cookie": {"Cookie", "new=" + fresh, "200 none"},
		"under that name":   {"Cookie", "old=" + fresh, "200 none"},
		"a newer token":     {"X-Token", newer, "200 none"},
		"another user":      {"Authorization", "Bearer " + f.mint("bob", "aud", "api"), "401 revoked"},
		"a forged token":    {"Cookie", "new=" + forge(fresh), "401 revoked"},
		"a refresh token":   {"Cookie", "new=" + f.mint("ann", "aud", "api", "typ", "refresh"), "401 revoked"},
		"its own ID token":  {"Cookie", "id=" + f.mint("ann", "aud", "web"), "401 revoked"},
	} {
		if got := f.summary(f.ask(CheckPath, "Cookie", leftover, c.header, c.value)); got != c.want {
			t.Errorf("%s: check = %s, want %s", name, got, c.want)
		}
	}
}

// A token that is not newer excuses a revoked cookie only if both name the same audiences.
func TestOnlyReplacementExcusesRevokedCookie(t *testing.T) {
	f := start(t, Settings{})
	for _, c := range []struct {
		revoked, active any
		want            string
	}{
		{nil, nil, "401 revoked"},
		{[]string{"api", "userinfo"}, []string{"web"}, "401 revoked"},
		{[]string{"api", "web"}, "web", "401 revoked"},
		{[]string{"api", "userinfo"}, []string{"userinfo", "api"}, "200 none"},
		{[]string{"api"}, "api", "200 none"},
	} {
		cookies := "a=" + f.mint("ann", "verdict", "revoked", "aud", c.revoked) +
			"; b=" + f.mint("ann", "aud", c.active)
		if got := f.summary(f.ask(CheckPath, "Cookie", cookies)); got != c.want {
			t.Errorf("check(revoked for %v, active for %v) = %s, want %s", c.revoked, c.active, got, c.want)
		}
	}
}

// On the refresh route the access token has expired, so the user's refresh token excuses a leftover cookie.
func TestLeftoverCookieDoesNotBlockRefresh(t *testing.T) {
	f := start(t, Settings{})
	leftover, refresh := f.mint("ann", "verdict", "revoked"), f.mint("ann", "typ", "refresh")
	for name, c := range map[string]struct{ old, header, value, want string }{
		"in a cookie":      {leftover, "Cookie", "r=" + refresh, "200 none"},
		"in Authorization": {leftover, "Authorization", "Bearer " + refresh, "200 none"},
		"another user's":   {leftover, "Cookie", "r=" + f.mint("bob", "typ", "refresh"), "401 revoked"},
		"a forged one":     {leftover, "Cookie", "r=" + forge(refresh), "401 revoked"},
		"beside a revoked refresh token": {
			f.mint("ann", "verdict", "revoked", "typ", "refresh"), "Cookie", "r=" + refresh, "401 revoked",
		},
	} {
		if got := f.summary(f.ask(RenewPath, "Cookie", "old="+c.old, c.header, c.value)); got != c.want {
			t.Errorf("%s: renew = %s, want %s", name, got, c.want)
		}
	}
}

// The cause of a token's own hides that the replica is stale, and so may lack the token's revocation.
func TestStaleReplicaRejectsLongLivedCookie(t *testing.T) {
	f := start(t, Settings{})
	f.stale = true
	for _, sub := range []string{"old", "long"} {
		for path, want := range map[string]string{CheckPath: "503 unknown stale", OpenPath: "200 none"} {
			if got := f.summary(f.ask(path, "Cookie", "a="+f.mint(sub))); got != want {
				t.Errorf("%s with %s = %s, want %s", path, sub, got, want)
			}
		}
	}
}

// BenchmarkBrowser answers the request of a browser, with the cookies of a consent banner and of analytics.
func BenchmarkBrowser(b *testing.B) {
	f := start(b, Settings{})
	cookies := "_ga=GA1.1.1234567890.1700000000; _ga_ABCDEF1234=GS2.1.s1700000000$o12$g1$t1700000300$j60$l0$h0; " +
		"_fbp=fb.1.1700000000000.123456789012345678; theme=dark; csrftoken=" + strings.Repeat("k3Xq", 16) +
		"; consent=" + url.QueryEscape(`{"necessary":true,"statistics":true,"date":"2026-11-30T10:00:00Z","v":3}`)
	for _, c := range []struct{ name, authorization, cookies string }{
		{"bearer", "Bearer " + f.mint("ann"), cookies},
		{"cookie", "", fmt.Sprint(cookies, "; access_token=", f.mint("ann"))},
	} {
		r := httptest.NewRequest(http.MethodGet, CheckPath, nil)
		for name, value := range map[string]string{
			"Authorization": c.authorization, "Cookie": c.cookies, "X-Original-Uri": "/orders?page=2",
			"User-Agent": "Mozilla/5.0 (Windows NT 10.0; Win64; x64) AppleWebKit/537.36 (KHTML, like Gecko) " +
				"Chrome/141.0.0.0 Safari/537.36",
			"Accept": "text/html,application/xhtml+xml,application/xml;q=0.9,image/avif,image/webp,image/apng," +
				"*/*;q=0.8,application/signed-exchange;v=b3;q=0.7",
			"Accept-Encoding": "gzip, deflate, br, zstd", "Accept-Language": "en-US,en;q=0.9",
			"Sec-Ch-Ua":        `"Google Chrome";v="141", "Not?A_Brand";v="8", "Chromium";v="141"`,
			"Sec-Ch-Ua-Mobile": "?0", "Sec-Ch-Ua-Platform": `"Windows"`, "Sec-Fetch-Dest": "document",
			"Sec-Fetch-Mode": "navigate", "Sec-Fetch-Site": "same-origin", "Referer": "https://shop.example/",
		} {
			r.Header.Set(name, value)
		}
		b.Run(c.name, func(b *testing.B) {
			w := httptest.NewRecorder()
			b.ReportAllocs()
			for b.Loop() {
				f.server.ServeHTTP(w, r)
			}
		})
	}
}
