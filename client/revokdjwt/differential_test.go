package revokdjwt

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	cryptorand "crypto/rand"
	"crypto/rsa"
	"encoding/base64"
	"errors"
	"fmt"
	"math/big"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/sweep"
	"github.com/revokd/revokd/internal/token"
)

// reference is what Verifier.Verify must do, apart from the revocation check. It has no cache: golang-jwt parses and
// verifies the token for each request.
func reference(cfg Config, raw string) (*Token, error) {
	claims, err := token.ParseUnverified(raw)
	if err != nil {
		return nil, err
	}

	options := []jwt.ParserOption{
		jwt.WithValidMethods(cfg.Algorithms), jwt.WithStrictDecoding(), jwt.WithLeeway(cfg.Leeway),
		jwt.WithTimeFunc(cfg.Now), jwt.WithAudience(cfg.Audience...), jwt.WithoutClaimsValidation(),
	}
	if cfg.Issuer != "" {
		options = append(options, jwt.WithExpirationRequired(), jwt.WithIssuer(cfg.Issuer))
	}

	var into jwt.Claims = jwt.MapClaims{}
	if cfg.NewClaims != nil {
		into = cfg.NewClaims()
	}
	parsed, err := jwt.ParseWithClaims(raw, into, cfg.Keys, options...)
	if err != nil {
		return nil, err
	}

	err = jwt.NewValidator(options...).Validate(earlyNBFClaims{parsed.Claims, max(token.MaxEarly-cfg.Leeway, 0)})
	if err == nil && cfg.Issuer != "" && claims.Issuer() != cfg.Issuer {
		err = jwt.ErrTokenInvalidIssuer
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", jwt.ErrTokenInvalidClaims, err)
	}

	if kid, _ := parsed.Header["kid"].(string); kid != "" {
		claims.SetHeaderKID(kid)
	}
	return &Token{Token: parsed, Revocation: claims}, nil
}

// keyPair is a key that signs, and its public part.
type keyPair struct {
	method          jwt.SigningMethod
	private, public any
}

// keyPairs returns two keys each for HMAC, ECDSA, Ed25519 and RSA, in that order. So n^1 is the other key of the type
// of n.
var keyPairs = sync.OnceValue(func() (list []keyPair) {
	for i := range 8 {
		switch i / 2 {
		case 0:
			secret := []byte(cryptorand.Text())
			list = append(list, keyPair{jwt.SigningMethodHS256, secret, secret})
		case 1:
			k := must(ecdsa.GenerateKey(elliptic.P256(), cryptorand.Reader))
			list = append(list, keyPair{jwt.SigningMethodES256, k, k.Public()})
		case 2:
			k := ed25519.NewKeyFromSeed([]byte(cryptorand.Text() + "012345"))
			list = append(list, keyPair{jwt.SigningMethodEdDSA, k, k.Public()})
		case 3:
			k := must(rsa.GenerateKey(cryptorand.Reader, 1024))
			method := []jwt.SigningMethod{jwt.SigningMethodRS256, jwt.SigningMethodPS256}[i%2]
			list = append(list, keyPair{method, k, k.Public()})
		}
	}
	return list
})

var algorithms = []string{"HS256", "ES256", "EdDSA", "RS256", "PS256"}

// sign returns a JWT with exactly this header and payload.
func (p keyPair) sign(header, payload string) string {
	encode := base64.RawURLEncoding.EncodeToString
	text := encode([]byte(header)) + "." + encode([]byte(payload))
	return text + "." + encode(must(p.method.Sign(text, p.private)))
}

// clonePublic returns the public key at a new address, as from a key set that was fetched again.
func (p keyPair) clonePublic() any {
	switch k := p.public.(type) {
	case []byte:
		return slices.Clone(k)
	case ed25519.PublicKey:
		return slices.Clone(k)
	case *ecdsa.PublicKey:
		return must(ecdsa.ParseUncompressedPublicKey(k.Curve, must(k.Bytes())))
	case *rsa.PublicKey:
		return &rsa.PublicKey{N: new(big.Int).Set(k.N), E: k.E}
	}
	return nil
}

// overwrite copies the public key of p into the memory of key, which must have the same type.
func (p keyPair) overwrite(key any) {
	switch k := key.(type) {
	case []byte:
		copy(k, p.public.([]byte))
	case ed25519.PublicKey:
		copy(k, p.public.(ed25519.PublicKey))
	case *ecdsa.PublicKey:
		from := p.public.(*ecdsa.PublicKey)
		//lint:ignore SA1019 programs still do this
		_, _ = k.X.Set(from.X), k.Y.Set(from.Y)
	case *rsa.PublicKey:
		k.N.Set(p.public.(*rsa.PublicKey).N)
	}
}

