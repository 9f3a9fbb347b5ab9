package token

import (
	"bytes"
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/MicahParks/jwkset"
	"github.com/golang-jwt/jwt/v5"
	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/alloctest"
	"github.com/revokd/revokd/internal/testkit/leaktest"
	"github.com/revokd/revokd/internal/testkit/logtest"
	"github.com/revokd/revokd/internal/testkit/wait"
)

func TestMain(m *testing.M) { os.Exit(leaktest.Run(m)) }

const iss = "https://id.example"

var now = time.Date(2026, 6, 1, 12, 0, 0, 0, time.UTC)

// signer is a private key or a secret, with its algorithm and key id.
type signer struct {
	alg, kid string
	key      any
}

var (
	ed      = newSigner("EdDSA", "ed", must(ed25519Key()))
	ec256   = newSigner("ES256", "ec256", must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)))
	ec384   = newSigner("ES384", "ec384", must(ecdsa.GenerateKey(elliptic.P384(), rand.Reader)))
	ec521   = newSigner("ES512", "ec521", must(ecdsa.GenerateKey(elliptic.P521(), rand.Reader)))
	rs      = newSigner("RS256", "rs", must(rsa.GenerateKey(rand.Reader, 2048)))
	oct     = newSigner("HS256", "oct", bytes.Repeat([]byte{7}, 64))
	signers = []signer{ed, ec256, ec384, ec521, rs, oct}
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func ed25519Key() (ed25519.PrivateKey, error) {
	_, k, err := ed25519.GenerateKey(rand.Reader)
	return k, err
}

func newSigner(alg, kid string, key any) signer { return signer{alg, kid, key} }

// jwk returns the public key or the secret as a JWK. It has no alg, so the key's type decides which algorithms fit.
func (s signer) jwk() jwkset.JWKMarshal {
	k := s.key
	if p, ok := k.(crypto.Signer); ok {
		k = p.Public()
	}
	return must(jwkset.NewJWKFromKey(k, jwkset.JWKOptions{
		Marshal:  jwkset.JWKMarshalOptions{Private: true},
		Metadata: jwkset.JWKMetadataOptions{KID: s.kid, USE: jwkset.UseSig},
	})).Marshal()
}

func keySet(signers ...signer) []byte {
	var set jwkset.JWKSMarshal
	for _, s := range signers {
		set.Keys = append(set.Keys, s.jwk())
	}
	return must(json.Marshal(set))
}

// sign returns a token with exactly this header and payload, even if they are malformed.
func (s signer) sign(header, payload string) string {
	input := base64.RawURLEncoding.EncodeToString([]byte(header)) + "." +
		base64.RawURLEncoding.EncodeToString([]byte(payload))
	return input + "." + base64.RawURLEncoding.EncodeToString(must(jwt.GetSigningMethod(s.alg).Sign(input, s.key)))
}

func (s signer) header() string { return fmt.Sprintf(`{"alg":%q,"kid":%q,"typ":"JWT"}`, s.alg, s.kid) }

// token returns a token with the signer's usual header and the default payload.
func (s signer) token() string { return s.sign(s.header(), payload("")) }

// payload returns claims that are valid for an hour from now, followed by extra. Their values contain "canary", so that
// tests can detect a leak into an error or a log.
func payload(extra string) string {
	return fmt.Sprintf(`{"iss":%q,"sub":"canary-sub","jti":"canary-jti","iat":%d,"exp":%d%s}`, iss, now.Unix(),
		now.Add(time.Hour).Unix(), extra)
}

// verifyErr returns the error of verifying raw at the time now.
func verifyErr(t *testing.T, v *Verifier, raw string) error {
	_, err := v.Verify(t.Context(), raw, atNow)
	return err
}

// expectVerify checks that the error of verifying raw matches want, which may be nil. what describes the token.
func expectVerify(t *testing.T, v *Verifier, what, raw string, want error) {
	t.Helper()
	if err := verifyErr(t, v, raw); !errors.Is(err, want) {
		t.Errorf("Verify(%s) = %v, want %v", what, err, want)
	}
}

