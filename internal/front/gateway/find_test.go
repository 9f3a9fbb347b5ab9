package gateway

import (
	"bytes"
	"compress/zlib"
	"context"
	"encoding/base64"
	"fmt"
	"math/rand/v2"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/testkit/sweep"
	envoyv1 "github.com/revokd/revokd/proto/revokd/envoy/v1"
)

func urlBase64(text string) string { return base64.RawURLEncoding.EncodeToString([]byte(text)) }
func stdBase64(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }

// zlibBase64 returns text compressed with zlib and encoded in base64, as in a cookie of Flask.
func zlibBase64(text string) string {
	var b bytes.Buffer
	w := zlib.NewWriter(&b)
	_, _ = w.Write([]byte(text)) // writing to a buffer cannot fail
	_ = w.Close()
	return urlBase64(b.String())
}

// foreignToken returns a token of an issuer that the gateway is not configured for.
func foreignToken() string {
	return zeroSignedToken(`{"alg":"ES256"}`, `{"iss":"https://other.example"}`)
}

// Wherever a framework may put a token, an active one passes, a revoked one is refused, and one of another issuer is
// left to the application.
func TestTokenIsFoundWhereFrameworksPutIt(t *testing.T) {
	f := start(t, Settings{Cookie: "jwt, session", Query: "my_key"})
	in := func(header, format string) func(string) []string {
		return func(raw string) []string { return []string{header, fmt.Sprintf(format, raw)} }
	}
	cookie := func(value func(string) string) func(string) []string {
		return func(raw string) []string { return []string{"Cookie", "a=b; session" + value(raw)} }
	}
	object := func(raw string) string { return `{"user":{"id":1},"token":"` + raw + `"}` }

	// Each function returns the name and value of a header that contains the token.
	for name, place := range map[string]func(string) []string{
		"access_token":     in("X-Forwarded-Uri", "/a?b=c&access_token=%s&d"),
		"camel case":       in("X-Original-Uri", "/a?accessToken=Bearer+%s"),
		"a list":           in("X-Original-Url", "https://a.example/a?token%%5B0%%5D=%s"),
		"PHP":              in("X-Forwarded-Uri", "/a?access.token=%s"),
		"an escaped name":  in("X-Forwarded-Uri", "/a?%%6Awt=%s"),
		"a semicolon":      in("X-Forwarded-Uri", "/a?b=c;jwt=%s"),
		"the second value": in("X-Forwarded-Uri", "/a?jwt=x&jwt=%s"),
		"--gateway-query":  in("X-Forwarded-Uri", "/a?my_key=%s"),
		"a subprotocol":    in("Sec-WebSocket-Protocol", "chat, Bearer.%s"),
		"another cookie":   in("Cookie", "jwt=%s"),
		"Express, signed":  in("Cookie", "session=s%%3A%s.c2ln%%2FmF0"),
		"Django, signed":   in("Cookie", "session=%s:1tQ2:c2ln"),
		"a quoted ;":       in("Cookie", `session="; %s"`),
		"a password":       func(raw string) []string { return []string{"Authorization", "Basic " + stdBase64("a:"+raw)} },
		"Kubernetes": func(raw string) []string {
			return []string{"Sec-WebSocket-Protocol", "base64url.bearer.authorization.k8s.io." + urlBase64(raw) + ", v4"}
		},
		"Express, JSON": cookie(func(raw string) string { return "=" + url.QueryEscape("j:"+object(raw)) }),
		"Koa":           cookie(func(raw string) string { return "=" + stdBase64(object(raw)) }),
		"Tornado":       cookie(func(raw string) string { return `="2|1:0|7:session|9:` + stdBase64(raw) + `|abcdef"` }),
		"Flask":         cookie(func(raw string) string { return "=." + zlibBase64(object(raw)) + ".aU5cXA.c2ln" }),
		"Rails": cookie(func(raw string) string {
			return "=" + url.QueryEscape(stdBase64(`{"_rails":{"message":"`+stdBase64(`"`+raw+`"`)+`"}}`)) + "--0a1b"
		}),
		"Supabase": cookie(func(raw string) string {
			value := "base64-" + urlBase64(object(raw))
			return ".1=" + value[99:] + "; session.0=" + value[:99]
		}),
		"ASP.NET": cookie(func(raw string) string {
			return "=chunks-2; sessionC1=" + raw[:9] + "; sessionC2=" + raw[9:]
		}),
		"first chunk unnumbered": cookie(func(raw string) string { return "=" + raw[:50] + "; session-1=" + raw[50:] }),
	} {
		// The fake replica treats the user "revoked" as revoked. "none" means that the gateway found no token to check.
		for raw, want := range map[string]string{f.mint("ann"): "200 active", f.mint("revoked"): "401 revoked", foreignToken(): "200 none"} {
			if got := f.summary(f.ask(CheckPath, place(raw)...)); got != want {
				t.Errorf("%s: check = %s, want %s", name, got, want)
			}
		}
	}

	// The query of the request itself is searched too, but only the parameters that usually hold a token.
	for query, want := range map[string]string{"?token=": "401 revoked", "?id_token_hint=": "200 none", "?token=a&b=": "200 none"} {
		if got := f.summary(f.ask(CheckPath + query + f.mint("revoked"))); got != want {
			t.Errorf("check with the query %sREVOKED = %s, want %s", query, got, want)
		}
	}
}