// customClaims is an application's claims type whose validation depends on more than the token: it fails while *closed
// is true.
type customClaims struct {
	jwt.RegisteredClaims
	Roles  []string `json:"roles"`
	closed *bool
}

func (c *customClaims) Validate() error {
	if *c.closed {
		return errors.New("the shop is closed")
	}
	return nil
}

// pick returns a random element of list.
func pick[T any](r *rand.Rand, list ...T) T { return list[r.IntN(len(list))] }

// randomToken returns a token of one of the keyPairs. Most parts are usual, and some are odd.
func randomToken(r *rand.Rand, id int) string {
	mostly := func(usual string, odd ...string) string {
		if r.IntN(9) > 0 {
			return usual
		}
		return pick(r, odd...)
	}
	at := func(name string, seconds int) string { return fmt.Sprintf(`,%q:%d`, name, now.Unix()+int64(seconds)) }
	n := r.IntN(len(keyPairs()))
	p := keyPairs()[n]
	header := mostly(`{"alg":"`+p.method.Alg()+`"`, `{"alg":"HS512"`, `{"alg":"XX"`, `{"ALG":"HS256"`) +
		mostly(fmt.Sprintf(`,"kid":"%d"`, n), ``, `,"kid":""`, `,"kid":null`) +
		mostly(``, `,"x5c":["a",{"b":1}]`, `,"n":1e999`) + `}`
	raw := p.sign(header, fmt.Sprintf(`{"jti":"t%d","roles":["a","b"],"o":{"l":[1,{"x":null}]}`, id)+
		mostly(`,"iss":"`+issuer+`"`, ``, `,"iss":7`, `,"iss":"other","ISS":"`+issuer+`"`)+
		mostly(`,"aud":"web"`, ``, `,"aud":["x","web"]`, `,"aud":["web",1]`, `,"aud":"x"`, `,"AUD":"web"`)+
		mostly(at("exp", 3), ``, `,"exp":0`, `,"exp":null`, `,"exp":"1"`, `,"exp":1e18`,
			at("exp", 2)+".7", at("EXP", 2))+
		mostly(pick(r, ``, at("nbf", 59)), `,"nbf":0`, `,"nbf":-5`, `,"nbf":true`, at("nbf", 61)+".5", at("nbf", 89))+
		mostly(``, `,"jti":"twice"`, `,"JTI":"t0"`, `,"n":1e999`, `,"n":9007199254740993`, `,"s":"\ud83d\ude00\n"`,
			`,"act":{"sub":"agent","act":{"sub":"first"}}`, `,"s":"\ud800"`, `,"sub":5`)+`}`)
	return mostly(raw, raw[:len(raw)-8]+"AAAAAAAA", raw+"\n", raw[:len(raw)-1])
}

