package revokdauth

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/replica"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/shared/clock/clocktest"
	"github.com/revokd/revokd/internal/shared/view"
	"github.com/revokd/revokd/internal/testkit/sweep"
	"github.com/revokd/revokd/internal/token"
)

// The token cache changes no result. A service and a node check the same tokens with and without it, while tokens,
// revocations, keys, the policy and the clock change. All tokens are compared after each change.
func TestCacheChangesNothing(t *testing.T) {
	for seed := range uint64(sweep.Size(t, 1, 3)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := newWorld(t, seed)

			// Two goroutines check tokens during the changes, so that a race can leave a wrong entry in a cache.
			var done atomic.Bool
			var readers sync.WaitGroup
			for reader := range uint64(2) {
				readers.Go(func() {
					for r := rand.New(rand.NewPCG(seed, 1+reader)); !done.Load(); {
						w.compare(r.IntN(len(w.tokens)), r.IntN(8)) // 2 in 8 checks send a consistency token
						w.pause(r)
					}
				})
			}
			defer readers.Wait()
			defer done.Store(true)

			w.scriptedChanges()
			for range sweep.Size(t, 60, 300) {
				if t.Failed() {
					return
				}
				w.change(w.randomChange)
			}

			// The run must have produced each kind of result. "fromCache" means accepted from the cache, without
			// parsing.
			for _, want := range []string{
				"service fromCache", "service active", "service revoked", "service unknown", "service invalid",
				"node fromCache", "node active", "node revoked", "node unknown", "node expired",
				"check fromCache", "check active", "check revoked", "check unknown",
			} {
				if _, ok := w.seen.Load(want); !ok {
					t.Errorf("no check had the result %q, want at least one", want)
				}
			}
		})
	}
}

// world is a node and a service with a replica. Each has one verifier with a cache and one without.
type world struct {
	t      *testing.T
	random *rand.Rand // of the goroutine that makes the changes
	clock  *clocktest.Fake
	node   *node.Node
	client *client.Client

	ways      []way
	verifiers []*token.Verifier
	keys      [3]atomic.Bool // which keys the issuer publishes
	tokens    [24]atomic.Pointer[issued]
	serial    int                    // how many tokens have been issued
	receipt   atomic.Pointer[string] // the consistency token of the last write

	version atomic.Uint64 // odd during a change
	seen    sync.Map      // the set of results so far, such as "node revoked"
}

// issued is a signed token, and the claims that it was made from.
type issued struct {
	raw    string
	claims map[string]any // with header.kid
}

// way is one way to check a token, in a variant with the cache and a plain one without.
type way struct {
	name          string
	cached, plain ask
}

// ask checks a token, with the consistency tokens in after. The answer begins with the status. fromCache reports that
// the cache has accepted the token without parsing it.
type ask func(ctx context.Context, raw string, after []string) (answer string, fromCache bool)

// newWorld starts a node and a client, publishes all keys, and issues the first tokens.
func newWorld(t *testing.T, seed uint64) *world {
	// The clock stays half a minute from the times in tokens, so the lag of the client's clock does not matter.
	w := &world{
		t: t, random: rand.New(rand.NewPCG(seed, 0)),
		clock: clocktest.New(time.Now().Truncate(time.Minute).Add(30 * time.Second)),
	}
	w.receipt.Store(new(""))
	for i := range w.keys {
		w.keys[i].Store(true)
	}

	// The node's verifiers: the first has a cache, and the second has none.
	const url = "https://id.example/keys"
	keys, algorithms := &http.Client{Transport: w}, []string{"HS256"}
	for _, bytes := range []int64{1 << 20, 0} {
		w.verifiers = append(w.verifiers, must(token.NewVerifier(token.Config{
			Issuers:  []token.Issuer{{JWKSURL: url, Algorithms: algorithms, MaxTokenLifetime: 2 * time.Hour}},
			Together: true, HTTPClient: keys, Remember: bytes,
		})))
	}

	var open func(client.Config) *client.Client
	w.node, open = startNode(t, w.verifiers[0], w.clock)
	w.client = open(client.Config{ProbeEvery: 20 * time.Millisecond}) // probes bring the node's time

	replica := service.NewNodeReplica(w.node, w.clock)
	onNode := func(v *token.Verifier) ask { return askNode(service.NewChecker(replica, v, hclog.NewNullLogger())) }
	inService := func(bytes int64) ask {
		v := must(New(w.client, Config{
			JWKSURL: url, Issuer: "i", AnyAudience: true, AllowNoExpiry: true,
			Algorithms: algorithms, HTTPClient: keys, CacheBytes: bytes,
		}))
		v.now = w.clock.Now
		w.verifiers = append(w.verifiers, v.tokenVerifier)
		return askService(v.Verify)
	}
	byCheck := func(bytes int64) ask {
		cache := token.NewSummaries(bytes)
		return askService(func(ctx context.Context, raw string, after ...string) (context.Context, error) {
			return checkWithCache(ctx, w.client, cache, raw, after)
		})
	}

	w.ways = []way{
		{"check", byCheck(1 << 20), byCheck(0)},
		{"node", onNode(w.verifiers[0]), onNode(w.verifiers[1])},
		{"service", inService(0), inService(-1)}, // CacheBytes: 0 is the default size, and -1 is no cache
	}

	w.fetchKeys()
	for i := range w.tokens {
		w.issue(i)
	}
	return w
}

