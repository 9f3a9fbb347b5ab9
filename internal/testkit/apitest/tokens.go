package apitest

import (
	"encoding/json"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/token"
)

// OtherSecret is the webhook secret and the Keycloak client secret of [WithIssuers].
const OtherSecret = "canary-0123456789abcdef0123456789"

// WithIssuers starts a node whose issuers sign with [AppSecret].
func WithIssuers(t *testing.T, issuers ...token.Issuer) *Fixture {
	file := func(secret string) string {
		path := filepath.Join(t.TempDir(), "secret.txt")
		if err := os.WriteFile(path, []byte(secret), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}

	for n := range issuers {
		i := &issuers[n]
		i.SecretFiles = []string{file(AppSecret)}
		if i.Webhook != nil {
			i.Webhook.SecretFiles = []string{file(OtherSecret)}
		}
		if i.Keycloak != nil {
			i.Keycloak.SecretFile = file(OtherSecret)
		}
	}
	return Start(t, func(c *Setup) { c.Tokens.Issuers = issuers })
}

// LogoutToken returns an OIDC back-channel logout token of the development issuer.
func (f *Fixture) LogoutToken(p devissuer.Params) string {
	p.Claims = map[string]any{"events": map[string]any{"http://schemas.openid.net/event/backchannel-logout": map[string]any{}}}
	p.TTL = 2 * time.Minute
	return f.Mint(p)
}

// The issuer name and the HMAC secret of an application that issues its own tokens.
const (
	AppIssuer = "https://app.example"
	AppSecret = "super-secret"
)

// Sign returns a token of [AppIssuer]. The claims in body, a JSON object, override the defaults; null removes a claim,
// and the member "header" sets JOSE headers.
func Sign(t *testing.T, body string) string {
	t.Helper()
	claims := jwt.MapClaims{"iss": AppIssuer, "aud": "shop", "jti": "canary", "iat": Noon.Add(-time.Minute).Unix(), "exp": Noon.Add(time.Hour).Unix()}
	var given struct {
		Header map[string]any
	}
	if err := errors.Join(json.Unmarshal([]byte(body), &given), json.Unmarshal([]byte(body), &claims)); err != nil {
		t.Fatal(err)
	}
	delete(claims, "header")
	maps.DeleteFunc(claims, func(_ string, v any) bool { return v == nil })

	token := jwt.NewWithClaims(jwt.SigningMethodHS256, claims)
	maps.Copy(token.Header, given.Header)
	var key any = []byte(AppSecret)
	token.Method = jwt.GetSigningMethod(token.Header["alg"].(string))
	if token.Method == jwt.SigningMethodNone {
		key = jwt.UnsafeAllowNoneSignatureType
	}
	text, err := token.SignedString(key)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// MintJSON is [Fixture.Mint] with the parameters as JSON, named as in MintTokenRequest.
func (f *Fixture) MintJSON(body string) string {
	f.Helper()
	var m struct {
		Sub, Sid, TTL, Alg string
		IAT                time.Time
		Claims             map[string]any
	}
	if err := json.Unmarshal([]byte(body), &m); err != nil {
		f.Fatal(err)
	}

	p := devissuer.Params{Sub: m.Sub, Sid: m.Sid, Alg: m.Alg, IssuedAt: m.IAT, Claims: m.Claims}
	if m.TTL != "" {
		var err error
		if p.TTL, err = time.ParseDuration(m.TTL); err != nil {
			f.Fatal(err)
		}
	}
	return f.Mint(p)
}
