package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"errors"
	"maps"
	"sync"
	"time"

	"github.com/golang-jwt/jwt/v5"
)

const (
	seenTokens      = 1000
	poolTokens      = 24_000 // the default memory holds less than a third of them
	requestAudience = "shop"
)

// tokenPool has the tokens of one shape and algorithm.
type tokenPool struct {
	shape, alg string
	keys       jwt.Keyfunc
	tokens     []string // nobody has revoked them
	revoked    []string // by id, by user and by session
}

func revokedUser(i int) string    { return "user-" + key(i) }
func revokedSession(i int) string { return "session-" + key(i) }

// newTokenPools signs n tokens with HS256, and n with ES256.
func newTokenPools(shape string, n int) ([]*tokenPool, error) {
	secret := make([]byte, 32)
	_, _ = rand.Read(secret) // never fails
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	var hs, es *tokenPool
	var other error
	var signing sync.WaitGroup
	signing.Go(func() { hs, other = newTokenPool(shape, n, jwt.SigningMethodHS256, secret, secret) })
	es, err = newTokenPool(shape, n, jwt.SigningMethodES256, private, private.Public())
	signing.Wait()
	return []*tokenPool{hs, es}, errors.Join(err, other)
}

func newTokenPool(shape string, n int, method jwt.SigningMethod, private, public any) (*tokenPool, error) {
	byID := map[string]any{"k1": public}
	p := &tokenPool{shape: shape, alg: method.Alg(), keys: func(t *jwt.Token) (any, error) {
		kid, _ := t.Header["kid"].(string)
		return byID[kid], nil
	}}
	revoked := []jwt.MapClaims{{"jti": key(1)}, {"sub": revokedUser(1)}, {"sid": revokedSession(1)}}
	for i := range n + len(revoked) {
		claims := requestClaims(shape, absentFrom+i)
		if i >= n {
			maps.Copy(claims, revoked[i-n])
		}
		t := jwt.NewWithClaims(method, claims)
		t.Header["kid"] = "k1"
		raw, err := t.SignedString(private)
		if err != nil {
			return nil, err
		}
		p.tokens = append(p.tokens, raw)
	}
	p.tokens, p.revoked = p.tokens[:n], p.tokens[n:]
	return p, nil
}

// requestClaims returns the claims of a token. A small one has what the checks need, a usual one is an access token of
// RFC 9068, and a large one also has a profile and nested roles, as from Keycloak.
func requestClaims(shape string, i int) jwt.MapClaims {
	now := time.Now().Unix()
	c := jwt.MapClaims{
		"iss": issuer, "aud": requestAudience, "sub": "user-" + key(i), "jti": key(i), "sid": "session-" + key(i),
		"iat": now - 60, "exp": now + 1800,
	}
	if shape != "small" {
		maps.Copy(c, jwt.MapClaims{"client_id": "web", "scope": "openid profile orders", "auth_time": now - 600})
	}
	if shape == "large" {
		roles := func(names ...string) map[string]any { return map[string]any{"roles": names} }
		maps.Copy(c, jwt.MapClaims{
			"aud": []string{requestAudience, "account"}, "typ": "Bearer", "azp": "web", "acr": "1",
			"allowed-origins": []string{"https://shop.example", "https://admin.shop.example"},
			"realm_access":    roles("default-roles-shop", "offline_access", "uma_authorization", "customer"),
			"resource_access": map[string]any{
				"shop": roles("read-orders", "write-orders"), "account": roles("manage-account", "view-profile"),
			},
			"email_verified": true, "name": "Ann Example", "given_name": "Ann", "family_name": "Example",
			"preferred_username": key(i)[:8], "email": key(i)[:8] + "@shop.example",
		})
	}
	return c
}