// askNode returns an ask that checks tokens as a node's API does.
func askNode(c *service.Checker) ask {
	return func(ctx context.Context, raw string, after []string) (string, bool) {
		a := c.Check(ctx, service.CheckRequest{Token: raw, After: after})
		switch {
		case lacksKey(a.Err):
			return "no key", false
		case a.Verified():
			return fmt.Sprint(a.Status, " ", a.Cause, " ", a.Verdict.Rule.Class, " ", a.User()), a.Token == nil
		}
		return fmt.Sprint(a.Status, " ", a.Cause, " ", a.Err), false
	}
}

// askService returns an ask that calls verify. For an accepted token, the answer includes all that a handler can read.
func askService(verify func(context.Context, string, ...string) (context.Context, error)) ask {
	return func(ctx context.Context, raw string, after []string) (string, bool) {
		ctx, err := verify(ctx, raw, after...)
		switch {
		case lacksKey(err):
			return "no key", false
		case errors.Is(err, client.ErrRevoked):
			return "revoked " + err.Error(), false
		case errors.Is(err, client.ErrUnknown):
			return "unknown " + err.Error(), false
		case err != nil:
			return "invalid " + err.Error(), false
		}
		fromCache, user := requestOf(ctx).parsedToken.Load() == nil, User(ctx)
		var payload json.RawMessage
		err = Decode(ctx, &payload) // before Claims, which parses the token
		c := Claims(ctx)
		return fmt.Sprint("active ", user, string(payload), err,
			c.Lookup(revocation.HeaderKID), c.Lookup("token.sha256"), c.Lookup("jti")), fromCache
	}
}

// lacksKey reports whether no published key has signed a token. The exact error depends on when the set was fetched.
func lacksKey(err error) bool {
	return errors.Is(err, token.ErrKeysUnavailable) || errors.Is(err, token.ErrUnknownKey) ||
		errors.Is(err, token.ErrSignature)
}

// compare checks token i in all ways, and fails if the cache changes a result. Variant 1 sends the consistency token of
// the last write, variant 2 that of a write which never arrives, and the others send none.
func (w *world) compare(i, variant int) {
	ctx, cancel := context.WithCancel(context.Background())
	cancel() // nothing waits, neither for a write nor for keys
	version, t := w.version.Load(), w.tokens[i].Load()
	var after []string
	switch variant {
	case 1:
		after = []string{*w.receipt.Load()}
	case 2: // a write that never arrives
		after = []string{view.NewAfter(fingerprintKey).Text([]view.Position{{Origin: 7, Number: 1}}, w.node.Now())}
	}
	for _, way := range w.ways {
		want, _ := way.plain(ctx, t.raw, after)
		got, fromCache := way.cached(ctx, t.raw, after)
		if got != want {
			// The client's clock follows the node's with a delay, so an answer can also change between two changes.
			again, _ := way.plain(ctx, t.raw, after)
			if again == want && version%2 == 0 && version == w.version.Load() {
				w.t.Errorf("%s, variant %d, claims %v: the answer with the cache is %q, want %q as without it",
					way.name, variant, t.claims, got, want)
			}
		}
		status, _, _ := strings.Cut(got, " ")
		if fromCache {
			status = "fromCache"
		}
		w.seen.LoadOrStore(way.name+" "+status, true)
	}
}