// newVerifier returns a verifier for iss with the keys of all signers. change, if not nil, edits the issuer first.
func newVerifier(t testing.TB, change func(*Issuer)) *Verifier {
	t.Helper()
	i := Issuer{
		Name: iss, KeysJSON: keySet(signers...),
		Algorithms: slices.Concat(asymmetricAlgorithms, hmacAlgorithms),
	}
	if change != nil {
		change(&i)
	}
	v, err := NewVerifier(Config{Issuers: []Issuer{i}})
	if err != nil {
		t.Fatal(err)
	}
	return v
}

// Each algorithm works with a key of its type, and is refused with keys of other types.
func TestAlgorithmNeedsMatchingKeyType(t *testing.T) {
	v := newVerifier(t, nil)
	for _, alg := range slices.Concat(asymmetricAlgorithms, hmacAlgorithms) {
		for _, s := range signers {
			s.alg = alg
			fits := key{key: publicKey(s.key)}.supportsAlg(alg)
			if !fits {
				raw := ed.sign(s.header(), payload("")) // any signature: the key must not even be tried
				expectVerify(t, v, alg+" with key "+s.kid, raw, ErrUnknownKey)
				continue
			}

			// The token verifies, and its result has the key id, the issuer and the token's hash.
			tok, err := v.Verify(t.Context(), s.token(), atNow)
			if err != nil {
				t.Errorf("Verify(%s with key %s) = %v, want nil", alg, s.kid, err)
				continue
			}
			if kid, _ := tok.Claims.Lookup(revocation.HeaderKID).AsString(); kid != s.kid || tok.Issuer != iss {
				t.Errorf("Verify(%s) gave kid %q and issuer %q, want %q and %q", alg, kid, tok.Issuer, s.kid, iss)
			}
			if tok.Claims.Lookup(revocation.TokenSHA256).Kind() != revocation.KindString {
				t.Errorf("Verify(%s) gave no claim token.sha256, want a string", alg)
			}
		}
	}
}

