package revokdjwt

import (
	"context"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/leaktest"
	"github.com/revokd/revokd/internal/token"
)

// TestMain runs the tests, and fails if they leak goroutines.
func TestMain(m *testing.M) { os.Exit(leaktest.Run(m)) }

const issuer = "https://issuer.test"

// now is the fixed time of the test verifiers.
var now = time.Unix(1_800_000_000, 0)

// testIssuer signs tokens with an ES256 key, and has a configuration that verifies them.
type testIssuer struct {
	key     *ecdsa.PrivateKey
	cfg     Config
	checked []*revocation.Claims // the arguments of cfg.Allow so far
}

// newTestIssuer returns an issuer with a new key. Its check refuses the token ids "revoked" and "unknown".
func newTestIssuer(t *testing.T) *testIssuer {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatalf("ecdsa.GenerateKey: %v", err)
	}
	i := &testIssuer{key: key}
	i.cfg = Config{
		Keys:       func(*jwt.Token) (any, error) { return &key.PublicKey, nil },
		Algorithms: []string{"ES256"}, Issuer: issuer, Now: func() time.Time { return now },
		Allow: func(c *revocation.Claims) error {
			i.checked = append(i.checked, c)
			switch jti, _ := c.Lookup("jti").AsString(); jti {
			case "revoked":
				return client.ErrRevoked
			case "unknown":
				return client.ErrUnknown
			}
			return nil
		},
	}
	return i
}

func (i *testIssuer) verifier(t *testing.T) *Verifier {
	t.Helper()
	v, err := New(i.cfg)
	if err != nil {
		t.Fatalf("New: %v", err)
	}
	return v
}

// mint returns a token of alice for the audience "web" that is valid for a minute. claims adds or replaces claims, and
// a nil value removes one.
func (i *testIssuer) mint(t *testing.T, claims jwt.MapClaims) string {
	t.Helper()
	all := jwt.MapClaims{"iss": issuer, "sub": "alice", "aud": "web", "iat": now.Unix() - 10, "exp": now.Unix() + 60}
	for k, v := range claims {
		all[k] = v
		if v == nil {
			delete(all, k)
		}
	}
	tok := jwt.NewWithClaims(jwt.SigningMethodES256, all)
	tok.Header["kid"] = "k1"
	raw, err := tok.SignedString(i.key)
	if err != nil {
		t.Fatalf("SignedString: %v", err)
	}
	return raw
}

// sign signs a header and a payload as they are.
func (i *testIssuer) sign(t *testing.T, header, payload string) string {
	t.Helper()
	text := base64.RawURLEncoding.EncodeToString([]byte(header)) + "." +
		base64.RawURLEncoding.EncodeToString([]byte(payload))
	sig, err := jwt.SigningMethodES256.Sign(text, i.key)
	if err != nil {
		t.Fatalf("Sign: %v", err)
	}
	return text + "." + base64.RawURLEncoding.EncodeToString(sig)
}

// Verify returns the parsed token and its claims for revocation, and checks those once. Claims verifies without that
// check.
func TestVerifyReturnsCheckedClaims(t *testing.T) {
	i := newTestIssuer(t)
	raw := i.mint(t, jwt.MapClaims{"jti": "t1"})
	got, err := i.verifier(t).Verify(t.Context(), raw)
	if err != nil || !got.Valid || got.Token.Claims.(jwt.MapClaims)["sub"] != "alice" {
		t.Fatalf("Verify = %+v, %v; want a valid token of alice", got, err)
	}
	if len(i.checked) != 1 || i.checked[0] != got.Revocation {
		t.Fatalf("Allow was called with %v, want one call with the returned claims", i.checked)
	}

	// The claims include the key id, and the hash of the token without its signature.
	sum := sha256.Sum256([]byte(raw[:strings.LastIndexByte(raw, '.')]))
	for name, want := range map[string]string{
		"iss": issuer, "sub": "alice", "jti": "t1", "aud": "web", revocation.HeaderKID: "k1",
		"token.sha256": hex.EncodeToString(sum[:]),
	} {
		if s, _ := got.Revocation.Lookup(name).AsString(); s != want {
			t.Errorf("%s is %q, want %q", name, s, want)
		}
	}
}

