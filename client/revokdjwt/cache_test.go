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
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/token"
)

// simple returns a configuration with one key.
func simple(p pair) Config {
	return Config{
		Allow: func(*revocation.Claims) error { return nil }, Keys: func(*jwt.Token) (any, error) { return p.public, nil },
		Algorithms: []string{p.method.Alg()}, Issuer: issuer, Now: func() time.Time { return now },
	}
}

// mint returns a token that is valid for a minute. more are members, each with a comma before it.
func (p pair) mint(more string) string {
	return p.sign(`{"alg":"`+p.method.Alg()+`","kid":"k"}`,
		fmt.Sprintf(`{"iss":%q,"exp":%d%s}`, issuer, now.Unix()+60, more))
}

// thrice expects the same answer for a token that is new, remembered, and has a spare.
func thrice(t *testing.T, what string, v *Verifier, raw string, want error) {
	t.Helper()
	for range 3 {
		if _, err := v.Claims(t.Context(), raw); !errors.Is(err, want) {
			t.Fatalf("%s: %v, want %v", what, err, want)
		}
	}
}

// To read a token or to verify a signature takes many allocations. The copy of the claims takes one.
func TestSeenIsNotVerifiedAgain(t *testing.T) {
	for _, p := range pairs() {
		for _, remember := range []int64{0, -1} {
			copies, calls := []any{p.fresh(), jwt.VerificationKeySet{Keys: []jwt.VerificationKey{"other", p.fresh()}}}, 0
			cfg := simple(p)
			cfg.Remember, cfg.Keys = remember, func(*jwt.Token) (any, error) { calls++; return copies[calls%2], nil }
			v, raw, ctx := must(New(cfg)), p.mint(""), t.Context()
			thrice(t, p.method.Alg(), v, raw, nil)
			n := testing.AllocsPerRun(10, func() { must(v.Claims(ctx, raw)) })
			if (n == 1) != (remember == 0) || calls != 14 {
				t.Errorf("%s, Remember %d: %v allocations, %d calls of Keys", p.method.Alg(), remember, n, calls)
			}
		}
	}
}

func TestKeyChangedInPlace(t *testing.T) {
	for n, p := range pairs() {
		cfg, key := simple(p), p.fresh()
		cfg.Keys = func(*jwt.Token) (any, error) { return key, nil }
		v, raw := must(New(cfg)), p.mint("")
		thrice(t, "before", v, raw, nil)
		pairs()[n^1].overwrite(key)
		thrice(t, p.method.Alg(), v, raw, jwt.ErrTokenSignatureInvalid)
		p.overwrite(key)
		thrice(t, "changed back", v, raw, nil)
	}
}

// The store of MicahParks/keyfunc loses a key, and gets another one with the same id.
func TestKeyLeavesItsSet(t *testing.T) {
	ctx, store, p := t.Context(), jwkset.NewMemoryStorage(), pairs()[2]
	publish := func(p pair) {
		jwk := must(jwkset.NewJWKFromKey(p.fresh(), jwkset.JWKOptions{Metadata: jwkset.JWKMetadataOptions{KID: "k"}}))
		if err := store.KeyReplaceAll(ctx, []jwkset.JWK{jwk}); err != nil {
			t.Fatalf("KeyReplaceAll: %v", err)
		}
	}
	cfg := simple(p)
	cfg.Keys = func(t *jwt.Token) (any, error) {
		jwk, err := store.KeyRead(ctx, t.Header["kid"].(string))
		return jwk.Key(), err
	}
	v, raw := must(New(cfg)), p.mint("")
	publish(p)
	thrice(t, "published", v, raw, nil)
	must(store.KeyDelete(ctx, "k"))
	thrice(t, "deleted", v, raw, jwkset.ErrKeyNotFound)
	publish(pairs()[3])
	thrice(t, "replaced", v, raw, jwt.ErrTokenSignatureInvalid)
}

func TestTimesOfARememberedToken(t *testing.T) {
	p, clock := pairs()[0], now
	cfg := simple(p)
	cfg.Leeway, cfg.Now = 5*time.Second, func() time.Time { return clock }
	v, raw := must(New(cfg)), p.mint(fmt.Sprintf(`,"nbf":%d`, now.Unix()))
	for _, c := range []struct {
		at   time.Duration
		want error
	}{
		{0, nil},
		{65*time.Second - 1, nil},
		{65 * time.Second, jwt.ErrTokenExpired},
		{-token.MaxEarly, nil},
		{-token.MaxEarly - 1, jwt.ErrTokenNotValidYet},
	} {
		clock = now.Add(c.at)
		thrice(t, c.at.String(), v, raw, c.want)
	}
}