// pause leaves the cores to the node and the client now and then.
func (*world) pause(r *rand.Rand) {
	if r.IntN(4) == 0 {
		time.Sleep(50 * time.Microsecond) // varies the interleaving
	}
}

// change makes a change, and then compares all tokens.
func (w *world) change(do func()) {
	w.version.Add(1)
	do()
	w.version.Add(1)
	for i := range w.tokens {
		w.compare(i, 0)
		w.compare(i, w.random.IntN(3))
	}
}

// scriptedChanges makes the changes that chance would seldom put in this order.
func (w *world) scriptedChanges() {
	// Let all revocations by jti expire, and then write new ones. That does not invalidate cached tokens, because the
	// table has seen revocations by jti before. The new revocations must take effect nevertheless.
	soon := func() int64 { return w.node.Now() + time.Minute.Milliseconds() }
	w.change(func() { w.write(revocation.Request{Match: matchOf("jti", "gone"), ExpiresAt: soon()}) })
	w.change(func() { w.moveClock(w.clock.Advance, 15*time.Minute) })
	for i := range w.tokens {
		w.issue(i)
	}
	w.change(func() {}) // only compares, which caches the new tokens
	for i := range 4 {
		w.change(func() {
			w.write(revocation.Request{Match: matchOf("jti", w.tokens[i].Load().claims["jti"]), ExpiresAt: soon()})
		})
	}

	// Cutoffs move up to the time of issue of cached tokens, and then past it.
	for _, after := range []int64{-60_000, 0, 1} {
		w.change(func() {
			for i := len(w.tokens) / 2; i < len(w.tokens); i++ {
				cutoff := w.clock.Now().Truncate(time.Minute).UnixMilli() + after
				user := w.tokens[i].Load().claims["sub"]
				w.write(revocation.Request{Match: matchOf("sub", user), IssuedBefore: cutoff})
			}
		})
	}

	// A key is removed, and comes back.
	w.change(func() { w.toggleKey(0) })
	w.change(func() { w.toggleKey(0) })

	// The clock goes back to before the nbf of cached tokens.
	w.change(func() { w.moveClock(w.clock.Jump, -5*time.Minute) })
	w.change(func() { w.moveClock(w.clock.Advance, 20*time.Minute) })
}

// randomChange issues tokens, revokes, toggles a key, changes the token lifetime or moves the clock.
func (w *world) randomChange() {
	r := w.random
	minutes := time.Duration(1+r.IntN(30)) * time.Minute
	switch n := r.IntN(40); {
	case n < 14:
		for range 4 {
			w.issue(r.IntN(len(w.tokens)))
		}
	case n < 31:
		w.revoke()
	case n < 33:
		w.toggleKey(r.IntN(len(w.keys)))
	case n < 34:
		p := w.verifiers[0].Policy()
		p.Default.MaxTokenLifetime = time.Duration(1+r.IntN(120)) * time.Minute
		if err := w.node.SetPolicy(w.t.Context(), p); err != nil {
			w.t.Errorf("SetPolicy: %v", err)
		}
	case n < 38:
		w.moveClock(w.clock.Advance, minutes)
	case n < 39:
		w.moveClock(w.clock.Jump, minutes)
	default:
		w.moveClock(w.clock.Jump, -minutes)
	}
}