// Verify refuses each kind of invalid token with its own error, and reveals none of its claims.
func TestVerifyRefusesInvalidTokens(t *testing.T) {
	good := ed.token()
	parts := strings.Split(good, ".")
	public := must(x509.MarshalPKIXPublicKey(rs.key.(*rsa.PrivateKey).Public()))
	// confused uses the public RSA key as an HMAC secret. other has the id of ed, but another key.
	confused := signer{"HS256", "rs", pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: public})}
	other := newSigner("EdDSA", "ed", must(ed25519Key()))
	adminPayload := base64.RawURLEncoding.EncodeToString([]byte(payload(`,"admin":true`)))
	lastChanged := func(s string, to byte) string { return s[:len(s)-1] + string(to) }

	for name, c := range map[string]struct {
		raw    string
		change func(*Issuer)
		want   error
	}{
		"empty":              {raw: "", want: ErrMalformed},
		"two parts":          {raw: parts[0] + "." + parts[1], want: ErrMalformed},
		"four parts":         {raw: good + ".x", want: ErrMalformed},
		"empty header":       {raw: "." + parts[1] + "." + parts[2], want: ErrMalformed},
		"space":              {raw: good + " ", want: ErrMalformed},
		"line break":         {raw: parts[0] + "\n." + parts[1] + "." + parts[2], want: ErrMalformed},
		"break in signature": {raw: good[:len(good)-4] + "\r\n" + good[len(good)-4:], want: ErrMalformed},
		"padding":            {raw: good + "=", want: ErrMalformed},
		"trailing bits":      {raw: lastChanged(good, nextBase64Char(good[len(good)-1])), want: ErrMalformed},
		"no signature":       {raw: parts[0] + "." + parts[1] + ".", want: ErrUnsigned},
		"none":               {raw: ed.sign(`{"alg":"none"}`, payload("")), want: ErrUnsigned},
		"nOnE":               {raw: ed.sign(`{"alg":"nOnE"}`, payload("")), want: ErrUnsigned},
		"no alg":             {raw: ed.sign(`{"kid":"ed"}`, payload("")), want: ErrAlgorithm},
		"unknown alg":        {raw: ed.sign(`{"alg":"ES256K"}`, payload("")), want: ErrAlgorithm},
		"alg is no string":   {raw: ed.sign(`{"alg":5}`, payload("")), want: ErrMalformed},
		"alg not allowed": {
			raw: oct.token(), change: func(i *Issuer) { i.Algorithms = nil }, want: ErrAlgorithm,
		},
		"public key as a secret": {raw: confused.token(), want: ErrUnknownKey},
		"critical header extension": {
			raw: ed.sign(`{"alg":"EdDSA","kid":"ed","crit":["b64"],"b64":false}`, payload("")), want: ErrMalformed,
		},
		"other key": {raw: other.token(), want: ErrSignature},
		"changed payload": {
			raw: parts[0] + "." + adminPayload + "." + parts[2], want: ErrSignature,
		},
		"short signature": {raw: parts[0] + "." + parts[1] + ".AAAA", want: ErrSignature},
		"unknown kid":     {raw: ed.sign(`{"alg":"EdDSA","kid":"x"}`, payload("")), want: ErrUnknownKey},
		"jwk in the header": {
			raw:  other.sign(`{"alg":"EdDSA","jwk":`+string(must(json.Marshal(other.jwk())))+`}`, payload("")),
			want: ErrSignature,
		},
		"duplicate in header": {raw: ed.sign(`{"alg":"EdDSA","alg":"EdDSA"}`, payload("")), want: ErrDuplicateClaim},
		"duplicate claim":     {raw: ed.sign(ed.header(), payload(`,"sub":"b"`)), want: ErrDuplicateClaim},
		"duplicate by escape": {raw: ed.sign(ed.header(), payload(`,"\u0073ub":"b"`)), want: ErrDuplicateClaim},
		"two documents":       {raw: ed.sign(ed.header(), payload("")+"{}"), want: ErrMalformed},
		"payload is an array": {raw: ed.sign(ed.header(), "[]"), want: ErrMalformed},
		"nested too deeply": {
			raw:  ed.sign(ed.header(), payload(`,"x":`+strings.Repeat("[", 500)+strings.Repeat("]", 500))),
			want: ErrMalformed,
		},
		"no iss":          {raw: ed.sign(ed.header(), `{"sub":"a"}`), want: ErrUnknownIssuer},
		"other iss":       {raw: ed.sign(ed.header(), `{"iss":"https://id.example/"}`), want: ErrUnknownIssuer},
		"iss is an array": {raw: ed.sign(ed.header(), `{"iss":["https://id.example"]}`), want: ErrUnknownIssuer},
		"exp in milliseconds": {
			raw: ed.sign(ed.header(), fmt.Sprintf(`{"iss":%q,"exp":%d}`, iss, now.UnixMilli())), want: ErrMalformed,
		},
		"exp is a string": {
			raw: ed.sign(ed.header(), fmt.Sprintf(`{"iss":%q,"exp":"1"}`, iss)), want: ErrMalformed,
		},
		"not yet valid": {
			raw: ed.sign(ed.header(), payload(fmt.Sprintf(`,"nbf":%d`, now.Unix()+61))), want: ErrNotYetValid,
		},
		"nbf is a string": {raw: ed.sign(ed.header(), payload(`,"nbf":"x"`)), want: ErrMalformed},
		"wrong typ":       {raw: good, change: func(i *Issuer) { i.Types = []string{"at+jwt"} }, want: ErrType},
		"wrong audience": {
			raw: ed.sign(ed.header(), payload(`,"aud":"b"`)), change: func(i *Issuer) { i.Audiences = []string{"a"} },
			want: ErrAudience,
		},
		"no audience": {
			raw: good, change: func(i *Issuer) { i.Audiences = []string{"a"} }, want: ErrAudience,
		},
		"AUD is not aud": {
			raw: ed.sign(ed.header(), payload(`,"AUD":"a"`)), change: func(i *Issuer) { i.Audiences = []string{"a"} },
			want: ErrAudience,
		},
		// The signature is checked first, so a forger learns nothing about the other checks.
		"forged and expired": {
			raw: other.sign(other.header(), fmt.Sprintf(`{"iss":%q,"exp":1}`, iss)), want: ErrSignature,
		},
	} {
		tok, err := newVerifier(t, c.change).Verify(t.Context(), c.raw, atNow)
		if !errors.Is(err, c.want) {
			t.Errorf("Verify(%s) = %v, want %v", name, err, c.want)
		}
		if tok != nil {
			t.Errorf("Verify(%s) returned a token with the error %v, want no token", name, err)
		}
		if err != nil && strings.Contains(err.Error(), "canary") { // payload puts this word into the claims
			t.Errorf("Verify(%s) = %v, want an error without claim values", name, err)
		}
	}
}

