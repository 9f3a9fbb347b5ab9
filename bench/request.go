package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"github.com/maypok86/otter/v2"
	"github.com/redis/go-redis/v9"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/client/revokdjwt"
)

const (
	requestAlone  = "golang-jwt alone"
	requestRevokd = "revokd"
	requestMap    = "golang-jwt + map"
	requestOtter  = "golang-jwt + otter"
	requestRedis  = "golang-jwt + Redis"
)

// requestOthers is the number of users, and of sessions, that are revoked beside the single tokens.
const requestOthers = 100

// decide reports whether a request with this token may pass.
type decide func(raw string) bool

// contender is a subject. start is called for each round, so that nobody's collections scan the tokens that another
// contender remembers.
type contender struct {
	name  string
	start func() (decide, error)
}

// requests is the scenario at one size.
type requests struct {
	r       *Result
	records int
	uses    []string
	rounds  int
	slot    time.Duration
}

func runRequest(ctx context.Context, r *Result, o options) error {
	r.note("A request goes from the token's text to the decision. For revokd that is Verifier.Claims and " +
		"Client.AllowContext, which the HTTP middleware and the gRPC interceptors call, with the default memory. " +
		"golang-jwt checks the same algorithm, issuer, audience and times, and decodes into MapClaims.")
	r.note("The revocations have three shapes: tokens, %d users and %[1]d sessions. The map, otter and Redis are asked "+
		"for all three values, Redis in one EXISTS over TCP. They remember no token. "+
		"Most keys of Redis are from DEBUG POPULATE, and have no expiry.", requestOthers)
	r.note("new: no token comes again while it is remembered; with HS256 the memory is full. "+
		"seen: %s tokens in random order. "+
		"crowd: %s tokens in random order, which is several times as many as are remembered.",
		size(seenTokens), size(poolTokens))
	r.note("The garbage collector runs. `one core` is the mean with GOMAXPROCS=1, so it includes the collector. " +
		"The heap has the tokens and only the store that is measured. A large map makes collections rare and long, " +
		"so its figures seldom include one.")
	const million = 1_000_000
	sizes, s := []int{10_000, million, 10 * million}, requests{r: r, rounds: 3, slot: 70 * time.Millisecond}
	pool := poolTokens
	switch {
	case o.quick:
		sizes, s.rounds, s.slot, pool = []int{20_000}, 2, 3*time.Millisecond, seenTokens
	case o.front:
		sizes, s.slot = []int{million}, 40*time.Millisecond
	}
	usual, err := newTokenPools("usual", pool)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "revokd-bench")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	store, err := startRedis(ctx, dir, nil, "--enable-debug-command", "local")
	if err != nil {
		r.absent(requestRedis, err)
	}
	defer store.stop()
	for _, s.records = range sizes {
		progress("%s revocations", size(s.records))
		var others []string
		s.uses = []string{"new", "seen"}
		if s.records == million && !o.front || o.quick {
			s.uses, others = append(s.uses, "crowd"), []string{"small", "large"}
		}
		var filling sync.WaitGroup // beside the node, which has the other core
		var unfilled error
		if store != nil {
			filling.Go(func() { unfilled = populate(ctx, store, s.records) })
		}
		err := withFollower(ctx, o, s.records, func(c *client.Client) error {
			filling.Wait()
			if unfilled != nil {
				return unfilled
			}
			progress("%s revocations: revokd and Redis are filled", size(s.records))
			if err := s.beside(ctx, c, usual); err != nil {
				return err
			}
			s := s
			s.uses = []string{"new", "seen"}
			for _, shape := range others {
				pools, err := newTokenPools(shape, pool)
				if err != nil {
					return err
				}
				if err := s.beside(ctx, c, pools); err != nil {
					return err
				}
			}
			return nil
		})
		filling.Wait()
		if err == nil {
			err = s.rivals(ctx, store, usual)
		}
		if err != nil {
			return fmt.Errorf("%s revocations: %w", size(s.records), err)
		}
		debug.FreeOSMemory()
	}
	return nil
}

