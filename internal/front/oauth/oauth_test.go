package oauth_test

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/front/oauth"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/internal/token"
)

// A refresh token that the node cannot verify gets unsupported_token_type. A 200 would wrongly tell the application
// that it is revoked.
func TestUnverifiableRefreshTokenIsUnsupported(t *testing.T) {
	t.Parallel()
	f := apitest.WithIssuers(t, token.Issuer{
		Name: apitest.AppIssuer, Algorithms: []string{"HS256", "RS256"},
		Audiences: []string{"shop"},
	})
	forged := func(claims string) string { raw := apitest.Sign(t, claims); return raw[:len(raw)-7] + "AAAAAAA" }

	twice := strings.Split(apitest.Sign(t, `{}`), ".")
	twice[1] = base64.RawURLEncoding.EncodeToString([]byte(`{"iss":"` + apitest.AppIssuer + `","sub":"a","sub":"a"}`))

	// The node cannot verify these tokens because of their algorithm, their claims or their signature.
	for name, form := range map[string]url.Values{
		"of Keycloak":                {"token": {apitest.Sign(t, `{"header":{"alg":"HS512"},"typ":"Refresh"}`)}},
		"with a claim twice":         {"token": {strings.Join(twice, ".")}},
		"for the provider":           {"token": {apitest.Sign(t, `{"aud":"`+apitest.AppIssuer+`"}`)}},
		"with a secret of its own":   {"token": {forged(`{"type":"refresh"}`)}},
		"the same, known by a hint":  {"token": {forged(`{}`)}, "token_type_hint": {"refresh_token"}},
		"the same, without a hint":   {"token": {forged(`{}`)}},
		"the same, with a wrong one": {"token": {forged(`{}`)}, "token_type_hint": {"access_token"}},
	} {
		res, text := f.SendForm(oauth.RevokePath, form)
		if res.StatusCode != 400 || !strings.Contains(text, "unsupported_token_type") {
			t.Errorf("revoking a refresh token %s = %s %s, want 400 unsupported_token_type", name, res.Status, text)
		}
	}
}

