package revokdtest

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/rsa"
	"maps"
	"time"

	"github.com/golang-jwt/jwt/v5"
)

// Claims are claims of a token. A nil value removes the claim.
type Claims = map[string]any

// Token signs a token for a new session of the user, whose id may be a string or a number. By default the token has
// sub, sid, jti, iat and exp, and lives for an hour. The options of [New] override these defaults, and the given claims
// override both.
func (n *Node) Token(user any, claims ...Claims) string {
	n.t.Helper()
	c := &n.cfg
	now := time.Now()
	all := jwt.MapClaims{
		cmp.Or(c.domain.UserClaim, "sub"): user, cmp.Or(c.domain.SessionClaim, "sid"): rand.Text(), "jti": rand.Text(),
		"iat": now.Unix(), "exp": now.Add(cmp.Or(c.domain.TokenLifetime, time.Hour)).Unix(),
	}
	maps.Copy(all, c.claims)
	for _, more := range claims {
		maps.Copy(all, more)
	}
	maps.DeleteFunc(all, func(_ string, value any) bool { return value == nil })

	method, key := c.methodAndKey()
	raw, err := jwt.NewWithClaims(method, all).SignedString(key)
	if err != nil {
		n.t.Fatalf("revokdtest: sign a token: %v", err)
	}
	return raw
}

var signingMethodByCurve = map[string]jwt.SigningMethod{
	"P-256": jwt.SigningMethodES256, "P-384": jwt.SigningMethodES384, "P-521": jwt.SigningMethodES512,
}

// methodAndKey returns the signing method and the key for [Node.Token]. It need not handle unsupported keys, because
// the node does not start with one.
func (c *config) methodAndKey() (jwt.SigningMethod, any) {
	switch key := c.signingKey.(type) {
	case nil:
		return jwt.SigningMethodHS256, c.domain.Secret
	case *rsa.PrivateKey:
		return jwt.SigningMethodRS256, key
	case *ecdsa.PrivateKey:
		return signingMethodByCurve[key.Params().Name], key
	}
	return jwt.SigningMethodEdDSA, c.signingKey
}
