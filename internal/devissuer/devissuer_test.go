package devissuer

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/token"
)

var now = time.Date(2026, 6, 1, 12, 0, 0, 250e6, time.UTC)

// sharedIssuer is created only once, because generating its RSA key is slow.
var sharedIssuer = sync.OnceValues(New)

func newVerifier(t *testing.T, i *Issuer) *token.Verifier {
	t.Helper()
	v, err := token.NewVerifier(token.Config{Issuers: []token.Issuer{i.TokenIssuer()}})
	if err != nil {
		t.Fatal(err)
	}
	return v
}

// A minted token of each algorithm has the requested claims, and verifies with keys that went through Marshal and
// Unmarshal.
func TestMintedTokensVerify(t *testing.T) {
	made, err := sharedIssuer()
	if err != nil {
		t.Fatal(err)
	}
	read, err := Unmarshal(made.Marshal())
	if err != nil {
		t.Fatal(err)
	}
	v := newVerifier(t, read)

	for _, alg := range append(Algorithms(), "") {
		raw, err := made.Mint(Params{Sub: "alice", Sid: "s1", Alg: alg, Claims: map[string]any{"role": "x", "ver": 7}}, now)
		if err != nil {
			t.Fatalf("Mint with alg %q = %v, want nil", alg, err)
		}
		tok, err := v.Verify(t.Context(), raw, token.Options{Now: now.UnixMilli()})
		if err != nil {
			t.Fatalf("Verify with alg %q = %v, want nil", alg, err)
		}

		iat, _ := tok.Claims.IssuedAt()
		exp, _ := tok.Claims.ExpiresAt()
		if iat != now.Truncate(time.Second).UnixMilli() || exp-iat != DefaultTTL.Milliseconds() || tok.Issuer != Name {
			t.Fatalf("alg %q: iat %d, exp %d, iss %q; want now in whole seconds, %s later, and %q",
				alg, iat, exp, tok.Issuer, DefaultTTL, Name)
		}
		for name, want := range map[string]string{"sub": "alice", "sid": "s1", "role": "x"} {
			if got, _ := tok.Claims.Lookup(name).AsString(); got != want {
				t.Fatalf("alg %q: the claim %s = %q, want %q", alg, name, got, want)
			}
		}
		if n, ok := tok.Claims.Lookup("ver").AsInt(); !ok || n != 7 {
			t.Fatalf("alg %q: the claim ver = %d, want the integer 7", alg, n)
		}
		kid, jti := tok.Claims.Lookup(revocation.HeaderKID), tok.Claims.Lookup("jti")
		if kid.Kind() != revocation.KindString || jti.Kind() != revocation.KindString {
			t.Fatalf("alg %q: kid = %v and jti = %v, want two strings", alg, kid, jti)
		}
	}
}

// An explicit Params.IssuedAt keeps its milliseconds in the token's iat.
func TestMintKeepsMillisecondsOfIssuedAt(t *testing.T) {
	i, err := sharedIssuer()
	if err != nil {
		t.Fatal(err)
	}
	raw, err := i.Mint(Params{IssuedAt: now}, now)
	if err != nil {
		t.Fatal(err)
	}

	tok, err := newVerifier(t, i).Verify(t.Context(), raw, token.Options{Now: now.UnixMilli()})
	if err != nil {
		t.Fatal(err)
	}
	if iat, _ := tok.Claims.IssuedAt(); iat != now.UnixMilli() {
		t.Fatalf("IssuedAt() of the minted token = %d ms, want %d", iat, now.UnixMilli())
	}
}

// Mint returns ErrInvalid for an unknown algorithm, a TTL out of range, a reserved claim, or a token that is too large.
func TestMintRejectsInvalidParams(t *testing.T) {
	i, err := sharedIssuer()
	if err != nil {
		t.Fatal(err)
	}

	for name, p := range map[string]Params{
		"unknown algorithm":  {Alg: "none"},
		"TTL below a second": {TTL: time.Millisecond},
		"TTL above 400 days": {TTL: 401 * 24 * time.Hour},
		"reserved claim iss": {Claims: map[string]any{"iss": "x"}},
		"reserved claim exp": {Claims: map[string]any{"exp": 1}},
		"token too large":    {Claims: map[string]any{"x": strings.Repeat("x", token.MaxSize)}},
		"reserved claim iat": {Claims: map[string]any{"iat": 1}},
	} {
		if _, err := i.Mint(p, now); !errors.Is(err, revocation.ErrInvalid) {
			t.Errorf("%s: Mint = %v, want ErrInvalid", name, err)
		}
	}
}