// The cache changes no result. While the time, the keys and the revocations change at random, the error, the claims and
// the token that Keys sees are those of reference, which uses golang-jwt alone. Each result is then overwritten, to
// show that it shares no memory with the cache.
func TestSameAsGolangJWT(t *testing.T) {
	var passed, refused int
	seeds := sweep.Size(t, 25, 100)
	for seed := range uint64(seeds) {
		r := rand.New(rand.NewPCG(seed, 38))
		clock, closed, revoked := now, false, map[string]bool{}
		keys := map[string]any{}
		for n, p := range keyPairs() {
			keys[fmt.Sprint(n)] = p.clonePublic()
		}

		var saw []string // the tokens that Keys has seen in this request
		// writes names the part of the token that Keys modifies, if any.
		writes := pick(r, "", "", "", "header", "claims", "nested", "signature")
		cfg := Config{
			Algorithms: algorithms, Issuer: pick(r, issuer, issuer, ""), Audience: pick(r, nil, []string{"web"}),
			Leeway: pick(r, 0, 1500*time.Millisecond, 90*time.Second), Now: func() time.Time { return clock },
			Remember: pick[int64](r, 0, 0, 0, 400<<10, -1),
			NewClaims: pick(r, nil, nil, nil, func() jwt.Claims { return &customClaims{closed: &closed} },
				func() jwt.Claims { return jwt.MapClaims{"aud": "web"} }),
			Allow: func(c *revocation.Claims) error {
				if jti, _ := c.Lookup("jti").AsString(); revoked[jti] {
					return client.ErrRevoked
				}
				return nil
			},
			Keys: func(t *jwt.Token) (any, error) {
				saw = append(saw, fmt.Sprintf("%v %v %v %v %v %T%[6]v",
					t.Raw, t.Method.Alg(), t.Header, t.Signature, t.Valid, t.Claims))
				kid, _ := t.Header["kid"].(string)
				switch m, isMap := t.Claims.(jwt.MapClaims); {
				case writes == "header" && clock.After(now):
					t.Header["kid"] = fmt.Sprint("found at ", clock.Unix())
				case writes == "claims" && isMap:
					m["exp"] = float64(now.Unix() + 1)
				case writes == "nested" && isMap:
					m["roles"].([]any)[0] = "admin"
				case writes == "signature" && closed:
					t.Signature[0]++
				}
				if kid == "" {
					var set jwt.VerificationKeySet
					for n := range keyPairs() {
						set.Keys = append(set.Keys, keys[fmt.Sprint(n)])
					}
					return set, nil
				}
				if keys[kid] == nil {
					return nil, client.ErrUnknown
				}
				return keys[kid], nil
			},
		}

		cfg.AnyIssuer = cfg.Issuer == ""
		v := must(New(cfg))
		var tokens []string
		for id := range 6 {
			tokens = append(tokens, randomToken(r, id))
		}

		for step := range 100 {
			n := r.IntN(len(keyPairs()))
			kid, own, other := fmt.Sprint(n), keyPairs()[n], keyPairs()[n^1]
			// Perhaps change the clock, a key, a revocation, or the outcome of customClaims.Validate.
			switch r.IntN(16) {
			case 0, 1, 2:
				clock = now.Add(pick[time.Duration](r, -2, -1, 0, 0, 1, 2, 3, 4, 93)*time.Second +
					pick(r, -1, 0, 0, time.Second/2))
			case 3:
				keys[kid] = pick[any](r, nil, other.clonePublic(), jwt.VerificationKeySet{}, "no key")
			case 4:
				pick(r, own, other).overwrite(keys[kid])
			case 5, 6:
				keys[kid] = pick(r, own.clonePublic(),
					any(jwt.VerificationKeySet{Keys: []jwt.VerificationKey{other.public, own.public}}))
			case 7:
				revoked[fmt.Sprint("t", n)] = r.IntN(2) == 0
			case 8:
				closed = r.IntN(3) == 0
			}

			// Give the same token to the reference and to the verifier.
			raw := pick(r, tokens...)
			saw = nil
			want, wantErr := reference(cfg, raw)
			wantSaw := saw
			saw = nil
			got, err := v.Verify(t.Context(), raw)
			if wantErr == nil {
				wantErr = cfg.Allow(want.Revocation)
			}

			where := fmt.Sprintf("seed %d, step %d", seed, step)
			if !sameError(err, wantErr) || !slices.Equal(saw, wantSaw) {
				t.Fatalf("%s: %v, and Keys saw %v; want %v, %v", where, err, saw, wantErr, wantSaw)
			}
			if err != nil {
				refused++
				continue
			}
			passed++
			sameClaims := reflect.DeepEqual(got.Revocation.Copy(), want.Revocation.Copy())
			sameToken := reflect.DeepEqual(got.Token, want.Token)
			if !sameClaims || !sameToken {
				t.Fatalf("%s: the verifier returns the token %+v and the claims %+v, want %+v and %+v",
					where, got.Token, got.Revocation, want.Token, want.Revocation)
			}
			overwriteResult(got)
		}
	}

	// Each outcome must make up a fifth of the steps, or the comparison would prove little.
	if passed < 20*seeds || refused < 20*seeds {
		t.Errorf("%d requests passed and %d were refused, want at least %d of each", passed, refused, 20*seeds)
	}
}

// sameError compares the texts, and all that errors.Is can find.
func sameError(a, b error) bool {
	if a == nil || b == nil {
		return a == b
	}
	return a.Error() == b.Error() && slices.Equal(causes(a), causes(b))
}

// causes returns the type and text of each innermost error that err wraps.
func causes(err error) (list []string) {
	switch err := err.(type) {
	case interface{ Unwrap() error }:
		return causes(err.Unwrap())
	case interface{ Unwrap() []error }:
		for _, e := range err.Unwrap() {
			list = append(list, causes(e)...)
		}
		return list
	}
	return []string{strings.TrimSpace(fmt.Sprintf("%T %[1]v", err))}
}

// overwriteResult overwrites everything in t that a caller can reach. If the cache shared any of it, later requests
// would show it.
func overwriteResult(t *Token) {
	for _, name := range []string{"jti", "iss", "exp", "/o/l", "a new one"} {
		_ = t.Revocation.Set(name, revocation.String("spoilt"))
	}
	_ = t.Revocation.SetStrings("roles", "spoilt")
	t.Revocation.SetHeaderKID("spoilt")
	if t.Token == nil {
		return
	}
	clear(t.Header)
	clear(t.Signature)
	switch c := t.Claims.(type) {
	case jwt.MapClaims:
		clear(c["roles"].([]any))
		clear(c["o"].(map[string]any)["l"].([]any)[1].(map[string]any))
		clear(c)
	case *customClaims:
		clear(c.Roles)
	}
}