// populate makes Redis hold n keys that are about as long as an id. SET would take a minute for ten million.
func populate(ctx context.Context, store *server, n int) error {
	c := redis.NewClient(&redis.Options{Addr: store.addr, ReadTimeout: patience})
	defer c.Close()
	return c.Do(ctx, "DEBUG", "POPULATE", n, key(0)[:28]).Err()
}

// withFollower calls use with a client of a real node that holds the revocations.
func withFollower(ctx context.Context, o options, records int, use func(*client.Client) error) error {
	dir, err := os.MkdirTemp("", "revokd-bench")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	nodes, err := filled(ctx, o.program, dir, records)
	defer nodes.stop()
	if err != nil {
		return err
	}
	c, err := client.Open(ctx, client.Config{Addrs: []string{"127.0.0.1:" + nodes.nodes[0].port}})
	if err != nil {
		return err
	}
	defer c.Close()
	ready, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if err := c.Ready(ready); err != nil {
		return err
	}
	for i := range requestOthers {
		_, user := c.Revoke(ctx, client.Match{"iss": issuer, "sub": revokedUser(i)})
		_, session := c.Revoke(ctx, client.Match{"iss": issuer, "sid": revokedSession(i)})
		if err := errors.Join(user, session); err != nil {
			return err
		}
	}
	return use(c)
}

// beside measures golang-jwt alone, and revokd.
func (s *requests) beside(ctx context.Context, c *client.Client, pools []*tokenPool) error {
	for _, p := range pools {
		alone := contender{requestAlone, func() (decide, error) { return p.plain(nil), nil }}
		revokd := contender{requestRevokd, func() (decide, error) {
			v, err := revokdjwt.New(revokdjwt.Config{
				AllowContext: c.AllowContext, Keys: p.keys, Algorithms: []string{p.alg}, Issuer: issuer,
				Audience: []string{requestAudience},
			})
			return func(raw string) bool {
				//lint:ignore SA1019 This scenario measures revokdjwt; revokdauth has its own benchmark.
				claims, err := v.Claims(ctx, raw)
				return err == nil && c.AllowContext(ctx, claims) == nil
			}, err
		}}
		if err := s.measure(ctx, p, alone, revokd); err != nil {
			return err
		}
	}
	return nil
}

// rivals measures golang-jwt with one denylist after the other. store may be nil.
func (s *requests) rivals(ctx context.Context, store *server, pools []*tokenPool) error {
	with := func(name string, revoked func(jti, sub, sid string) bool) error {
		progress("%s revocations: %s", size(s.records), name)
		runtime.GC()
		for _, p := range pools {
			rival := contender{name, func() (decide, error) { return p.plain(revoked), nil }}
			if err := s.measure(ctx, p, rival); err != nil {
				return err
			}
		}
		return nil
	}
	fill := func(tokens int, put func(string)) {
		defer debug.SetGCPercent(debug.SetGCPercent(-1)) // collections would take longer than the filling
		var ids strings.Builder                          // and so would ten million small objects
		ids.Grow(tokens * len(key(0)))
		for i := range tokens {
			start := ids.Len()
			ids.WriteString(key(i))
			put(ids.String()[start:])
		}
		for i := range requestOthers {
			put(revokedUser(i))
			put(revokedSession(i))
		}
	}
	if store != nil {
		c := redis.NewClient(&redis.Options{Addr: store.addr})
		defer c.Close()
		var err error
		fill(requestOthers, func(k string) { err = errors.Join(err, c.Set(ctx, k, 1, lifetime).Err()) })
		if err != nil {
			return err
		}
		if err := with(requestRedis, func(jti, sub, sid string) bool {
			n, err := c.Exists(ctx, jti, sub, sid).Result()
			return n > 0 || err != nil
		}); err != nil {
			return err
		}
	}
	var mu sync.RWMutex
	m := make(map[string]struct{}, s.records)
	fill(s.records, func(k string) { m[k] = struct{}{} })
	if err := with(requestMap, func(jti, sub, sid string) bool {
		mu.RLock()
		defer mu.RUnlock()
		_, a := m[jti]
		_, b := m[sub]
		_, c := m[sid]
		return a || b || c
	}); err != nil {
		return err
	}
	m = nil
	runtime.GC()
	cache, err := otter.New(&otter.Options[string, struct{}]{
		InitialCapacity: s.records, Clock: otter.NewCoarseClock(time.Second),
		ExpiryCalculator: otter.ExpiryWriting[string, struct{}](lifetime),
	})
	if err != nil {
		return err
	}
	defer cache.StopAllGoroutines()
	fill(s.records, func(k string) { cache.Set(k, struct{}{}) })
	has := func(k string) bool { _, ok := cache.GetIfPresent(k); return ok }
	return with(requestOtter, func(jti, sub, sid string) bool { return has(jti) || has(sub) || has(sid) })
}