// issue replaces token i by a new one. Most are ordinary, and the others have one oddity each.
func (w *world) issue(i int) {
	r, now := w.random, w.clock.Now().Truncate(time.Minute).Unix()
	w.serial++
	key := r.IntN(len(w.keys))
	c := map[string]any{
		"iss": "i", "jti": fmt.Sprint("j", w.serial), "sid": fmt.Sprint("s", w.serial/2),
		"sub":       fmt.Sprint("u", r.IntN(40)),
		"client_id": fmt.Sprint("c", r.IntN(8)), "tenant_id": fmt.Sprint("t", r.IntN(8)),
		"role": fmt.Sprint("r", r.IntN(8)),
		"iat":  now, "nbf": now, "exp": now + 60*(5+r.Int64N(90)),
	}
	kid := fmt.Sprint("k", key)
	header := fmt.Sprintf(`{"alg":"HS256","kid":%q}`, kid)

	switch w.serial % 24 {
	case 3:
		c["iat"] = float64(now) + 0.5
	case 5:
		header = `{"alg":"HS256"}`
	case 7:
		delete(c, "iat")
	case 9:
		delete(c, "exp")
	case 11:
		c["exp"] = now + 100*3600
	case 13:
		c["role"] = []string{"r1", "r2"}
	case 15:
		c["role"] = map[string]string{"name": "r1"}
	case 17:
		c["act"] = map[string]any{"sub": fmt.Sprint("u", r.IntN(4))}
	case 19:
		c["sub"] = r.IntN(40)
	case 21:
		c["sub"] = "<u>" // encoded with escapes
	case 23:
		c["exp"] = now
	}

	raw := sign(jwt.SigningMethodHS256, secretOf(key), header, string(must(json.Marshal(c))))
	c[revocation.HeaderKID] = kid
	w.tokens[i].Store(&issued{raw, c})
}

// secretOf returns the HS256 secret of the key with this number.
func secretOf(key int) []byte { return fmt.Appendf(nil, "%032d", key) }

// matchOf returns a match on one claim, with the value as a string.
func matchOf(name string, value any) revocation.Match {
	return must(revocation.NewMatch(map[string]revocation.Value{name: revocation.String(fmt.Sprint(value))}))
}

// revoke writes a rule about one or two claims of a token.
func (w *world) revoke() {
	r := w.random
	names := []string{"jti", "jti", "sid", "sid", "sub", "sub", "sub", "client_id", "tenant_id", "role", "header.kid"}
	name, claims := names[r.IntN(len(names))], w.tokens[r.IntN(len(w.tokens))].Load().claims
	req := revocation.Request{Match: matchOf(name, claims[name])}
	switch n := r.IntN(10); {
	case name == "header.kid" || name == "jti":
		req.ExpiresAt = w.node.Now() + time.Minute.Milliseconds()
	case n == 0:
		req.Action, req.ExpiresAt = revocation.Block, w.node.Now()+10*time.Minute.Milliseconds()
	case n == 1:
		req.Action = revocation.Unblock
	case n == 2 && name == "sub":
		req.Match = must(req.Match.With("client_id", revocation.String(fmt.Sprint(claims["client_id"]))))
	case n == 3 && name == "sub":
		req.Keep = []revocation.Match{matchOf("sid", claims["sid"])}
	}
	w.write(req)
}

// write writes req on the node, and waits until the client has caught up. A refusal is ignored, because the node may
// refuse after a jump of its clock.
func (w *world) write(req revocation.Request) {
	_, receipt, err := w.node.Write(w.t.Context(), []revocation.Request{req}, node.WriteOptions{})
	if err == nil {
		w.receipt.Store(&receipt.After)
	}
	for replica.Of(w.client).ReadNow(w.t.Context()) != nil { // it times out on an overloaded machine
	}
}

// moveClock moves the node's clock. The client's time follows within a tenth of a second, which only a full sweep waits
// for.
func (w *world) moveClock(move func(time.Duration), d time.Duration) {
	move(d)
	w.node.Wall() // makes the node read its clock
	expired := func(margin time.Duration) bool {
		c := new(revocation.Claims)
		c.SetExpiresAt(w.node.Now() - (revocation.DefaultSlack + margin).Milliseconds())
		return w.client.Check(c).Cause == revocation.CauseExpired
	}
	for sweep.Full(w.t) && (!expired(20*time.Second) || expired(-20*time.Second)) {
		time.Sleep(time.Millisecond) // between polls
	}
}

