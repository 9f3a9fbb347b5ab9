package revokdjwt

import (
	"fmt"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/internal/revocation"
)

// BenchmarkClaims times Claims for new and for cached tokens, beside golang-jwt alone. It is meant for profiling. The
// scenario "request" in bench/ also covers the revocation check and other libraries.
func BenchmarkClaims(b *testing.B) {
	secret := []byte("0123456789abcdef0123456789abcdef")
	keys := func(*jwt.Token) (any, error) { return secret, nil }
	tokens := make([]string, 1<<15) // more than fit into the cache
	for i := range tokens {
		id := fmt.Sprintf("%036d", i)
		t := jwt.NewWithClaims(jwt.SigningMethodHS256, jwt.MapClaims{
			"iss": issuer, "sub": "user-" + id, "jti": id, "sid": "session-" + id, "client_id": "web", "aud": "shop",
			"scope": "openid orders", "iat": time.Now().Unix(), "exp": time.Now().Unix() + 3600,
		})
		t.Header["kid"] = "k1"
		tokens[i] = must(t.SignedString(secret))
	}

	b.Run("golang-jwt", func(b *testing.B) {
		p := jwt.NewParser(jwt.WithValidMethods([]string{"HS256"}), jwt.WithIssuer(issuer))
		for i := 0; b.Loop(); i++ {
			must(p.Parse(tokens[i%1000], keys))
		}
	})

	for _, use := range []struct {
		name   string
		tokens int
	}{{"new", len(tokens)}, {"seen", 1000}} {
		b.Run(use.name, func(b *testing.B) {
			allow := func(*revocation.Claims) error { return nil }
			v := must(New(Config{Allow: allow, Keys: keys, Algorithms: []string{"HS256"}, Issuer: issuer}))
			ctx := b.Context()
			for i := 0; b.Loop(); i++ {
				must(v.Verify(ctx, tokens[i%use.tokens]))
			}
		})
	}
}

// must returns v, and panics if err is not nil.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
