package client

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/revokd/revokd/revocation"
)

// callbackCounter counts callbacks by name.
type callbackCounter struct {
	mu     sync.Mutex
	byName map[string]int
	called chan struct{}
}

func newCallbackCounter() *callbackCounter {
	return &callbackCounter{byName: map[string]int{}, called: make(chan struct{}, 1)}
}

func (k *callbackCounter) callback(name string) func(revocation.Verdict) {
	return func(v revocation.Verdict) {
		k.mu.Lock()
		defer k.mu.Unlock()
		if v.Status != revocation.Revoked {
			name += " (not revoked)"
		}
		k.byName[name]++
		select {
		case k.called <- struct{}{}:
		default:
		}
	}
}

func (k *callbackCounter) count(name string) int {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.byName[name]
}

// waitFor waits until so many names have been called back.
func (k *callbackCounter) waitFor(t testing.TB, n int) {
	t.Helper()
	limit := time.After(20 * time.Second)
	for {
		k.mu.Lock()
		got := len(k.byName)
		k.mu.Unlock()
		if got >= n {
			return
		}
		select {
		case <-k.called:
		case <-limit:
			t.Fatalf("%d of %d called back", got, n)
		}
	}
}

func userClaims(t testing.TB, sub, jti string) *revocation.Claims {
	t.Helper()
	now := time.Now().Unix()
	c, err := revocation.ParseClaims(fmt.Appendf(nil, `{"iss":"i","sub":%q,"jti":%q,"aud":["x",%q],"iat":%d,"exp":%d}`, sub, jti, "for-"+jti, now-10, now+3600))
	if err != nil {
		t.Fatalf("revocation.ParseClaims: %v", err)
	}
	return c
}

func TestOnRevoked(t *testing.T) {
	t.Parallel()
	for name, mode := range map[string]Mode{"full": Full, "filter": Filter} {
		t.Run(name, func(t *testing.T) {
			s := newServer(t, "127.0.0.1:0")
			expires := time.Now().Add(time.Hour).UnixMilli()
			s.revoke(t, revocation.Request{Match: parseMatch(t, "iss=i,jti=dead"), ExpiresAt: expires})
			c := openReady(t, Config{Addrs: []string{s.addr}, Mode: mode, AskTimeout: 10 * time.Second})
			k := newCallbackCounter()
			c.OnRevoked(userClaims(t, "zoe", "dead"), k.callback("dead")) // is revoked already
			k.waitFor(t, 1)

			for _, u := range []string{"alice", "bob", "carol"} {
				for i := range 3 {
					c.OnRevoked(userClaims(t, u, fmt.Sprint(u, i)), k.callback(fmt.Sprint(u, i)))
				}
			}
			stop := c.OnRevoked(userClaims(t, "alice", "gone"), k.callback("gone"))
			stop()
			stop()                                                                                      // once more does nothing
			s.revoke(t, revocation.Request{Match: parseMatch(t, "iss=i,jti=bob1"), ExpiresAt: expires}) // names that are known
			k.waitFor(t, 2)
			s.revoke(t, revocation.Request{Match: parseMatch(t, "iss=i,sub=alice")}) // names that nobody is indexed by
			k.waitFor(t, 5)
			s.revoke(t, revocation.Request{Match: parseMatch(t, "iss=i,aud=for-bob0"), IssuedBefore: time.Now().UnixMilli()}) // an element of an array
			k.waitFor(t, 6)
			// The session that is kept goes on, and ends with a later cutoff.
			s.revoke(t, revocation.Request{Match: parseMatch(t, "iss=i,sub=carol"), Keep: []revocation.Match{parseMatch(t, "jti=carol2")}})
			k.waitFor(t, 8)
			// A cutoff that catches nobody, an unblock.
			s.revoke(t, revocation.Request{Match: parseMatch(t, "iss=i,sub=bob"), IssuedBefore: time.Now().UnixMilli() - 3_600_000})
			s.revoke(t, revocation.Request{Action: revocation.Unblock, Match: parseMatch(t, "iss=i,sub=bob")})
			waitCaughtUp(t, c, s)
			if k.count("carol2") != 0 || k.count("bob2") != 0 {
				t.Errorf("called back without a reason: %v", k.byName)
			}
			s.revoke(t, revocation.Request{Action: revocation.Block, Match: parseMatch(t, "iss=i,sub=bob"), ExpiresAt: expires})
			k.waitFor(t, 9)
			s.revoke(t, revocation.Request{Match: parseMatch(t, "iss=i"), IssuedBefore: time.Now().UnixMilli() + 1000})
			k.waitFor(t, 10)
			k.mu.Lock()
			defer k.mu.Unlock()
			for name, n := range k.byName {
				if n != 1 || name == "gone" {
					t.Errorf("%s was called %d times", name, n)
				}
			}
			if n := c.watch.count.Load(); n != 0 || len(c.watch.buckets) != 0 || len(c.watch.all) != 0 {
				t.Errorf("%d registrations are left", n)
			}
		})
	}
}