// The key set from JWKS contains no private key material, and verifies the tokens of all asymmetric algorithms.
func TestJWKSHasOnlyPublicKeys(t *testing.T) {
	i, err := sharedIssuer()
	if err != nil {
		t.Fatal(err)
	}

	// None of the private JWK parameters (RFC 7518, section 6) appears in the public set.
	var private struct{ Keys []map[string]any }
	if err := json.Unmarshal(i.Marshal(), &private); err != nil {
		t.Fatal(err)
	}
	for _, k := range private.Keys {
		for _, member := range []string{"d", "p", "q", "dp", "dq", "qi", "k"} {
			if secret, ok := k[member].(string); ok && bytes.Contains(i.JWKS(), []byte(secret)) {
				t.Fatalf("JWKS contains the parameter %q of the %v key, want only public ones", member, k["kty"])
			}
		}
	}

	// The public set is enough to verify tokens.
	v, err := token.NewVerifier(token.Config{Issuers: []token.Issuer{{Name: Name, KeysJSON: i.JWKS()}}})
	if err != nil {
		t.Fatal(err)
	}
	for _, alg := range []string{"EdDSA", "ES256", "RS256"} {
		raw, err := i.Mint(Params{Alg: alg}, now)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := v.Verify(t.Context(), raw, token.Options{Now: now.UnixMilli()}); err != nil {
			t.Errorf("Verify of an %s token with the public keys = %v, want nil", alg, err)
		}
	}
}

// Unmarshal returns ErrInvalid for anything but a complete set of keys.
func TestUnmarshalRejectsIncompleteKeys(t *testing.T) {
	for _, b := range []string{"", "{}", "[]", `{"keys":[{"kty":"OKP"}]}`, `{"keys":[]}`} {
		if _, err := Unmarshal([]byte(b)); !errors.Is(err, revocation.ErrInvalid) {
			t.Errorf("Unmarshal(%q) = %v, want ErrInvalid", b, err)
		}
	}
}

func Example() {
	issuer, err := New()
	if err != nil {
		panic(err)
	}
	raw, err := issuer.Mint(Params{Sub: "alice", TTL: time.Minute}, time.Now())
	if err != nil {
		panic(err)
	}
	fmt.Println(strings.Count(raw, "."))
	// Output: 2
}

// A token from MintWith verifies with the given secret, has the requested claims, and has no iss.
func TestMintWithSignsWithSecret(t *testing.T) {
	const secret = "super-secret"
	signed, err := MintWith([]byte(secret), Params{Sub: "1", TTL: time.Hour, Claims: map[string]any{"admin": true}}, now)
	if err != nil {
		t.Fatal(err)
	}

	var claims jwt.MapClaims
	key := func(*jwt.Token) (any, error) { return []byte(secret), nil }
	parser := jwt.NewParser(jwt.WithValidMethods([]string{"HS256"}), jwt.WithTimeFunc(func() time.Time { return now }))
	if _, err := parser.ParseWithClaims(signed, &claims, key); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]any{
		"sub": "1", "admin": true, "iat": float64(now.Unix()), "exp": float64(now.Unix() + 3600), "iss": nil,
	} {
		if claims[name] != want {
			t.Errorf("the claim %s = %v, want %v", name, claims[name], want)
		}
	}
}

// MintWith returns a FieldError for a PEM key as the secret, an algorithm other than HS256, or a negative TTL.
func TestMintWithRejectsInvalidArguments(t *testing.T) {
	const secret = "super-secret"
	for _, tc := range []struct {
		secret string
		p      Params
	}{
		{"-----BEGIN PUBLIC KEY-----", Params{}},
		{secret, Params{Alg: "ES256"}},
		{secret, Params{TTL: -time.Second}},
	} {
		var field *revocation.FieldError
		if _, err := MintWith([]byte(tc.secret), tc.p, now); !errors.As(err, &field) {
			t.Errorf("MintWith(%q, %+v) = %v, want a FieldError", tc.secret, tc.p, err)
		}
	}
}