// Verify refuses each kind of bad token with its own error. Only a token that is otherwise valid reaches the revocation
// check.
func TestVerifyRefusesBadTokens(t *testing.T) {
	i := newTestIssuer(t)
	i.cfg.Audience = []string{"web"}
	v := i.verifier(t)
	exp := now.Unix() + 60
	good := i.mint(t, nil)
	other := newTestIssuer(t)
	for _, c := range []struct {
		name, raw  string
		want       error
		callsAllow bool // whether Allow is called
	}{
		{name: "revoked", raw: i.mint(t, jwt.MapClaims{"jti": "revoked"}), want: client.ErrRevoked, callsAllow: true},
		{name: "unknown", raw: i.mint(t, jwt.MapClaims{"jti": "unknown"}), want: client.ErrUnknown, callsAllow: true},
		{
			name: "expired and revoked",
			raw:  i.mint(t, jwt.MapClaims{"jti": "revoked", "exp": now.Unix() - 1}),
			want: jwt.ErrTokenExpired,
		},
		{name: "nbf ahead", raw: i.mint(t, jwt.MapClaims{"nbf": now.Unix() + 61}), want: jwt.ErrTokenNotValidYet},
		{
			name: "a minute early, revoked",
			raw:  i.mint(t, jwt.MapClaims{"nbf": now.Unix() + 60, "jti": "revoked"}),
			want: client.ErrRevoked, callsAllow: true,
		},
		{name: "without exp", raw: i.mint(t, jwt.MapClaims{"exp": nil}), want: jwt.ErrTokenRequiredClaimMissing},
		{
			name: "another issuer", raw: i.mint(t, jwt.MapClaims{"iss": "https://other.test"}),
			want: jwt.ErrTokenInvalidIssuer,
		},
		{name: "another audience", raw: i.mint(t, jwt.MapClaims{"aud": "mobile"}), want: jwt.ErrTokenInvalidAudience},
		{name: "another key", raw: other.mint(t, nil), want: jwt.ErrTokenSignatureInvalid},
		{name: "no token", raw: "", want: token.ErrMalformed},
		{
			name: "alg is none",
			raw: base64.RawURLEncoding.EncodeToString([]byte(`{"alg":"none"}`)) + "." +
				strings.Split(good, ".")[1] + ".",
			want: token.ErrUnsigned,
		},
		{name: "another spelling of the signature", raw: flipUnusedBit(good), want: token.ErrMalformed},
		{
			name: "jti twice",
			raw: i.sign(t, `{"alg":"ES256"}`,
				fmt.Sprintf(`{"iss":%q,"aud":"web","exp":%d,"jti":"revoked","jti":"t"}`, issuer, exp)),
			want: token.ErrDuplicateClaim,
		},
		{
			name: "alg twice",
			raw: i.sign(t, `{"alg":"none","alg":"ES256"}`,
				fmt.Sprintf(`{"iss":%q,"aud":"web","exp":%d}`, issuer, exp)),
			want: token.ErrDuplicateClaim,
		},
		{
			name: "has a critical header extension",
			raw: i.sign(t, `{"alg":"ES256","crit":["b64"],"b64":false}`,
				fmt.Sprintf(`{"iss":%q,"aud":"web","exp":%d}`, issuer, exp)),
			want: token.ErrMalformed,
		},
		{name: "too long", raw: i.mint(t, jwt.MapClaims{"pad": strings.Repeat("x", 64<<10)}), want: token.ErrTooLarge},
	} {
		i.checked = nil
		got, err := v.Verify(t.Context(), c.raw)
		if !errors.Is(err, c.want) || got != nil {
			t.Errorf("%s: Verify = %v, want %v", c.name, err, c.want)
		}
		if (len(i.checked) > 0) != c.callsAllow {
			t.Errorf("%s: Allow was called %d times, want a call: %t", c.name, len(i.checked), c.callsAllow)
		}
	}

	// Only ES256 is listed, so an HMAC token is refused too.
	for _, alg := range []*jwt.SigningMethodHMAC{jwt.SigningMethodHS256} {
		claims := jwt.MapClaims{"iss": issuer, "aud": "web", "exp": exp}
		raw, err := jwt.NewWithClaims(alg, claims).SignedString([]byte("the public key, to an attacker"))
		if err != nil {
			t.Fatalf("SignedString: %v", err)
		}
		if _, err := v.Verify(t.Context(), raw); !errors.Is(err, jwt.ErrTokenSignatureInvalid) {
			t.Errorf("Verify with an algorithm that is not listed = %v, want ErrTokenSignatureInvalid", err)
		}
	}
}

// flipUnusedBit flips an unused bit in the last base64 character of raw. A lenient decoder reads the same signature.
func flipUnusedBit(raw string) string {
	const alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"
	last := len(raw) - 1
	return raw[:last] + string(alphabet[strings.IndexByte(alphabet, raw[last])^1])
}