// A revoked token in a cookie is rejected even if it is mixed with other tokens, split, or placed beyond a limit of the
// search.
func TestRevokedTokenCannotBeHidden(t *testing.T) {
	f := start(t, Settings{Cookie: "session"})
	good, revoked, foreign := f.mint("ann"), f.mint("revoked"), strings.Split(foreignToken(), ".")
	wrapped := urlBase64(`{"a":"` + good + `","b":"` + revoked + `"}`)
	split := (len(good) + 16) * 4 / 3 // an offset in wrapped just after the start of the revoked token

	for name, value := range map[string]string{
		"as a signature":            foreign[0] + "." + foreign[1] + "." + revoked,
		"as a payload":              foreign[0] + "." + revoked,
		"in an encrypted token":     urlBase64(`{"alg":"dir","enc":"A256GCM"}`) + ".." + revoked,
		"behind half an escape":     "%6" + revoked,
		"foreign, with a filler":    foreign[0] + "." + foreign[1] + ".BearerAA" + foreign[2],
		"with escaped breaks":       `"` + revoked[:4] + `\n` + revoked[4:] + `"`,
		"damaged, after a good one": good + " e " + revoked[1:],
		"in broken base64":          wrapped[:split] + "!" + wrapped[split:],
		"in a second chunk 0":       "; session.0=" + foreignToken() + "; session.0=x",
		"in chunks with a quote":    "; session.1=" + revoked[6:50] + `"` + revoked[50:] + "; session.0=" + revoked[:6],
		"in chunks behind quote":    `"; session.1=` + revoked[6:] + "; session.0=" + revoked[:6],
		"in chunks with commas":     "chunks-2, sessionC2=" + revoked[6:] + ", sessionC1=" + revoked[:6],
		"among many":                strings.Repeat(good+",", maxTokens) + revoked,
		"among many cookies":        strings.Repeat(good+"; session=", maxTokens) + revoked,
		"beyond the zlib limit":     "." + zlibBase64(strings.Repeat(" ", maxInflated+1)+revoked),
	} {
		if got := f.summary(f.ask(CheckPath, "Cookie", "session="+value)); !strings.HasPrefix(got, "401") {
			t.Errorf("revoked token %s: check = %s, want 401", name, got)
		}
	}
}