// Anybody who has a token may revoke it, also from a web page of any origin. A client that presents a credential is
// limited to its grants. Invalid requests get the responses of RFC 7009, in which an expired token counts as success.
// Each response is JSON, which some clients demand even of a 200.
func TestTokenHolderMayRevokeWithinClientGrants(t *testing.T) {
	t.Parallel()
	const grants = "grants: [{iss: https://dev.revokd.test, tenant_id: acme}]"
	f := apitest.Start(t, func(c *apitest.Setup) {
		c.API.Dev, c.API.Now = nil, func() time.Time { return apitest.Noon }
		c.API.Credentials = apitest.ParseCredentials(t,
			"tokens: [{name: till, sha256: $WRITER, role: writer, expires: 2026-12-01T00:00:00Z, "+grants+"}]")
	})

	mint := func(claims map[string]any) string {
		return f.Mint(devissuer.Params{Sub: "canary-ann", Sid: "canary-1", Claims: claims})
	}
	// refused is the audit line of a refused revocation. SendForm pretends to call from this address.
	const refused = "refused|token|||network:203.0.113.9"
	acme := map[string]any{"tenant_id": "acme"}
	access, other, refresh, hinted := mint(nil), mint(nil), mint(map[string]any{"typ": "Refresh"}), mint(nil)
	expired := f.Mint(devissuer.Params{Sub: "canary-ann", IssuedAt: apitest.Noon.Add(-3 * time.Hour)})

	// The cases run in order. One that repeats an earlier revocation stores nothing, and so has no audit line.
	for _, c := range []struct {
		name                 string
		form                 string
		header               []string
		wantStatus           int
		wantError, wantAudit string // the OAuth error, and the audit line as outcome|target|rule|claims|who
	}{
		{
			name: "an opaque token", form: "token=2YotnFZFEjr1zCsicMWpAA", wantStatus: 400,
			wantError: "unsupported_token_type", wantAudit: refused,
		},
		{
			name: "a logout token", form: "token=" + f.LogoutToken(devissuer.Params{Sub: "canary-ann"}),
			wantStatus: 400, wantError: "unsupported_token_type", wantAudit: refused,
		},
		{
			name: "another issuer",
			form: "token=" + "eyJhbGciOiJFZERTQSJ9." +
				base64.RawURLEncoding.EncodeToString([]byte(`{"iss":"https://canary.example"}`)) + ".AAAA",
			wantStatus: 400, wantError: "unsupported_token_type", wantAudit: refused,
		},
		{
			name: "a wrong signature", form: "token=" + access[:len(access)-8] + "AAAAAAAA", wantStatus: 400,
			wantError: "unsupported_token_type", wantAudit: refused,
		},
		{name: "an expired token", form: "token=" + expired, wantStatus: 200},
		{name: "no token", form: "client_id=web", wantStatus: 400, wantError: "invalid_request", wantAudit: refused},
		{
			name: "two tokens", form: "token=a&token=b", wantStatus: 400, wantError: "invalid_request",
			wantAudit: refused,
		},
		{
			name: "an access token", form: "client_id=web&token=" + access, wantStatus: 200,
			wantAudit: "revoked|token|deny|[iss jti]|network:203.0.113.9",
		},
		{
			name: "again, with a wrong hint", form: "token_type_hint=saml2_bearer&token=" + access,
			wantStatus: 200,
		},
		{
			name: "a public client", form: "token=" + access,
			header: []string{"Authorization", apitest.BasicAuth("web", "")}, wantStatus: 200,
		},
		{
			name: "a wrong password", form: "token=" + other,
			header: []string{"Authorization", apitest.BasicAuth("web", "secret")}, wantStatus: 401,
			wantError: "invalid_client",
		},
		{
			name: "a wrong secret", form: "client_secret=secret&token=" + other, wantStatus: 401,
			wantError: "invalid_client",
		},
		{
			name: "a refresh token", form: "token=" + refresh, wantStatus: 200,
			wantAudit: "revoked|session|deny|[iss sid sub]|network:203.0.113.9" +
				"revoked|token|deny|[iss jti token.given]|network:203.0.113.9",
		},
		{
			name: "a refresh token known by its hint",
			form: "token_type_hint=refresh_token&token=" + hinted, wantStatus: 200,
			wantAudit: "revoked|token|deny|[iss jti token.given]|network:203.0.113.9", // its session has ended already
		},
	} {
		before := len(f.AuditOf("write"))
		form, err := url.ParseQuery(c.form)
		if err != nil {
			t.Fatal(err)
		}
		res, text := f.SendForm(oauth.RevokePath, form, c.header...)
		var said struct{ Error string }
		kind := res.Header.Get("Content-Type")
		if err := json.Unmarshal([]byte(text), &said); err != nil || kind != "application/json" {
			t.Errorf("%s: the response is %q of the type %q, want JSON", c.name, text, kind)
		}
		allowsAnyOrigin := res.Header.Get("Access-Control-Allow-Origin") == "*"
		noStore := res.Header.Get("Cache-Control") == "no-store"
		hasChallenge, wantChallenge := res.Header.Get("WWW-Authenticate") != "", c.wantStatus == 401
		if res.StatusCode != c.wantStatus || said.Error != c.wantError ||
			!allowsAnyOrigin || !noStore || hasChallenge != wantChallenge {
			t.Errorf("%s: POST = %s %s %v, want %d %q with CORS, no-store, and a challenge only for 401",
				c.name, res.Status, text, res.Header, c.wantStatus, c.wantError)
		}

		line := ""
		for _, l := range f.AuditOf("write")[before:] {
			line += fmt.Sprintf("%v|%v|%v|%v|%v", l["outcome"], l["target"], l["rule"], l["claims"], l["who"])
		}
		line = strings.ReplaceAll(line, "<nil>", "")
		if line != c.wantAudit {
			t.Errorf("%s: the audit has %q, want %q", c.name, line, c.wantAudit)
		}
	}

	// A client with a credential is limited to its grants. It calls from loopback, because other addresses need TLS.
	for name, c := range map[string]struct {
		token string
		want  int
	}{"inside of the grants": {mint(acme), 200}, "outside": {f.Mint(devissuer.Params{Sub: "canary-bob"}), 400}} {
		w := f.ServeFrom("POST", apitest.LocalAddr, "localhost", oauth.RevokePath, "token="+c.token, "Content-Type",
			apitest.FormType, "Authorization", apitest.BasicAuth("any", apitest.TokenOf("writer")))
		if w.Code != c.want {
			t.Errorf("revoking a token %s = %d %s, want %d", name, w.Code, w.Body, c.want)
		}
	}

	// A browser's CORS preflight succeeds.
	if w := f.ServeFrom("OPTIONS", "203.0.113.9:443", "revokd.example", oauth.RevokePath, "", "Origin", "https://shop.example", "Access-Control-Request-Method", "POST"); w.Code != 204 || !strings.Contains(w.Header().Get("Access-Control-Allow-Headers"), "Authorization") {
		t.Errorf("OPTIONS = %d %v, want 204 that allows the header Authorization", w.Code, w.Header())
	}
}

