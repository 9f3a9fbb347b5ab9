package revokdjwt

import (
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"
	"unsafe"

	"github.com/MicahParks/jwkset"
	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/token"
)

// configFor returns a configuration that verifies with the key of p at the fixed time now, and finds nothing revoked.
func configFor(p keyPair) Config {
	return Config{
		Allow:      func(*revocation.Claims) error { return nil },
		Keys:       func(*jwt.Token) (any, error) { return p.public, nil },
		Algorithms: []string{p.method.Alg()}, Issuer: issuer, Now: func() time.Time { return now },
	}
}

// mint returns a token that is valid for a minute. more has further JSON members, each with a comma before it.
func (p keyPair) mint(more string) string {
	return p.sign(`{"alg":"`+p.method.Alg()+`","kid":"k"}`,
		fmt.Sprintf(`{"iss":%q,"exp":%d%s}`, issuer, now.Unix()+60, more))
}

// wantVerifyErr ends the test unless the error of Verify matches want twice: for a new token, and for a cached one.
func wantVerifyErr(t *testing.T, what string, v *Verifier, raw string, want error) {
	t.Helper()
	for attempt := range 2 {
		if _, err := v.Verify(t.Context(), raw); !errors.Is(err, want) {
			t.Fatalf("%s: call %d of Verify = %v, want %v", what, attempt+1, err, want)
		}
	}
}

// A cached token is neither parsed nor verified again, even if Keys returns another copy of the key each time.
// Allocations show that: those steps take many, and a cached token takes only those of its result.
func TestCachedTokenIsNotVerifiedAgain(t *testing.T) {
	for _, p := range keyPairs() {
		for _, remember := range []int64{0, -1} { // the default cache, and none
			copies := []any{
				p.clonePublic(),
				jwt.VerificationKeySet{Keys: []jwt.VerificationKey{"other", p.clonePublic()}},
			}
			calls := 0
			cfg := configFor(p)
			cfg.Remember, cfg.Keys = remember, func(*jwt.Token) (any, error) { calls++; return copies[calls%2], nil }
			v, raw, ctx := must(New(cfg)), p.mint(""), t.Context()
			wantVerifyErr(t, p.method.Alg(), v, raw, nil)

			// Keys is called for every request: 2 in wantVerifyErr, and the runs of AllocsPerRun with its warm-up.
			const runs = 10
			const wantCalls = 2 + runs + 1
			n := testing.AllocsPerRun(runs, func() { must(v.Verify(ctx, raw)) })
			e := must(v.parse(raw))
			result := 2 + testing.AllocsPerRun(runs, func() { must(e.newToken(nil)) }) // with the Token and its claims
			fromCache, cacheOn := n <= result, remember == 0
			if fromCache != cacheOn || calls != wantCalls {
				t.Errorf("%s, Remember %d: %v allocations, %d calls of Keys; want %v only with a cache, and %d",
					p.method.Alg(), remember, n, calls, result, wantCalls)
			}
		}
	}
}

// A cached token is refused while its key is overwritten in place with another one, and passes again when the key is
// restored.
func TestCachedTokenIsRefusedAfterKeyIsOverwritten(t *testing.T) {
	for n, p := range keyPairs() {
		cfg, key := configFor(p), p.clonePublic()
		cfg.Keys = func(*jwt.Token) (any, error) { return key, nil }
		v, raw := must(New(cfg)), p.mint("")
		wantVerifyErr(t, "before", v, raw, nil)
		keyPairs()[n^1].overwrite(key) // the other key of the same type
		wantVerifyErr(t, p.method.Alg(), v, raw, jwt.ErrTokenSignatureInvalid)
		p.overwrite(key)
		wantVerifyErr(t, "changed back", v, raw, nil)
	}
}