// A revoked token is rejected even with text inserted at random places, which an application might strip.
func TestTokenWithFillersIsRejected(t *testing.T) {
	f, r := start(t, Settings{OtherIssuers: true}), rand.New(rand.NewPCG(1, 0))
	revoked := f.mint("revoked")
	parts := strings.Split(revoked, ".")

	// inJSON is the same token in the JSON serialization of RFC 7515.
	inJSON := fmt.Sprintf(`{"signature":%q,"payload":%q,"protected":%q}`, parts[2], parts[1], parts[0])

	for raw, fillers := range map[string][]string{
		revoked: {" ", "\t", "\u2003", "Bearer ", "Bearer", "Acme ", "JWT", `"`, `\`, "%20", "="},
		inJSON:  {" ", "\u00a0", "Bearer "},
	} {
		for range 400 {
			// Insert the filler at several offsets, from right to left. Two thirds of the runs stay within the first 12
			// or 30 characters of the JWT header, by which the gateway recognizes a token.
			text, filler := raw, fillers[r.IntN(len(fillers))]
			from := strings.Index(raw, parts[0])
			for at := from + r.IntN([]int{12, 30, len(raw) - from}[r.IntN(3)]); at >= from; at -= 1 + r.IntN(1+at/2) {
				text = text[:at] + filler + text[at:]
			}
			if got := f.summary(f.ask(CheckPath, "Authorization", "Bearer "+text)); !strings.HasPrefix(got, "401") {
				t.Fatalf("check(%q) = %s, want 401", text, got)
			}
		}
	}
}

// Random credentials in common formats, such as API keys and encrypted tokens, are not mistaken for damaged JWTs. The
// gateway answers "200 none": the request passes as one without a token.
func TestOpaqueCredentialsPass(t *testing.T) {
	f, source := start(t, Settings{Cookie: "session"}), rand.NewChaCha8([32]byte{})
	random := func(n int) string {
		b := make([]byte, n)
		_, _ = source.Read(b) // never fails
		return urlBase64(string(b))
	}

	for range sweep.Size(t, 8, 40) {
		for _, text := range []string{
			random(32), random(3000), "ya29." + random(200), "v4.local." + random(400) + "." + random(40),
			"SG." + random(16) + "." + random(32), "1." + random(40) + "." + random(900), random(900) + "." + random(4) + "." + random(20),
			urlBase64(`{"alg":"RSA-OAEP","enc":"A256GCM"}`) + "." + random(256) + "." + random(12) + "." + random(900) + "." + random(16),
			urlBase64(`{"alg":"dir","enc":"A256CBC-HS512"}`) + ".." + random(16) + "." + random(900) + "." + random(32),
			"base64-" + urlBase64(`{"a":"`+random(600)+`","mail":"a.b@example.com","c":"`+random(600)+`","url":"https://a.example/`+random(60)+`"}`),
		} {
			got := f.summary(f.ask(CheckPath, "Authorization", "Bearer "+text, "Cookie", "session="+text))
			if got != "200 none" {
				t.Fatalf("check(%q) = %s, want 200 none", text, got)
			}
		}
	}
}

// Each mode lets the right requests pass, with the same status over HTTP and over Envoy's gRPC. The mode check passes
// requests with an active token or none. require needs a token, renew also passes an expired one, and open also passes
// one that a stale replica cannot judge. The user's name selects the fake replica's verdict.
func TestModesAgreeOverHTTPAndEnvoy(t *testing.T) {
	f := start(t, Settings{})
	expired := f.mintExpired()
	// The gateway knows this issuer but has no keys for it, so it cannot verify the token.
	forged := zeroSignedToken(`{"alg":"ES256"}`, `{"iss":"https://away.example"}`)

	for _, c := range []struct {
		name          string
		header, query string // the tokens in Authorization and in the URL
		after         string // "b" asks for a write that the replica lacks; see fixture.CheckAfter
		want          string // the statuses in the modes check, require, renew and open
	}{
		{name: "nothing", want: "200 401 200 200"},
		{name: "active", query: f.mint("ann"), want: "200 200 200 200"},
		{name: "revoked", header: f.mint("revoked"), want: "401 401 401 401"},
		{name: "expired", header: expired, want: "401 401 200 401"},
		{name: "older than the configured lifetime", header: f.mint("old"), want: "401 401 401 401"},
		{name: "stale replica", header: f.mint("stale"), want: "503 503 503 200"},
		{
			name: "revoked token and stale replica", header: f.mint("stale"), query: f.mint("revoked"),
			want: "401 401 401 401",
		},
		{
			name: "revoked and expired tokens", header: expired, query: f.mint("revoked"),
			want: "401 401 401 401",
		},
		{name: "no keys", header: forged, want: "503 503 503 503"},
		{name: "no keys and stale replica", header: f.mint("stale"), query: forged, want: "503 503 503 503"},
		{
			name: "revoked token and no keys", header: forged, query: f.mint("revoked"),
			want: "401 401 401 401",
		},
		{name: "lives too long", header: f.mint("long"), want: "503 503 503 503"},
		{name: "Revokd-After", header: f.mint("ann"), after: "b", want: "503 503 503 200"},
	} {
		var byHTTP, toEnvoy []string
		for _, mode := range []string{"check", "require", "renew", "open"} {
			res := f.ask("/gateway/"+mode+"?jwt="+c.query,
				"Authorization", c.header, "Revokd-After", "a", "Revokd-After", c.after)
			byHTTP = append(byHTTP, fmt.Sprint(res.StatusCode))
			toEnvoy = append(toEnvoy, f.askEnvoy(mode, ":path", "/?jwt="+c.query,
				"authorization", c.header, "revokd-after", "a", "revokd-after", c.after))
		}
		if strings.Join(byHTTP, " ") != c.want || strings.Join(toEnvoy, " ") != c.want {
			t.Errorf("%s: statuses = %s over HTTP and %s for Envoy, want %s", c.name, byHTTP, toEnvoy, c.want)
		}
	}

	if got := f.askEnvoy("required"); got != "503" {
		t.Errorf("Envoy's check with a mistyped mode = %s, want 503", got)
	}
}

func (f *fixture) mintExpired() string {
	raw, err := f.issuer.Mint(devissuer.Params{Sub: "ann", TTL: time.Hour}, now.Add(-2*time.Hour))
	if err != nil {
		f.Fatal(err)
	}
	return raw
}

// askEnvoy sends a request as Envoy does, and returns the HTTP status that Envoy would give its client. headers
// alternates names and values.
func (f *fixture) askEnvoy(mode string, headers ...string) string {
	sent := new(envoyv1.HeaderMap)
	for i := 0; i < len(headers); i += 2 {
		sent.Headers = append(sent.Headers, &envoyv1.Header{Key: headers[i], RawValue: []byte(headers[i+1])})
	}
	res, err := f.checkEnvoy(
		context.WithValue(f.Context(), untrustedKey{}, false),
		&envoyv1.CheckRequest{Attributes: &envoyv1.Attributes{
			ContextExtensions: map[string]string{
				"revokd": mode,
			},
			Request: &envoyv1.Request{Http: &envoyv1.HttpRequest{HeaderMap: sent}},
		}},
	)
	if err != nil {
		f.Fatal(err)
	}
	if res.GetStatus().GetCode() == 0 {
		return "200"
	}
	return fmt.Sprint(res.GetDeniedResponse().GetStatus().GetCode())
}

// A refusal has CORS headers, and deletes a cookie whose token can never be accepted.
func TestRefusalSetsCORSAndDeletesCookie(t *testing.T) {
	f := start(t, Settings{Cookie: "session,__Host-id", Origins: "https://a.example, http://localhost:3000"})
	good, revoked, expired := f.mint("ann"), f.mint("revoked"), f.mintExpired()

	// Only a configured origin is named, and may send credentials.
	for origin, want := range map[string]string{
		"": "* ", "null": "* ", "https://a.example.org": "* ", "https://a.example": "https://a.example true",
		"http://localhost:3000": "http://localhost:3000 true",
	} {
		for _, raw := range []string{revoked, f.mint("stale")} {
			h := f.ask(CheckPath, "Origin", origin, "Authorization", raw).Header
			if got := h.Get("Access-Control-Allow-Origin") + " " + h.Get("Access-Control-Allow-Credentials"); got != want {
				t.Errorf("Origin %q: Allow-Origin and Allow-Credentials = %q, want %q", origin, got, want)
			}
		}
	}

	// A cookie stays if its own token was not rejected, or if it may also hold a refresh token.
	const gone = "=; Max-Age=0; Path=/"
	for _, c := range []struct{ header, cookie, want string }{
		{cookie: "session=" + revoked, want: "session" + gone},
		{header: revoked, cookie: "session=" + revoked, want: "session" + gone},
		{cookie: "session=" + expired, want: "session" + gone},
		{cookie: "session=" + good[:100], want: "session" + gone},
		{cookie: "session=" + f.mint("ann", "nbf", now.Unix()+600), want: "session" + gone},
		{cookie: "session=" + good + "; __Host-id=" + revoked, want: "__Host-id" + gone + "; Secure"},
		{cookie: "session.0=" + revoked[:300] + "; session.1=" + revoked[300:], want: "session.0" + gone},
		{cookie: `session=["` + expired + `","refresh"]`},
		{cookie: "session=" + urlBase64(`["`+expired+`","refresh"]`)},
		{cookie: "session=" + f.mint("stale")},
		{header: revoked, cookie: "session=" + good},
		{header: "e " + revoked[1:], cookie: "session=" + good},
	} {
		if got := f.ask(CheckPath, "Authorization", c.header, "Cookie", c.cookie).Header.Get("Set-Cookie"); got != c.want {
			t.Errorf("Authorization %.20s, Cookie %.20s: Set-Cookie = %q, want %q", c.header, c.cookie, got, c.want)
		}
	}

	// The gateway deletes only the first chunk of a split cookie. That suffices: the rest is not taken for a token.
	if got := f.summary(f.ask(CheckPath, "Cookie", "session.1="+revoked[300:])); got != "200 none" {
		t.Errorf("check of a cookie without its first chunk = %s, want 200 none", got)
	}
}

// FuzzFind checks that a revoked token is rejected, whatever text surrounds it in a header, a cookie or a URL.
//
//fuzz:executions 10000
func FuzzFind(f *testing.F) {
	for _, s := range []string{"Bearer ", "AAAAAAA", "eyJ", `token="`, "eyJhbGciOiJF", "ew0", "%6", `\u006`, "; session.0="} {
		f.Add(s, "")
		f.Add(s, " x")
	}
	fx := start(f, Settings{Cookie: "session"})
	raw := fx.mint("revoked")
	f.Fuzz(func(t *testing.T, before, after string) {
		text := before + raw + after
		for _, q := range []authRequest{
			{authorization: text, cookies: text, urls: text},
			{cookies: "session=" + strings.ReplaceAll(text, ";", "")},
			{urls: "jwt=" + strings.ReplaceAll(text, "&", "")},
		} {
			if status := responses[fx.decide(t.Context(), &q).answer].status; status == 200 {
				t.Errorf("decide(%+v) = 200, want a rejection of the token between %q and %q", q, before, after)
			}
		}
	})
}

// A signature is long and random. Together with the text around it, it must not be mistaken for a damaged token.
func TestSignaturesAreNotTakenForDamagedTokens(t *testing.T) {
	f, source := start(t, Settings{Cookie: "session"}), rand.NewChaCha8([32]byte{})

	// rsa returns a token of another issuer whose signature is random, and as long as one of RSA-2048.
	rsa := func() string {
		signature, parts := make([]byte, 256), strings.Split(foreignToken(), ".")
		_, _ = source.Read(signature) // never fails
		return parts[0] + "." + parts[1] + "." + urlBase64(string(signature))
	}
	const scopes = "https://www.example.com/auth/user.email+https://www.example.com/auth/user.profile"

	for range 20 {
		for name, format := range map[string]string{
			"a list":          "%s|" + rsa() + "|" + rsa() + "|" + rsa(),
			"a form":          "access_token=%s&id_token=" + rsa() + "&scope=" + scopes,
			"a signed cookie": "s:" + rsa() + "|%s." + strings.Repeat("a", 43),
		} {
			for user, want := range map[string]string{"ann": "200 active", "revoked": "401 revoked"} {
				got := f.summary(f.ask(CheckPath, "Cookie", "session="+fmt.Sprintf(format, f.mint(user))))
				if got != want {
					t.Fatalf("%s with a token of %q: check = %s, want %s", name, user, got, want)
				}
			}
		}
	}
}

// A token is found in base64 behind binary data of any length, which the search skips in long steps.
func TestTokenIsFoundBehindBinaryData(t *testing.T) {
	raw := foreignToken()
	random := rand.NewChaCha8([32]byte{})
	for size := range 300 {
		data := make([]byte, 2*size)
		random.Read(data)
		text := string(data[:size]) + " é" + raw + " " + string(data[size:])

		search := tokenSearch{lenient: true}
		search.scan(stdBase64(text), 0)
		if len(search.tokens) != 1 || search.tokens[0].raw != raw {
			t.Fatalf("scan(a token behind %d random bytes) found %v, want the token", size, search.tokens)
		}
	}
}

// randomCookie returns an encrypted session, as a cookie has it.
func randomCookie() string {
	data := make([]byte, 180)
	rand.NewChaCha8([32]byte{}).Read(data)
	return "session=" + url.QueryEscape(stdBase64(string(data)))
}

// The search of a cookie without a token copies it once for its escapes, and shares its buffers among the alignments.
func TestSearchOfRandomCookieAllocatesLittle(t *testing.T) {
	value := randomCookie()
	allocations := testing.AllocsPerRun(10, func() {
		search := tokenSearch{lenient: true}
		search.scan(value, 0)
	})
	if allocations > 4 {
		t.Errorf("scan(a random cookie) makes %.0f allocations, want at most 4", allocations)
	}
}