// Introspection returns the claims of an active token, only active:false for any other, and 503 if the verdict is
// unknown. It needs a valid credential. A "bound" token is tied to its client's key by the claim cnf (DPoP).
func TestIntrospectionReturnsClaimsOnlyForActiveToken(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) {
		c.API.Dev, c.API.Credentials, c.API.Now = nil, apitest.Tokens(t), func() time.Time { return apitest.Noon }
	})

	active := f.Mint(devissuer.Params{
		Sub: "canary-ann",
		Claims: map[string]any{
			"jti": "j", "aud": []string{"api"}, "scp": []string{"read", "write"}, "azp": "web",
			"email": "canary@example.com",
		},
	})
	bound := f.Mint(devissuer.Params{
		Sub:    "7",
		Claims: map[string]any{"jti": "j", "scope": "read", "cnf": map[string]string{"jkt": "x"}},
	})
	refresh := f.Mint(devissuer.Params{Sub: "7", Claims: map[string]any{"jti": "j", "typ": "Refresh"}})
	boundRefresh := f.Mint(devissuer.Params{
		Sub: "7", Claims: map[string]any{"jti": "j", "type": "refresh", "cnf": map[string]string{"jkt": "x"}},
	})
	revoked := f.Mint(devissuer.Params{Sub: "canary-ann"})
	if w := f.ServeFrom("POST", apitest.LocalAddr, "localhost", oauth.RevokePath, "token="+revoked, "Content-Type", apitest.FormType); w.Code != 200 {
		t.Fatalf("revoking a token = %d %s, want 200", w.Code, w.Body)
	}

	times := fmt.Sprintf(`"exp":%d,"iat":%d,"iss":%q,"jti":"j"`, apitest.Noon.Add(devissuer.DefaultTTL).Unix(),
		apitest.Noon.Unix(), devissuer.Name)
	for _, c := range []struct {
		name, form, auth string
		wantStatus       int
		wantBody         string
	}{
		{
			name: "active", form: "token=" + active,
			auth: apitest.BasicAuth("api", apitest.TokenOf("reader")), wantStatus: 200,
			wantBody: `{"active":true,"aud":["api"],"client_id":"web",` + times +
				`,"scope":"read write","sub":"canary-ann","token_type":"Bearer"}`,
		},
		{
			name: "bound to a key", form: "token_type_hint=access_token&token=" + bound,
			auth: "Bearer " + apitest.TokenOf("reader"), wantStatus: 200,
			wantBody: `{"active":true,"cnf":{"jkt":"x"},` + times + `,"scope":"read","sub":"7","token_type":"DPoP"}`,
		},
		{
			name: "a refresh token", form: "token=" + refresh,
			auth: "Bearer " + apitest.TokenOf("reader"), wantStatus: 200,
			wantBody: `{"active":true,` + times + `,"sub":"7"}`,
		},
		{
			name: "a bound refresh token", form: "token=" + boundRefresh,
			auth: "Bearer " + apitest.TokenOf("reader"), wantStatus: 200,
			wantBody: `{"active":true,"cnf":{"jkt":"x"},` + times + `,"sub":"7"}`,
		},
		{
			name: "revoked", form: "token=" + revoked,
			auth: apitest.BasicAuth("api", apitest.TokenOf("reader")), wantStatus: 200,
			wantBody: `{"active":false}`,
		},
		{
			name: "expired",
			form: "token=" + f.Mint(devissuer.Params{IssuedAt: apitest.Noon.Add(-3 * time.Hour)}),
			auth: apitest.BasicAuth("api", apitest.TokenOf("reader")), wantStatus: 200,
			wantBody: `{"active":false}`,
		},
		{
			name: "opaque", form: "token=abc", auth: apitest.BasicAuth("api", apitest.TokenOf("reader")),
			wantStatus: 200, wantBody: `{"active":false}`,
		},
		{
			name: "a logout token", form: "token=" + f.LogoutToken(devissuer.Params{Sub: "canary-ann"}),
			auth: apitest.BasicAuth("api", apitest.TokenOf("reader")), wantStatus: 200,
			wantBody: `{"active":false}`,
		},
		{
			name: "unknown verdict: lifetime too long",
			form: "token=" + f.Mint(devissuer.Params{Sub: "canary-ann", TTL: 300 * 24 * time.Hour}),
			auth: apitest.BasicAuth("api", apitest.TokenOf("reader")), wantStatus: 503,
			wantBody: `{"error":"temporarily_unavailable"}`,
		},
		{
			name: "no token", auth: apitest.BasicAuth("api", apitest.TokenOf("reader")), wantStatus: 400,
			wantBody: `{"error":"invalid_request"}`,
		},
		{
			name: "the secret in the form", form: "token=" + refresh + "&client_secret=" + apitest.TokenOf("reader"),
			wantStatus: 200, wantBody: `{"active":true,` + times + `,"sub":"7"}`,
		},
		{name: "a wrong secret in the form", form: "client_secret=secret&token=" + active, wantStatus: 401},
		{
			name: "a wrong password beside the secret", auth: apitest.BasicAuth("api", "secret"),
			form: "token=" + active + "&client_secret=" + apitest.TokenOf("reader"), wantStatus: 401,
		},
		{
			name: "the secret in a form that is too long", wantStatus: 401,
			form: "client_secret=" + apitest.TokenOf("reader") + "&token=" + strings.Repeat("a", server.MaxForm),
		},
		{name: "no credential", form: "token=" + active, wantStatus: 401},
		{
			name: "a wrong password", form: "token=" + active, auth: apitest.BasicAuth("api", "secret"),
			wantStatus: 401,
		},
	} {
		header := []string{"Content-Type", apitest.FormType}
		if c.auth != "" {
			header = append(header, "Authorization", c.auth)
		}
		w := f.ServeFrom("POST", apitest.LocalAddr, "localhost", oauth.IntrospectPath, c.form, header...)
		if w.Code != c.wantStatus || c.wantBody != "" && strings.TrimSpace(w.Body.String()) != c.wantBody ||
			w.Header().Get("Cache-Control") != "no-store" {
			t.Errorf("%s: introspection = %d %s, want %d %s with no-store", c.name, w.Code, w.Body, c.wantStatus,
				c.wantBody)
		}
	}
}

// If a revocation fails at a limit, the error description names it, because OAuth has only one code for temporary
// errors.
func TestRevokeNamesTheLimit(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	// A node allows 64 different sets of claim names in its revocations (revocation.MaxLiveShapes). Use them all up.
	for i := range 64 {
		f.Post("Revoke", fmt.Sprintf(`{"match":{"claims":{"claim%d":"x"}}}`, i))
	}

	res, text := f.SendForm(oauth.RevokePath, url.Values{"token": {f.Mint(devissuer.Params{Sub: "canary-ann"})}})
	if res.StatusCode != 503 || !strings.Contains(text, "combinations of claim names") {
		t.Errorf("revoking a token = %s %s, want 503 that names the limit on combinations", res.Status, text)
	}
}