// Only the claim "iss" names the issuer, although encoding/json also decodes "ISS" into that field of a struct.
func TestIssuerClaimIsCaseSensitive(t *testing.T) {
	i := newTestIssuer(t)
	i.cfg.NewClaims = func() jwt.Claims { return new(jwt.RegisteredClaims) }
	raw := i.sign(t, `{"alg":"ES256"}`,
		fmt.Sprintf(`{"iss":"https://other.test","ISS":%q,"exp":%d}`, issuer, now.Unix()+60))
	_, err := i.verifier(t).Verify(t.Context(), raw)
	if !errors.Is(err, jwt.ErrTokenInvalidIssuer) || len(i.checked) > 0 {
		t.Errorf("Verify = %v after %d calls of Allow, want ErrTokenInvalidIssuer after none", err, len(i.checked))
	}
}

// Like a node, a Verifier can accept any issuer, only tokens without one, a pattern, or one issuer. In a pattern, *
// does not match a slash.
func TestIssuerSettingsSelectTokens(t *testing.T) {
	tenants := "https://login.test/*/v2.0"
	for _, c := range []struct {
		name   string
		change func(*Config)
		iss    any  // the token's iss; nil leaves it out
		ok     bool // Verify accepts the token
	}{
		{name: "any", change: func(c *Config) { c.Issuer, c.AnyIssuer = "", true }, iss: nil, ok: true},
		{
			name: "any", change: func(c *Config) { c.Issuer, c.AnyIssuer = "", true },
			iss: "https://shop.test/api/login", ok: true,
		},
		{name: "none", change: func(c *Config) { c.Issuer, c.NoIssuer = "", true }, iss: nil, ok: true},
		{name: "none", change: func(c *Config) { c.Issuer, c.NoIssuer = "", true }, iss: "", ok: true},
		{name: "none", change: func(c *Config) { c.Issuer, c.NoIssuer = "", true }, iss: issuer, ok: false},
		{name: "none", change: func(c *Config) { c.Issuer, c.NoIssuer = "", true }, iss: 7, ok: false},
		{name: "pattern", change: func(c *Config) { c.Issuer = tenants }, iss: "https://login.test/t1/v2.0", ok: true},
		{
			name: "pattern", change: func(c *Config) { c.Issuer = tenants }, iss: "https://login.test/t1/x/v2.0",
			ok: false,
		},
		{name: "one", change: func(*Config) {}, iss: nil, ok: false},
	} {
		i := newTestIssuer(t)
		c.change(&i.cfg)
		_, err := i.verifier(t).Verify(t.Context(), i.mint(t, jwt.MapClaims{"iss": c.iss, "jti": "t"}))
		var want error
		if !c.ok {
			want = jwt.ErrTokenInvalidClaims
		}
		if !errors.Is(err, want) {
			t.Errorf("issuer setting %q: Verify(iss %v) = %v, want %v", c.name, c.iss, err, want)
		}
	}
}

// If a token has no kid and Keys writes one into its header, the revocation check gets that id.
func TestKeysCanSupplyKeyID(t *testing.T) {
	i := newTestIssuer(t)
	i.cfg.Keys = func(t *jwt.Token) (any, error) {
		t.Header["kid"] = "k7"
		return &i.key.PublicKey, nil
	}
	raw := i.sign(t, `{"alg":"ES256"}`, fmt.Sprintf(`{"iss":%q,"exp":%d}`, issuer, now.Unix()+60))
	got, err := i.verifier(t).Verify(t.Context(), raw)
	if err != nil {
		t.Fatalf("Verify: %v", err)
	}
	if kid, _ := got.Revocation.Lookup(revocation.HeaderKID).AsString(); kid != "k7" {
		t.Errorf("key id = %q, want k7", kid)
	}
}

// "EdDSA" and "Ed25519" name the same algorithm. Listing either one accepts tokens with both.
func TestEdDSAHasTwoNames(t *testing.T) {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatalf("ed25519.GenerateKey: %v", err)
	}
	for _, listed := range []string{"EdDSA", "Ed25519"} {
		i := newTestIssuer(t)
		i.cfg.Algorithms, i.cfg.Keys = []string{listed}, func(*jwt.Token) (any, error) { return public, nil }
		for _, named := range []string{"EdDSA", "Ed25519"} {
			tok := jwt.NewWithClaims(jwt.SigningMethodEdDSA, jwt.MapClaims{"iss": issuer, "exp": now.Unix() + 60})
			tok.Header["alg"] = named
			raw, err := tok.SignedString(private)
			if err != nil {
				t.Fatalf("SignedString: %v", err)
			}
			if _, err := i.verifier(t).Verify(t.Context(), raw); err != nil {
				t.Errorf("Verify(alg %s) with %s listed = %v, want nil", named, listed, err)
			}
		}
	}
}