// nextBase64Char returns the base64url character after c. At the end of a signature it differs from c only in unused
// bits.
func nextBase64Char(c byte) byte {
	const alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"
	return alphabet[strings.IndexByte(alphabet, c)+1]
}

// Verify accepts tokens that lack optional members, or that are just within the limits of time, type and audience.
func TestVerifyAcceptsEdgeCases(t *testing.T) {
	for name, c := range map[string]struct {
		raw    string
		change func(*Issuer)
		now    time.Time
	}{
		"no kid, one key": {raw: ed.sign(`{"alg":"EdDSA"}`, payload(""))},
		"no typ":          {raw: ed.sign(`{"alg":"EdDSA","kid":"ed"}`, payload(""))},
		"typ in another case and with a prefix": {
			raw:    ed.sign(`{"alg":"EdDSA","kid":"ed","typ":"Application/AT+JWT"}`, payload("")),
			change: func(i *Issuer) { i.Types = []string{"at+jwt"} },
		},
		"one of two audiences matches": {
			raw:    ed.sign(ed.header(), payload(`,"aud":["b","a"]`)),
			change: func(i *Issuer) { i.Audiences = []string{"a"} },
		},
		"no exp":           {raw: ed.sign(ed.header(), fmt.Sprintf(`{"iss":%q}`, iss))},
		"last millisecond": {raw: ed.token(), now: now.Add(time.Hour - time.Millisecond)},
		"exp within leeway": {
			raw: ed.token(), now: now.Add(time.Hour + 59*time.Second),
			change: func(i *Issuer) { i.Leeway = time.Minute },
		},
		"nbf now":            {raw: ed.sign(ed.header(), payload(fmt.Sprintf(`,"nbf":%d`, now.Unix())))},
		"nbf a minute ahead": {raw: ed.sign(ed.header(), payload(fmt.Sprintf(`,"nbf":%d`, now.Unix()+60)))},
		"nbf within leeway": {
			raw:    ed.sign(ed.header(), payload(fmt.Sprintf(`,"nbf":%d`, now.Unix()+120))),
			change: func(i *Issuer) { i.Leeway = 2 * time.Minute },
		},
		"iat with a fraction": {
			raw: ed.sign(ed.header(), fmt.Sprintf(`{"iss":%q,"iat":%d.25,"exp":%d.5}`, iss, now.Unix(), now.Unix()+1)),
		},
	} {
		at := c.now
		if at.IsZero() {
			at = now
		}

		if _, err := newVerifier(t, c.change).Verify(t.Context(), c.raw, Options{Now: at.UnixMilli()}); err != nil {
			t.Errorf("Verify(%s) = %v, want nil", name, err)
		}
	}
}

// Verify returns an expired token along with ErrExpired, so that a caller can tell that it needs no revocation.
func TestExpiredTokenIsReturnedWithError(t *testing.T) {
	tok, err := newVerifier(t, nil).Verify(t.Context(), ed.token(), Options{Now: now.Add(time.Hour).UnixMilli()})
	if !errors.Is(err, ErrExpired) || tok == nil || tok.Claims.Issuer() != iss {
		t.Fatalf("Verify(expired token) = %v, %v, want the token and ErrExpired", tok, err)
	}
}

// Verify accepts a token of MaxSize bytes, and nothing longer.
func TestVerifyAcceptsUpToMaxSize(t *testing.T) {
	v := newVerifier(t, nil)

	// Search for a token of exactly that size. Base64 skips some lengths, so pad both the header and the payload.
	var longest string
	for pad := range 4 {
		header := ed.header() + strings.Repeat(" ", pad)
		room := MaxSize - len(ed.sign(header, payload(`,"x":""`)))
		for fill := room*3/4 - 4; fill <= room*3/4+4; fill++ {
			if raw := ed.sign(header, payload(`,"x":"`+strings.Repeat("x", fill)+`"`)); len(raw) == MaxSize {
				longest = raw
			}
		}
	}
	if len(longest) != MaxSize {
		t.Fatalf("built a token of %d bytes, want %d", len(longest), MaxSize)
	}

	expectVerify(t, v, "MaxSize bytes", longest, nil)
	expectVerify(t, v, "MaxSize+1 bytes", strings.Repeat("x", MaxSize+1), ErrTooLarge)
}