// measure lets the contenders take turns with one kind of token, for each use.
func (s *requests) measure(ctx context.Context, p *tokenPool, list ...contender) error {
	for _, use := range s.uses {
		id := fmt.Sprintf("request/%d/%s/%s/%s", s.records, p.shape, p.alg, use)
		s.r.table(Table{
			ID: id, Reference: requestAlone, Ratio: "one core",
			Title: fmt.Sprintf("%s revocations, a %s token of %d bytes, %s, %s",
				size(s.records), p.shape, len(p.tokens[0]), p.alg, use),
		})
		for round := range s.rounds {
			for _, c := range list {
				if err := errors.Join(ctx.Err(), s.round(id, c, p, use, round)); err != nil {
					return fmt.Errorf("%s, %s: %w", c.name, id, err)
				}
			}
		}
	}
	return nil
}

func (s *requests) round(id string, c contender, p *tokenPool, use string, round int) error {
	passes, err := c.start()
	if err != nil {
		return err
	}
	for _, raw := range p.revoked {
		if passes(raw) != (c.name == requestAlone) {
			return errors.New("a wrong answer for a revoked token")
		}
	}
	among, warm := len(p.tokens), 0
	switch {
	case use == "seen":
		among, warm = seenTokens, 3*seenTokens
	case use == "crowd" || p.alg == "HS256": // a full memory is a negligible part of a new ES256 token
		warm = among / 3
	}
	if c.name == requestAlone {
		runtime.GC() // the verifier of the round before goes
	}
	if c.name != requestRevokd {
		warm = 0
	}
	for i := range warm {
		passes(p.tokens[i%among])
	}
	ask := func(i int) bool { return passes(p.tokens[mix(uint64(i))%uint64(among)]) }
	if use == "new" {
		var next atomic.Int64 // the token that was used longest ago
		next.Store(int64(warm))
		ask = func(int) bool { return passes(p.tokens[int(next.Add(1))%among]) }
	}
	first := (2*round + 1) << 24 // other random tokens in each slot
	cores := runtime.GOMAXPROCS(1)
	one, err := backToBack(s.slot, 1, func(int) question { return ask }, first)
	runtime.GOMAXPROCS(cores)
	if err != nil {
		return err
	}
	all, err := backToBack(s.slot, cores, func(int) question { return ask }, first+1<<24)
	if err != nil {
		return err
	}
	params := map[string]float64{"records": float64(s.records)}
	s.r.add(id, c.name, "one core", "ns", 1e9/one, params)
	s.r.add(id, c.name, "all cores", "/s", all, params)
	if round == 0 && p.alg == "HS256" && c.name != requestRedis { // the others would take too long
		s.r.add(id, c.name, "allocs", "", allocations(ask), params)
	}
	return nil
}

// plain is a service with golang-jwt and a denylist, which may be nil.
func (p *tokenPool) plain(revoked func(jti, sub, sid string) bool) decide {
	parser := jwt.NewParser(jwt.WithValidMethods([]string{p.alg}), jwt.WithIssuer(issuer),
		jwt.WithAudience(requestAudience), jwt.WithExpirationRequired())
	return func(raw string) bool {
		t, err := parser.Parse(raw, p.keys)
		if err != nil || revoked == nil {
			return err == nil
		}
		claims := t.Claims.(jwt.MapClaims)
		jti, _ := claims["jti"].(string)
		sub, _ := claims["sub"].(string)
		sid, _ := claims["sid"].(string)
		return !revoked(jti, sub, sid)
	}
}