// If Keys fails with ErrUnknown, so does Verify. The middleware can then respond with 503 instead of 401.
func TestVerifyPassesOnErrUnknownFromKeys(t *testing.T) {
	i := newTestIssuer(t)
	i.cfg.Keys = func(*jwt.Token) (any, error) { return nil, fmt.Errorf("%w: no keys yet", client.ErrUnknown) }
	if _, err := i.verifier(t).Verify(t.Context(), i.mint(t, nil)); !errors.Is(err, client.ErrUnknown) {
		t.Errorf("Verify = %v, want ErrUnknown", err)
	}
}

// Verify returns the error of a context that has ended, even for a good token.
func TestVerifyFailsWithEndedContext(t *testing.T) {
	i := newTestIssuer(t)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := i.verifier(t).Verify(ctx, i.mint(t, nil)); !errors.Is(err, context.Canceled) {
		t.Errorf("Verify = %v, want context.Canceled", err)
	}
}

// New returns ErrConfig for a configuration that is incomplete, contradictory or unsafe.
func TestNewRefusesBadConfig(t *testing.T) {
	for name, change := range map[string]func(*Config){
		"no Allow":          func(c *Config) { c.Allow = nil },
		"no Keys":           func(c *Config) { c.Keys = nil },
		"no Algorithms":     func(c *Config) { c.Algorithms = nil },
		"algorithm none":    func(c *Config) { c.Algorithms = []string{"ES256", "none"} },
		"unknown algorithm": func(c *Config) { c.Algorithms = []string{"ES257"} },
		"no Issuer":         func(c *Config) { c.Issuer = "" },
		"two Issuers":       func(c *Config) { c.AnyIssuer = true },
		"any and none":      func(c *Config) { c.Issuer, c.AnyIssuer, c.NoIssuer = "", true, true },
		"leeway over 5 min": func(c *Config) { c.Leeway = 6 * time.Minute },
	} {
		i := newTestIssuer(t)
		change(&i.cfg)
		if _, err := New(i.cfg); !errors.Is(err, ErrConfig) {
			t.Errorf("%s: New = %v, want ErrConfig", name, err)
		}
	}
}

// New refuses a Config.NewClaims that returns neither a non-nil pointer nor a jwt.MapClaims. JSON cannot be decoded
// into such a value, so every token would look malformed. With the other values, a good token verifies.
func TestNewClaimsMustBeDecodable(t *testing.T) {
	type named struct{ jwt.MapClaims }
	for _, c := range []struct {
		claims jwt.Claims
		want   error
	}{
		{claims: nil, want: ErrConfig},
		{claims: jwt.RegisteredClaims{}, want: ErrConfig},
		{claims: named{jwt.MapClaims{}}, want: ErrConfig},
		{claims: (*jwt.RegisteredClaims)(nil), want: ErrConfig},
		{claims: &jwt.RegisteredClaims{}, want: nil},
		{claims: jwt.MapClaims{}, want: nil},
		{claims: &jwt.MapClaims{}, want: nil},
	} {
		i := newTestIssuer(t)
		i.cfg.NewClaims = func() jwt.Claims { return c.claims }
		v, err := New(i.cfg)
		if err == nil {
			_, err = v.Verify(t.Context(), i.mint(t, nil))
		}
		if !errors.Is(err, c.want) {
			t.Errorf("New and Verify with claims of type %T = %v, want %v", c.claims, err, c.want)
		}
	}
}

// If Keys returns a public key as an HMAC secret, the token is refused, because anybody could have signed it. That
// holds each time, and a real secret works before and after.
func TestPublicKeyIsNoSecret(t *testing.T) {
	var secret []byte
	cfg := newTestIssuer(t).cfg
	cfg.Algorithms, cfg.Keys = []string{"HS256"}, func(*jwt.Token) (any, error) { return secret, nil }
	v, err := New(cfg)
	if err != nil {
		t.Fatalf("New: %v", err)
	}

	const public = "MCowBQYDK2VwAyEAGb9ECWmEzf6FQbrBZ9w7lshQhqowtrbLDFw4rXAxZuE=" // an Ed25519 public key
	want := map[string]error{public: jwt.ErrTokenUnverifiable}
	for n, text := range []string{"a secret", public, public, "a secret"} {
		secret = []byte(text)
		claims := jwt.MapClaims{"iss": issuer, "exp": now.Unix() + 60}
		raw, err := jwt.NewWithClaims(jwt.SigningMethodHS256, claims).SignedString(secret)
		if err != nil {
			t.Fatalf("SignedString: %v", err)
		}
		if _, err := v.Verify(t.Context(), raw); !errors.Is(err, want[text]) {
			t.Errorf("Verify %d, with the secret %q = %v, want %v", n, text, err, want[text])
		}
	}
}
