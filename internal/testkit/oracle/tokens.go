package oracle

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"time"
)

const (
	// Secret signs the tokens of all issuers.
	Secret = "the secret of the oracle's issuers, of 32 bytes or more"
	// Lifetime is the time from iat to exp in every token.
	Lifetime = time.Hour

	entra = "https://login.entra.test/acme/v2.0"
)

// framework describes the tokens of one web framework or identity provider. An empty claim name means that they lack
// that claim.
type framework struct {
	issuer                        string
	user, session, client, tenant string
	numbers                       bool // numeric user ids are JSON numbers, not strings
	jti, kid, groups, version     bool // whether tokens have a jti, a kid, groups and roles, and the claim ver
	noIat                         bool
}

// multiTenant lists the frameworks whose tokens have a tenant_id, to which a writer can be scoped.
var multiTenant = []framework{
	{ // Keycloak
		issuer: "https://keycloak.test/realms/shop", user: "sub", session: "sid", client: "azp", tenant: "tenant_id",
		jti: true, kid: true, groups: true,
	},
	{ // an application's own login
		issuer: "https://shop.test", user: "sub", session: "sid", client: "client_id", tenant: "tenant_id",
		jti: true, kid: true, groups: true, version: true,
	},
	{issuer: "https://nest.test", user: "userId", tenant: "tenant_id", numbers: true, version: true},
	{issuer: "https://supabase.test/auth/v1", user: "sub", session: "session_id", tenant: "tenant_id", kid: true},
	{issuer: "https://dotnet.test", user: "nameid", tenant: "tenant_id", jti: true, groups: true},
}

var frameworks = append([]framework{
	{issuer: "https://auth0.test/", user: "sub", client: "azp", tenant: "org_id", kid: true},
	{issuer: entra, user: "oid", session: "sid", client: "appid", tenant: "tid", kid: true, groups: true},
	{issuer: "https://cognito.test/pool", user: "sub", session: "origin_jti", client: "client_id", jti: true, kid: true},
	{issuer: "https://laravel.test/api/login", user: "sub", numbers: true, jti: true},
	{issuer: "https://go.test", user: "userID", session: "sessionId", client: "clientId", tenant: "tenantId", jti: true},
	{user: "user_id", numbers: true, jti: true, version: true}, // Django with Simple JWT
	{user: "id", numbers: true}, // Express with jsonwebtoken
	{user: "sub", noIat: true},  // FastAPI with PyJWT
}, multiTenant...)

// Sign returns a JWT with these claims. KeyClaim goes into the header.
func Sign(typ string, claims Claims) string {
	header := Claims{"alg": "HS256", "typ": typ}
	payload := maps.Clone(claims)
	if kid := claims[KeyClaim]; kid != nil {
		header["kid"] = kid
		delete(payload, KeyClaim)
	}

	part := func(c Claims) string {
		b, _ := json.Marshal(c) // cannot fail for strings, numbers, lists and maps
		return base64.RawURLEncoding.EncodeToString(b)
	}
	text := part(header) + "." + part(payload)
	mac := hmac.New(sha256.New, []byte(Secret))
	mac.Write([]byte(text))
	return text + "." + base64.RawURLEncoding.EncodeToString(mac.Sum(nil))
}

// issue sets a token's iat and exp, and signs it. If at is not a whole second, iat gets a fraction.
func (f framework) issue(t *Token, at time.Time) {
	switch {
	case f.noIat:
		at = at.Truncate(time.Second)
	case at.Nanosecond() == 0:
		t.Claims["iat"] = at.Unix()
	default:
		at = at.Truncate(time.Millisecond)
		t.Claims["iat"] = json.Number(fmt.Sprintf("%d.%03d", at.Unix(), at.UnixMilli()%1000))
	}

	t.Claims["exp"] = at.Add(Lifetime).Unix()
	t.Issued = At(at)
	t.Text = Sign("JWT", t.Claims)
}