// A cached token is refused once its key is deleted from the key set, and also when another key takes its id. The set
// is the store that MicahParks/keyfunc uses.
func TestCachedTokenIsRefusedAfterKeyIsRemoved(t *testing.T) {
	ctx, store, p := t.Context(), jwkset.NewMemoryStorage(), keyPairs()[2] // an ECDSA key
	publish := func(p keyPair) {
		jwk := must(jwkset.NewJWKFromKey(p.clonePublic(),
			jwkset.JWKOptions{Metadata: jwkset.JWKMetadataOptions{KID: "k"}}))
		if err := store.KeyReplaceAll(ctx, []jwkset.JWK{jwk}); err != nil {
			t.Fatalf("KeyReplaceAll: %v", err)
		}
	}
	cfg := configFor(p)
	cfg.Keys = func(t *jwt.Token) (any, error) {
		jwk, err := store.KeyRead(ctx, t.Header["kid"].(string))
		return jwk.Key(), err
	}
	v, raw := must(New(cfg)), p.mint("")
	publish(p)
	wantVerifyErr(t, "published", v, raw, nil)
	must(store.KeyDelete(ctx, "k"))
	wantVerifyErr(t, "deleted", v, raw, jwkset.ErrKeyNotFound)
	publish(keyPairs()[3]) // another ECDSA key, under the same id
	wantVerifyErr(t, "replaced", v, raw, jwt.ErrTokenSignatureInvalid)
}

// The exp and nbf of a cached token are checked at each request, to the nanosecond. The token has nbf = now and exp =
// now + 60 s. So with 5 s of leeway it is valid from now - token.MaxEarly until now + 65 s.
func TestTimesOfCachedTokenAreChecked(t *testing.T) {
	p, clock := keyPairs()[0], now
	cfg := configFor(p)
	cfg.Leeway, cfg.Now = 5*time.Second, func() time.Time { return clock }
	v, raw := must(New(cfg)), p.mint(fmt.Sprintf(`,"nbf":%d`, now.Unix()))
	for _, c := range []struct {
		at   time.Duration
		want error
	}{
		{at: 0, want: nil},
		{at: 65*time.Second - 1, want: nil},
		{at: 65 * time.Second, want: jwt.ErrTokenExpired},
		{at: -token.MaxEarly, want: nil},
		{at: -token.MaxEarly - 1, want: jwt.ErrTokenNotValidYet},
	} {
		clock = now.Add(c.at)
		wantVerifyErr(t, c.at.String(), v, raw, c.want)
	}
}

// remote is a signing method whose verdict can change, like that of a remote key service. Verify returns *answer.
type remote struct {
	jwt.SigningMethod
	answer *error
}

func (remote) Alg() string                        { return "remote" }
func (r remote) Verify(string, []byte, any) error { return *r.answer }

// A signing method that the application has registered verifies every request, because its verdict on the same token
// can change.
func TestCustomSigningMethodVerifiesEachRequest(t *testing.T) {
	var answer error
	p := keyPairs()[0]
	p.method = remote{p.method, &answer}
	jwt.RegisterSigningMethod("remote", func() jwt.SigningMethod { return p.method })
	v, raw := must(New(configFor(p))), p.mint("")
	wantVerifyErr(t, "accepted", v, raw, nil)
	answer = errors.New("the key is disabled")
	wantVerifyErr(t, "disabled", v, raw, answer)
}

// The revocation check gets each claim exactly as the token has it. A name in another case, JSON escapes or a number
// that a float64 would round must not hide a revoked token, whatever type the caller decodes into.
func TestDecodingHidesNoRevokedClaim(t *testing.T) {
	p := keyPairs()[0]
	for _, newClaims := range []func() jwt.Claims{nil, func() jwt.Claims { return new(jwt.RegisteredClaims) }} {
		for more, want := range map[string]error{
			`,"jti":"revoked","JTI":"good"`:      client.ErrRevoked,
			`,"\u006ati":"r\u0065voked"`:         client.ErrRevoked,
			`,"jti":"revoked","\u006ati":"good"`: token.ErrDuplicateClaim,
			`,"uid":9007199254740993`:            client.ErrRevoked, // 2^53+1, which a float64 rounds to 2^53
			`,"uid":9007199254740992`:            nil,
		} {
			cfg := configFor(p)
			cfg.NewClaims, cfg.Allow = newClaims, func(c *revocation.Claims) error {
				if c.Lookup("jti") == revocation.String("revoked") || c.Lookup("uid") == revocation.Int(1<<53+1) {
					return client.ErrRevoked
				}
				return nil
			}
			v := must(New(cfg))
			for attempt := range 3 { // the later calls may use the cache
				if _, err := v.Verify(t.Context(), p.mint(more)); !errors.Is(err, want) {
					t.Errorf("call %d of Verify with %s = %v, want %v", attempt+1, more, err, want)
				}
			}
		}
	}
}