// remote is a signing method that asks somebody else, whose answer can change.
type remote struct {
	jwt.SigningMethod
	answer *error
}

func (remote) Alg() string                        { return "remote" }
func (r remote) Verify(string, []byte, any) error { return *r.answer }

func TestOwnMethodIsAskedEachTime(t *testing.T) {
	var answer error
	p := pairs()[0]
	p.method = remote{p.method, &answer}
	jwt.RegisterSigningMethod("remote", func() jwt.SigningMethod { return p.method })
	v, raw := must(New(simple(p))), p.mint("")
	thrice(t, "accepted", v, raw, nil)
	answer = errors.New("the key is disabled")
	thrice(t, "disabled", v, raw, answer)
}

// The check gets the exact claim, whatever the caller's type or a float64 makes of it.
func TestRevokedInAnotherReading(t *testing.T) {
	p := pairs()[0]
	for _, newClaims := range []func() jwt.Claims{nil, func() jwt.Claims { return new(jwt.RegisteredClaims) }} {
		for more, want := range map[string]error{
			`,"jti":"revoked","JTI":"good"`:      client.ErrRevoked,
			`,"\u006ati":"r\u0065voked"`:         client.ErrRevoked,
			`,"jti":"revoked","\u006ati":"good"`: token.ErrDuplicateClaim,
			`,"uid":9007199254740993`:            client.ErrRevoked,
			`,"uid":9007199254740992`:            nil,
		} {
			cfg := simple(p)
			cfg.NewClaims, cfg.Allow = newClaims, func(c *revocation.Claims) error {
				if c.Lookup("jti") == revocation.String("revoked") || c.Lookup("uid") == revocation.Int(1<<53+1) {
					return client.ErrRevoked
				}
				return nil
			}
			v := must(New(cfg))
			for range 3 {
				if _, err := v.Verify(t.Context(), p.mint(more)); !errors.Is(err, want) {
					t.Errorf("%s: %v, want %v", more, err, want)
				}
			}
		}
	}
}

// Only the same text is a remembered token, also if the hash is the same or the caller uses its memory again.
func TestRememberedIsExact(t *testing.T) {
	p := pairs()[0]
	v, raw := must(New(simple(p))), p.mint(`,"jti":"a"`)
	buffer := []byte(raw)
	text := unsafe.String(&buffer[0], len(buffer)) // as fasthttp has its headers
	thrice(t, "genuine", v, text, nil)
	_, e := v.memory.find(raw)
	for i := range buffer {
		buffer[i] ^= 1
		hash, _ := v.memory.find(text)
		v.memory.add(hash, e)
		if _, err := v.Claims(t.Context(), text); err == nil {
			t.Errorf("accepted with another character at %d", i)
		}
		buffer[i] ^= 1
	}
}

func TestRefusedIsNotRemembered(t *testing.T) {
	v := must(New(simple(pairs()[0])))
	thrice(t, "forged", v, pairs()[1].mint(""), jwt.ErrTokenSignatureInvalid)
	thrice(t, "early", v, pairs()[0].mint(`,"nbf":9999999999`), jwt.ErrTokenNotValidYet)
	if n := v.memory.entries.Size(); n != 0 {
		t.Errorf("%d bytes", n)
	}
}

// Requests with the same token share nothing that Keys or a caller writes to.
func TestConcurrentRequests(t *testing.T) {
	p := pairs()[0]
	cfg := simple(p)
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
			for i := range 500 {
				got, err := new(Token), error(nil)
				if i%5 == 0 {
					got, err = v.Verify(t.Context(), raw)
				} else {
					got.Revocation, err = v.Claims(t.Context(), raw)
				}
				if err != nil || got.Revocation.Lookup("jti") != revocation.String("a") ||
					got.Revocation.Lookup(revocation.HeaderKID) != revocation.String("found") {
					t.Errorf("%+v, %v", got, err)
					return
				}
				spoil(got)
			}
		})
	}
	wg.Wait()
}

// The heap of the remembered tokens is no larger than their sizes say, and these keep to the limit.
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
	const room = 2 << 20
	p := pairs()[0]
	cfg := simple(p)
	cfg.Remember = room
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
		for i := range room / (2000 + 10*len(more)) {
			raw := p.mint(fmt.Sprintf(`,"jti":"%d"%s`, i, more))
			must(v.Claims(t.Context(), raw))
			must(v.Claims(t.Context(), raw)) // leaves a spare token
		}
		used, counted := heap()-before, v.memory.entries.Size()
		if used > counted || counted > room || used < room/8 {
			t.Errorf("%s: %d bytes of heap, %d are counted, the limit is %d", name, used, counted, room)
		}
	}
}