// atNow verifies a token at the time now.
var atNow = Options{Now: now.UnixMilli()}

// The cache's entry for one token does not stand in for the signature of another.
func TestVerifyRefusesEntryOfAnotherToken(t *testing.T) {
	v := must(NewVerifier(Config{Issuers: []Issuer{{Name: iss, KeysJSON: keySet(ed)}}, Remember: 1 << 20}))
	good := ed.token()
	must(v.Verify(t.Context(), good, atNow))

	var e Entry
	if !v.Find(good, atNow.Now, &e) {
		t.Fatal("Find(a verified token) = false, want true")
	}
	if tok, err := v.Verify(t.Context(), forger.token(), Options{Entry: &e}); err == nil {
		t.Errorf("Verify(a forged token, the entry of a good one) = %+v, want an error", tok)
	}
}

// NewVerifier refuses an issuer with invalid settings or without a usable key.
func TestNewVerifierRefusesInvalidIssuer(t *testing.T) {
	keys := keySet(ed)
	small := newSigner("RS256", "small", must(rsa.GenerateKey(rand.Reader, 1024)))
	for name, i := range map[string]Issuer{
		"long name":          {Name: strings.Repeat("x", 513), KeysJSON: keys},
		"no keys":            {Name: iss},
		"two sources":        {Name: iss, KeysJSON: keys, JWKSURL: "https://id.example/keys"},
		"http":               {Name: iss, JWKSURL: "http://id.example/keys"},
		"user in URL":        {Name: iss, JWKSURL: "https://a:b@id.example/keys"},
		"relative URL":       {Name: iss, JWKSURL: "/keys"},
		"discovery, no URL":  {Name: "id", Discovery: true},
		"algorithm none":     {Name: iss, KeysJSON: keys, Algorithms: []string{"none"}},
		"leeway too long":    {Name: iss, KeysJSON: keys, Leeway: time.Hour},
		"negative leeway":    {Name: iss, KeysJSON: keys, Leeway: -1},
		"lifetime too long":  {Name: iss, KeysJSON: keys, MaxTokenLifetime: revocation.Unlimited + 1},
		"keys are no JSON":   {Name: iss, KeysJSON: []byte("x")},
		"no usable key":      {Name: iss, KeysJSON: []byte(`{"keys":[]}`)},
		"encryption key":     {Name: iss, KeysJSON: []byte(strings.ReplaceAll(string(keys), `"sig"`, `"enc"`))},
		"small RSA key":      {Name: iss, KeysJSON: keySet(small)},
		"empty secret":       {Name: iss, KeysJSON: []byte(`{"keys":[{"kty":"oct","k":""}]}`)},
		"discovery with a *": {Name: "https://id.example/*", Discovery: true},
		"missing file":       {Name: iss, KeysFile: filepath.Join(t.TempDir(), "none")},
	} {
		_, err := NewVerifier(Config{Issuers: []Issuer{i}})
		if !errors.Is(err, revocation.ErrInvalid) && !errors.Is(err, os.ErrNotExist) {
			t.Errorf("NewVerifier(%s) = %v, want ErrInvalid or ErrNotExist", name, err)
		}
	}
}

// NewVerifier refuses two issuers with the same name.
func TestNewVerifierRefusesDuplicateIssuer(t *testing.T) {
	i := Issuer{Name: iss, KeysJSON: keySet(ed)}
	if _, err := NewVerifier(Config{Issuers: []Issuer{i, i}}); !errors.Is(err, revocation.ErrInvalid) {
		t.Errorf("NewVerifier(the same issuer twice) = %v, want ErrInvalid", err)
	}
}

// Policy passes on an issuer's revocation settings.
func TestPolicyHasIssuerSettings(t *testing.T) {
	v := singleIssuerVerifier(t,
		Issuer{Name: iss, KeysJSON: keySet(ed), MaxTokenLifetime: time.Hour, SessionClaim: "fam"})
	if s := v.Policy().Issuers[iss]; s.MaxTokenLifetime != time.Hour || s.SessionClaim != "fam" {
		t.Errorf("Policy().Issuers[iss] = %+v, want MaxTokenLifetime 1h and SessionClaim fam", s)
	}
}