// Registrations that come and go while everything is revoked are called back exactly once, or have ended.
func TestOnRevokedRace(t *testing.T) {
	t.Parallel()
	s := newServer(t, "127.0.0.1:0")
	c := openReady(t, Config{Addrs: []string{s.addr}})
	const n = 400
	var called [n]atomic.Int32
	var stopped [n]bool
	var wg sync.WaitGroup
	for w := range 4 {
		wg.Go(func() {
			for i := w; i < n; i += 4 {
				stop := c.OnRevoked(userClaims(t, "alice", fmt.Sprint("r", i)), func(revocation.Verdict) { called[i].Add(1) })
				if i%8 >= 4 {
					stop()
					stopped[i] = true
				}
			}
		})
	}
	for i := range n / 2 {
		s.revoke(t, revocation.Request{Match: parseMatch(t, fmt.Sprint("iss=i,jti=r", i)), ExpiresAt: time.Now().Add(time.Hour).UnixMilli()})
	}
	wg.Wait()
	s.revoke(t, revocation.Request{Match: parseMatch(t, "iss=i,sub=alice")})
	deadline := time.Now().Add(20 * time.Second)
	for i := range n {
		for !stopped[i] && called[i].Load() == 0 {
			if time.Now().After(deadline) {
				t.Fatalf("%d was not called back", i)
			}
			time.Sleep(time.Millisecond) // between polls: callbacks come by themselves
		}
		if k := called[i].Load(); k > 1 {
			t.Errorf("%d was called %d times", i, k)
		}
	}
}

// Callbacks that take their time hold up neither the stream nor Close for longer than they take.
func TestOnRevokedSlowCallback(t *testing.T) {
	t.Parallel()
	s := newServer(t, "127.0.0.1:0")
	c := openReady(t, Config{Addrs: []string{s.addr}})
	release := make(chan struct{})
	var running, most atomic.Int32
	for i := range 3 * maxCallbacks {
		c.OnRevoked(userClaims(t, "alice", fmt.Sprint("s", i)), func(revocation.Verdict) {
			if n := running.Add(1); n > most.Load() {
				most.Store(n)
			}
			<-release
			running.Add(-1)
		})
	}
	s.revoke(t, revocation.Request{Match: parseMatch(t, "iss=i,sub=alice")})
	s.revoke(t, denyOldTokens(t, 0, 2000)...)
	waitCaughtUp(t, c, s)
	close(release)
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	for c.watch.count.Load() > 0 && ctx.Err() == nil {
		time.Sleep(time.Millisecond) // between polls: callbacks end by themselves
	}
	if c.watch.count.Load() > 0 || most.Load() > maxCallbacks {
		t.Errorf("%d left, %d at once", c.watch.count.Load(), most.Load())
	}
}

// A late logout changes only a part of the cutoff that has kept the session.
func TestOnRevokedAfterALateLogout(t *testing.T) {
	t.Parallel()
	s := newServer(t, "127.0.0.1:0")
	ann := parseMatch(t, "iss=i,sub=ann")
	s.revoke(t, revocation.Request{Match: ann, Keep: []revocation.Match{parseMatch(t, "jti=kept")}})
	c, k := openReady(t, Config{Addrs: []string{s.addr}}), newCallbackCounter()
	c.OnRevoked(userClaims(t, "ann", "kept"), k.callback("kept"))
	c.OnRevoked(userClaims(t, "ann", "other"), k.callback("other"))
	k.waitFor(t, 1)
	s.revoke(t, revocation.Request{Match: ann, IssuedBefore: time.Now().UnixMilli() - 5000})
	k.waitFor(t, 2)
}

// Nil claims may stand for a token that the caller has lost track of, so its connection must not stay open.
func TestOnRevokedWithoutClaims(t *testing.T) {
	t.Parallel()
	s, log, k := newServer(t, "127.0.0.1:0"), new(logBuffer), newCallbackCounter()
	c := openReady(t, Config{Addrs: []string{s.addr}, Logger: log.logger()})

	c.OnRevoked(nil, k.callback("first"))
	c.OnRevoked(nil, k.callback("second"))
	k.waitFor(t, 2)
	if k.count("first") != 1 || k.count("second") != 1 || log.count("nil claims") != 1 || c.watch.count.Load() != 0 {
		t.Errorf("calls %v, %d warnings, %d registrations", k.byName, log.count("nil claims"), c.watch.count.Load())
	}
}

// Callbacks that end their goroutines, and more of them than may run at once, hold up no other.
func TestOnRevokedSurvivesCallbacks(t *testing.T) {
	t.Parallel()
	s, log, k := newServer(t, "127.0.0.1:0"), new(logBuffer), newCallbackCounter()
	c := openReady(t, Config{Addrs: []string{s.addr}, Logger: log.logger()})
	const n = 2 * maxCallbacks
	for i := range n {
		for how, end := range map[string]func(){"panic": func() { panic("canary") }, "exit": runtime.Goexit} {
			c.OnRevoked(aliceClaims(t, "one"), func(v revocation.Verdict) {
				k.callback(fmt.Sprint(how, i))(v)
				end()
			})
		}
	}

	if _, err := c.Revoke(t.Context(), Match{"iss": "i", "jti": "one"}); err != nil {
		t.Fatalf("Revoke: %v", err)
	}
	k.waitFor(t, 2*n)
	if err := c.Close(); err != nil {
		t.Fatalf("Close: %v", err)
	}
	if got := log.count("recovered from a panic"); got != n || log.count("canary") != 0 {
		t.Errorf("%d of %d panics are logged, %d with their value", got, n, log.count("canary"))
	}
}