// toggleKey adds or removes a key. The last one always stays, because an empty set is refused.
func (w *world) toggleKey(key int) {
	w.keys[key].Store(!w.keys[key].Load() || key == len(w.keys)-1)
	w.fetchKeys()
}

// fetchKeys makes all verifiers load the keys that are published now.
func (w *world) fetchKeys() {
	for _, v := range w.verifiers {
		if err := v.Fetch(w.t.Context()); err != nil {
			w.t.Errorf("Fetch: %v", err)
		}
	}
}

// RoundTrip serves the key set.
func (w *world) RoundTrip(*http.Request) (*http.Response, error) {
	var keys []string
	for i := range w.keys {
		if w.keys[i].Load() {
			keys = append(keys, fmt.Sprintf(`{"kty":"oct","kid":"k%d","k":%q}`, i, encode(secretOf(i))))
		}
	}
	body := strings.NewReader(`{"keys":[` + strings.Join(keys, ",") + `]}`)
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(body)}, nil
}

// A check that a node serves from its cache still passes the token's payload and key id to Checker.OnSample, which a
// sidecar needs. With NeedsToken, as for introspection, it still returns the parsed token.
func TestCachedCheckOnNodeStillProvidesToken(t *testing.T) {
	w := newWorld(t, 0)
	c := service.NewChecker(service.NewNodeReplica(w.node, w.clock), w.verifiers[0], hclog.NewNullLogger())
	var sampled string
	c.OnSample = func(s service.Sample) {
		payload, kid := s.Token()
		sampled = kid + string(payload)
	}

	// Sign a token with the key whose id is "k1". The header has no kid, so the cache must remember that id.
	claims := fmt.Sprintf(`{"sub":"alice","iat":%d}`, w.clock.Now().Unix())
	q := service.CheckRequest{Token: sign(jwt.SigningMethodHS256, secretOf(1), `{"alg":"HS256"}`, claims)}

	// Repeat the check until the cache answers, which shows as a nil a.Token. A node parses the first few tokens even
	// if they are cached, to learn which claims they have.
	for fromCache := false; !fromCache; {
		a := c.Check(t.Context(), q)
		if a.Status != service.Active || a.User() != "alice" || sampled != "k1"+claims {
			t.Fatalf("Check = %s for %q, sampled as %s; want active for alice, sampled as k1%s",
				a.Status, a.User(), sampled, claims)
		}
		fromCache, sampled = a.Token == nil, ""
	}

	q.NeedsToken = true
	if a := c.Check(t.Context(), q); a.Token == nil || a.Token.Payload != claims {
		t.Errorf("Check with NeedsToken has the token %+v, want the payload %s", a.Token, claims)
	}
}

// Check trusts its caller to have verified the signature, so what it caches must not make a Verifier accept a forged
// token. Nor may it make the client of another cluster accept a token that is revoked there.
func TestCacheOfCheckIsNotTrustedElsewhere(t *testing.T) {
	w := newWorld(t, 0)
	now := time.Now().Unix()
	claims := fmt.Sprintf(`{"sub":"alice","iat":%d,"exp":%d}`, now-60, now+600)
	// The token is signed with another secret than the one that the verifier has.
	forged := sign(jwt.SigningMethodHS256, secretOf(1), `{"alg":"HS256"}`, claims)
	v := must(New(w.client, Config{Secret: secretOf(2)}))

	// Repeat Check until its cache answers, which leaves the token unparsed. A client parses the first few tokens even
	// if they are cached, to learn which claims they have.
	for fromCache := false; !fromCache; {
		fromCache = requestOf(must(Check(t.Context(), w.client, forged))).parsedToken.Load() == nil
		if _, err := v.Verify(t.Context(), forged); !errors.Is(err, token.ErrSignature) {
			t.Fatalf("Verify(forged) after Check = %v, want ErrSignature", err)
		}
	}

	// A second cluster revokes the user. Its client shares the process-wide cache of Check with the first one.
	other := newWorld(t, 0)
	other.write(revocation.Request{Match: matchOf("sub", "alice")})
	if _, err := Check(t.Context(), other.client, forged); !errors.Is(err, client.ErrRevoked) {
		t.Errorf("Check in a cluster that has revoked the token = %v, want ErrRevoked", err)
	}
}