// keyServer serves a discovery document, and a key set that a test can change. A nil body makes it redirect.
type keyServer struct {
	*httptest.Server
	body    atomic.Pointer[[]byte]
	fetches atomic.Int64
}

func newKeyServer(t *testing.T, body []byte) *keyServer {
	s := &keyServer{}
	s.body.Store(&body)
	s.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/.well-known/openid-configuration" {
			fmt.Fprintf(w, `{"issuer":%q,"jwks_uri":%q}`, s.URL, s.URL+"/keys")
			return
		}
		s.fetches.Add(1)
		if b := *s.body.Load(); b != nil {
			_, _ = w.Write(b)
		} else {
			http.Redirect(w, r, "/elsewhere", http.StatusFound)
		}
	}))
	t.Cleanup(s.Close)
	return s
}

// runAndWait runs a verifier until the test ends, and waits until cond reports that the first fetch has ended.
func runAndWait(t *testing.T, v *Verifier, cond func() bool) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- v.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("Run() = %v, want nil", err)
		}
		http.DefaultTransport.(*http.Transport).CloseIdleConnections()
	})
	wait.For(t, 10*time.Second, "the first fetch has ended", cond)
}

func singleIssuerVerifier(t *testing.T, i Issuer) *Verifier {
	t.Helper()
	v, err := NewVerifier(Config{Issuers: []Issuer{i}})
	if err != nil {
		t.Fatal(err)
	}
	return v
}

// Keys from a JWKS URL or from discovery are unavailable until Run has fetched them.
func TestRunFetchesKeys(t *testing.T) {
	s := newKeyServer(t, keySet(ed))
	for name, i := range map[string]Issuer{
		"JWKS URL":  {Name: iss, JWKSURL: s.URL + "/keys"},
		"discovery": {Name: s.URL, Discovery: true},
	} {
		v := singleIssuerVerifier(t, i)
		raw := ed.sign(ed.header(), strings.Replace(payload(""), iss, i.Name, 1))
		expectVerify(t, v, name+", before Run", raw, ErrKeysUnavailable)

		runAndWait(t, v, func() bool { return v.Keys()[0].Keys == 1 })
		expectVerify(t, v, name+", after the fetch", raw, nil)
	}
}

// The first token of a new key triggers one refetch and is accepted. Unknown key ids right after it trigger no more.
func TestNewKeyTriggersOneRefetch(t *testing.T) {
	s := newKeyServer(t, keySet(ed))
	v := singleIssuerVerifier(t, Issuer{Name: iss, JWKSURL: s.URL + "/keys"})
	runAndWait(t, v, func() bool { return v.Keys()[0].Keys == 1 })

	s.body.Store(new(keySet(ed, rs)))
	expectVerify(t, v, "a token of the new key", rs.token(), nil)

	// The rate limit now forbids a refetch, so the verifier cannot tell whether these keys exist.
	for n := range 50 {
		raw := ed.sign(fmt.Sprintf(`{"alg":"EdDSA","kid":"made-up-%d"}`, n), payload(""))
		expectVerify(t, v, "a made-up key id", raw, ErrKeysUnavailable)
	}
	if got := s.fetches.Load(); got != 2 { // the initial fetch and one refetch
		t.Fatalf("the server saw %d fetches, want 2", got)
	}
}