// The cache accepts only the exact text of a verified token, even if another text has the same hash, or the caller
// overwrites the string's memory.
func TestCacheMatchesOnlyExactToken(t *testing.T) {
	p := keyPairs()[0]
	v, raw := must(New(configFor(p))), p.mint(`,"jti":"a"`)
	buffer := []byte(raw)
	text := unsafe.String(&buffer[0], len(buffer)) // as fasthttp has its headers
	wantVerifyErr(t, "genuine", v, text, nil)

	// Change each byte in turn, and fake a hash collision by storing the genuine entry under the new hash.
	_, e := v.cache.find(raw)
	for i := range buffer {
		buffer[i] ^= 1
		hash, _ := v.cache.find(text)
		v.cache.add(hash, e)
		if _, err := v.Verify(t.Context(), text); err == nil {
			t.Errorf("Verify with byte %d changed = nil, want an error", i)
		}
		buffer[i] ^= 1
	}
}

// Refused tokens take no room in the cache, so they cannot evict good ones.
func TestRefusedTokenIsNotCached(t *testing.T) {
	// The verifier knows the first key. The forged token is signed with the second.
	v := must(New(configFor(keyPairs()[0])))
	wantVerifyErr(t, "forged", v, keyPairs()[1].mint(""), jwt.ErrTokenSignatureInvalid)
	wantVerifyErr(t, "early", v, keyPairs()[0].mint(`,"nbf":9999999999`), jwt.ErrTokenNotValidYet)
	if n := v.cache.entries.Size(); n != 0 {
		t.Errorf("the cache holds %d bytes, want 0", n)
	}
}

// Concurrent requests with the same token share no mutable memory. Keys modifies the header, and each caller overwrites
// its result, but no other request may see either change.
func TestConcurrentRequestsShareNoMutableState(t *testing.T) {
	p := keyPairs()[0]
	cfg := configFor(p)
	cfg.Keys = func(t *jwt.Token) (any, error) {
		if t.Header["kid"] != "k" {
			return nil, errors.New("the header of another request")
		}
		t.Header["kid"] = "found"
		runtime.Gosched()
		return p.public, nil
	}
	v, raw := must(New(cfg)), p.mint(`,"jti":"a","roles":["a"],"o":{"l":[1,{"x":1}]}`)

	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			for range 500 {
				got, err := v.Verify(t.Context(), raw)
				if err != nil || got.Revocation.Lookup("jti") != revocation.String("a") ||
					got.Revocation.Lookup(revocation.HeaderKID) != revocation.String("found") {
					t.Errorf("request = %+v, %v; want the jti a and the kid that Keys has set", got, err)
					return
				}
				overwriteResult(got)
			}
		})
	}
	wg.Wait()
}

// The cache uses no more heap than it counts, and counts no more than Config.Remember, whatever the structure of the
// claims. It must use at least an eighth of that, or the test would show nothing.
func TestMemoryIsBounded(t *testing.T) {
	members := func(n int, value string) (text string) {
		for i := range n {
			text += fmt.Sprintf(`,"m%d":%s`, i, value)
		}
		return text
	}
	heap := func() int {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC() // empties the pools
		runtime.ReadMemStats(&m)
		return int(m.HeapAlloc)
	}

	const room = 2 << 20 // the cache's limit, 2 MiB
	p := keyPairs()[0]
	cfg := configFor(p)
	cfg.Remember = room
	// Each case adds JSON members of another shape to the payload.
	for name, more := range map[string]string{
		"small":    "",
		"usual":    members(7, `"0123456789abcdef0123456789abcdef"`),
		"escapes":  `,"s":"\n` + strings.Repeat("x", 3000) + `"`,
		"members":  members(60, `"x"`),
		"objects":  members(20, `{"a":1}`),
		"elements": `,"l":[` + strings.Repeat(`"a",`, 130) + `[]]`,
		"paths":    `,"` + strings.Repeat("p", 110) + `":{"a":1` + members(30, "1") + `}`,
		"actors":   `,"act":[` + strings.Repeat(`{"sub":"a","b":1},`, 7) + `"a"]`,
	} {
		v := must(New(cfg))
		before := heap()
		// Add about enough tokens to fill the cache. The divisor is a rough size of one entry.
		for i := range room / (2000 + 10*len(more)) {
			raw := p.mint(fmt.Sprintf(`,"jti":"%d"%s`, i, more))
			must(v.Verify(t.Context(), raw))
		}

		used, counted := heap()-before, v.cache.entries.Size()
		if used > counted || counted > room || used < room/8 {
			t.Errorf("%s: %d bytes of heap, %d are counted, the limit is %d; want limit/8 <= heap <= counted <= limit",
				name, used, counted, room)
		}
	}
}