// The last good key set stays in use if a fetch gets an unusable answer or is canceled.
func TestFailedFetchKeepsLastGoodKeys(t *testing.T) {
	s := newKeyServer(t, keySet(ed))
	v := singleIssuerVerifier(t, Issuer{Name: iss, JWKSURL: s.URL + "/keys"})
	i := v.issuers.Load().byName[iss]
	if err := i.readKeys(t.Context()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(http.DefaultTransport.(*http.Transport).CloseIdleConnections)

	// Each unusable answer is reported as an error, and leaves the one key in place.
	huge := append([]byte(`{"keys":[`), bytes.Repeat([]byte(" "), maxKeySetBytes)...)
	many := make([]signer, maxKeys+1)
	for n := range many {
		many[n] = newSigner("HS256", fmt.Sprint(n), bytes.Repeat([]byte{1}, 32))
	}
	for name, body := range map[string][]byte{
		"redirect": nil, "garbage": []byte("x"), "empty": []byte(`{"keys":[]}`),
		"too large": append(huge, keySet(ed)[len(`{"keys":[`):]...), "too many keys": keySet(many...),
	} {
		s.body.Store(&body)
		if err := i.readKeys(t.Context()); err == nil {
			t.Errorf("%s: readKeys() = nil, want an error", name)
		}
		if v.Keys()[0].Keys != 1 || v.Keys()[0].Err == "" {
			t.Errorf("%s: Keys() = %+v, want one key and an error", name, v.Keys())
		}
	}

	// A canceled fetch fails too.
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := i.readKeys(ctx); err == nil {
		t.Error("readKeys(canceled context) = nil, want an error")
	}

	expectVerify(t, v, "a token of the last good set", ed.token(), nil)
}

// A discovery document that names another issuer is refused, because its keys belong to that issuer.
func TestDiscoveryRefusesOtherIssuer(t *testing.T) {
	s := newKeyServer(t, keySet(ed))
	t.Cleanup(http.DefaultTransport.(*http.Transport).CloseIdleConnections)

	// The issuer is configured as localhost, but its document says 127.0.0.1.
	d := singleIssuerVerifier(t, Issuer{Name: strings.Replace(s.URL, "127.0.0.1", "localhost", 1), Discovery: true})
	for _, i := range d.issuers.Load().byName {
		if err := i.readKeys(t.Context()); err == nil || i.keys.Load() != nil {
			t.Errorf("readKeys() = %v with the keys %v, want an error and no keys", err, i.keys.Load())
		}
	}
}

// A key that is added to the keys file takes effect at the next read, even after a read of a half-written file.
func TestChangedKeysFileIsReloaded(t *testing.T) {
	file := filepath.Join(t.TempDir(), "keys.json")
	write := func(b []byte, at time.Time) {
		t.Helper()
		if err := errors.Join(os.WriteFile(file, b, 0o600), os.Chtimes(file, at, at)); err != nil {
			t.Fatal(err)
		}
	}
	write(keySet(ed), now)
	v := singleIssuerVerifier(t, Issuer{Name: iss, KeysFile: file})
	expectVerify(t, v, "a key that is not in the file", rs.token(), ErrUnknownKey)

	write([]byte("half a fil"), now.Add(time.Second))
	if err := v.issuers.Load().byName[iss].readKeys(t.Context()); err == nil {
		t.Fatal("readKeys(half-written file) = nil, want an error")
	}

	write(keySet(ed, rs), now.Add(2*time.Second))
	if err := v.issuers.Load().byName[iss].readKeys(t.Context()); err != nil {
		t.Fatal(err)
	}
	expectVerify(t, v, "the added key", rs.token(), nil)
}

// The log reports an outage of the key set, but no claims of the tokens that arrive meanwhile.
func TestOutageLogHasNoClaimValues(t *testing.T) {
	t.Parallel()
	var log logtest.Buffer
	s := newKeyServer(t, []byte("x")) // not a key set, so the first fetch fails
	v, err := NewVerifier(Config{
		Issuers: []Issuer{{Name: iss, JWKSURL: s.URL + "/keys"}},
		Logger:  hclog.New(&hclog.LoggerOptions{Output: &log, Level: hclog.Trace}),
	})
	if err != nil {
		t.Fatal(err)
	}

	// Send a token during the outage, and then end the outage. The token's sub and jti contain "canary".
	runAndWait(t, v, func() bool { return v.Keys()[0].Err != "" })
	_, _ = v.Verify(t.Context(), ed.token(), atNow)
	good := keySet(ed)
	s.body.Store(&good)
	wait.For(t, 10*time.Second, "Run has retried the fetch", func() bool { return v.Keys()[0].Keys == 1 })

	if text := log.String(); strings.Contains(text, "canary") || !strings.Contains(text, "key set") {
		t.Fatalf("the log is %q, want a line about the key set and no claim values", text)
	}
}

// Every token that Verify accepts is accepted by golang-jwt too, and no input makes Verify panic or allocate much.
//
//fuzz:executions 10000
func FuzzVerify(f *testing.F) {
	f.Add(ed.token())
	f.Add(rs.sign(rs.header(), payload(`,"aud":["a"],"nbf":1`)))
	f.Add(oct.sign(`{"alg":"HS256"}`, payload("")))
	f.Add("a.b.c")
	f.Add("eyJhbGciOiJub25lIn0.e30.")

	v := newVerifier(f, nil)
	keyfunc := func(t *jwt.Token) (any, error) {
		for _, s := range signers {
			if k := publicKey(s.key); (key{key: k}).supportsAlg(t.Method.Alg()) {
				return k, nil
			}
		}
		return nil, errors.New("no key")
	}
	parser := jwt.NewParser(jwt.WithTimeFunc(func() time.Time { return now }), jwt.WithStrictDecoding(),
		jwt.WithoutClaimsValidation())

	f.Fuzz(func(t *testing.T, raw string) {
		var tok *Token
		var err error
		alloctest.AtMost(t, 20*len(raw)+64<<10, func() { tok, err = v.Verify(t.Context(), raw, atNow) })
		if err == nil && tok == nil {
			t.Fatal("Verify() = nil, nil, want a token or an error")
		}
		if err != nil {
			return
		}
		if _, err := parser.Parse(raw, keyfunc); err != nil {
			t.Fatalf("golang-jwt's Parse(%q) = %v, want nil as from Verify", raw, err)
		}
	})
}

func BenchmarkVerify(b *testing.B) {
	v := newVerifier(b, nil)
	for _, s := range signers {
		raw := s.token()
		b.Run(s.alg, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if _, err := v.Verify(b.Context(), raw, atNow); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

func ExampleVerifier_Verify() {
	v, err := NewVerifier(Config{Issuers: []Issuer{{Name: iss, KeysJSON: keySet(ed)}}})
	if err != nil {
		panic(err)
	}
	raw := ed.token()
	tok, err := v.Verify(context.Background(), raw, atNow)
	fmt.Println(tok.Claims.Issuer(), err)
	_, err = v.Verify(context.Background(), raw[:len(raw)-8]+"AAAAAAAA", atNow)
	fmt.Println(errors.Is(err, ErrSignature))
	// Output:
	// https://id.example <nil>
	// true
}

// Replace keeps an issuer's fetched keys only as long as the issuer stays configured with the same URL.
func TestReplaceKeepsKeysOfUnchangedSource(t *testing.T) {
	s := newKeyServer(t, keySet(ed))
	v := singleIssuerVerifier(t, Issuer{Name: iss, JWKSURL: s.URL + "/keys"})
	if err := v.issuers.Load().byName[iss].readKeys(t.Context()); err != nil {
		t.Fatal(err)
	}
	expectVerify(t, v, "before Replace", ed.token(), nil)

	// Change only the leeway.
	v.Replace(singleIssuerVerifier(t, Issuer{Name: iss, JWKSURL: s.URL + "/keys", Leeway: time.Second}))
	if v.issuers.Load().byName[iss].keys.Load() == nil {
		t.Error("Replace with the same URL dropped the keys, want them kept")
	}
	expectVerify(t, v, "after Replace with the same URL", ed.token(), nil)

	// Remove the issuer.
	v.Replace(singleIssuerVerifier(t, Issuer{Name: "https://other.example", KeysJSON: keySet(ed)}))
	expectVerify(t, v, "a token of a removed issuer", ed.token(), ErrUnknownIssuer)

	// Add it again with another URL.
	v.Replace(singleIssuerVerifier(t, Issuer{Name: iss, JWKSURL: s.URL + "/elsewhere"}))
	if v.issuers.Load().byName[iss].keys.Load() != nil {
		t.Error("the issuer has keys after Replace with another URL, want none")
	}
}

// Run fetches the keys of issuers that Replace installs while it is running.
func TestRunFetchesKeysAfterReplace(t *testing.T) {
	s := newKeyServer(t, keySet(ed))
	v := newVerifier(t, nil)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- v.Run(ctx) }()

	v.Replace(singleIssuerVerifier(t, Issuer{Name: iss, JWKSURL: s.URL + "/keys"}))
	wait.For(t, 30*time.Second, "Run has fetched the new keys", func() bool { return v.Keys()[0].Keys > 0 })

	cancel()
	if err := <-ended; err != nil {
		t.Errorf("Run() = %v, want nil", err)
	}
}
