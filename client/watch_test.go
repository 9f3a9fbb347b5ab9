package client_test

import (
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	. "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/replica"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/logtest"
	"github.com/revokd/revokd/internal/testkit/rig"
	"github.com/revokd/revokd/internal/testkit/wait"
)

// maxCallbacks is how many callbacks of OnRevoked may run at once.
const maxCallbacks = 16

// callbackCounter counts the callbacks of OnRevoked by name.
type callbackCounter struct {
	mu     sync.Mutex
	byName map[string]int
}

func newCallbackCounter() *callbackCounter {
	return &callbackCounter{byName: map[string]int{}}
}

// callback returns a callback that counts under name. A verdict other than Revoked counts under another name.
func (k *callbackCounter) callback(name string) func(revocation.Verdict) {
	return func(v revocation.Verdict) {
		k.mu.Lock()
		defer k.mu.Unlock()
		if v.Status != revocation.Revoked {
			name += " (not revoked)"
		}
		k.byName[name]++
	}
}

func (k *callbackCounter) count(name string) int {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.byName[name]
}

// waitFor waits until callbacks with n different names have run.
func (k *callbackCounter) waitFor(t testing.TB, n int) {
	t.Helper()
	wait.For(t, 20*time.Second, fmt.Sprint(n, " callbacks have run"), func() bool {
		k.mu.Lock()
		defer k.mu.Unlock()
		return len(k.byName) >= n
	})
}

// OnRevoked calls back exactly once when a token is revoked by any kind of rule. It does not call back for an exempted
// token or a stopped registration.
func TestOnRevokedCallsBackOnceForEachKindOfRule(t *testing.T) {
	t.Parallel()
	for name, mode := range map[string]Mode{"full": Full, "filter": Filter} {
		t.Run(name, func(t *testing.T) {
			rig.InVirtualTime(t, func(t *testing.T) {
				s := rig.NewServer(t, rig.AnyPort)
				expires := time.Now().Add(time.Hour).UnixMilli()
				s.Revoke(t, revocation.Request{Match: rig.ParseMatch(t, "iss=i,jti=dead"), ExpiresAt: expires})
				c := OpenReady(t, Config{Addrs: []string{s.Addr}, Mode: mode, AskTimeout: 10 * time.Second})

				// A token that is already revoked gets its callback at once. waitFor takes the total of callbacks so
				// far.
				k := newCallbackCounter()
				c.OnRevoked(rig.UserClaims(t, "zoe", "dead"), k.callback("dead"))
				k.waitFor(t, 1)

				// Register three tokens each of alice, bob and carol, and one that is stopped again.
				for _, u := range []string{"alice", "bob", "carol"} {
					for i := range 3 {
						c.OnRevoked(rig.UserClaims(t, u, fmt.Sprint(u, i)), k.callback(fmt.Sprint(u, i)))
					}
				}
				stop := c.OnRevoked(rig.UserClaims(t, "alice", "gone"), k.callback("gone"))
				stop()
				stop() // a second call does nothing

				// A token id, by which the registrations are indexed already: bob1.
				s.Revoke(t, revocation.Request{Match: rig.ParseMatch(t, "iss=i,jti=bob1"), ExpiresAt: expires})
				k.waitFor(t, 2)

				// A user, by which nothing is indexed yet: alice0 to alice2.
				s.Revoke(t, revocation.Request{Match: rig.ParseMatch(t, "iss=i,sub=alice")})
				k.waitFor(t, 5)

				// An element of an array: bob0.
				s.Revoke(t, revocation.Request{
					Match: rig.ParseMatch(t, "iss=i,aud=for-bob0"), IssuedBefore: time.Now().UnixMilli(),
				})
				k.waitFor(t, 6)

				// A user, with an exemption for carol2: carol0 and carol1.
				s.Revoke(t, revocation.Request{
					Match: rig.ParseMatch(t, "iss=i,sub=carol"),
					Keep:  []revocation.Match{rig.ParseMatch(t, "jti=carol2")},
				})
				k.waitFor(t, 8)

				// A cutoff from before the tokens, and an unblock, revoke nothing.
				bob := rig.ParseMatch(t, "iss=i,sub=bob")
				s.Revoke(t, revocation.Request{Match: bob, IssuedBefore: time.Now().UnixMilli() - 3_600_000})
				s.Revoke(t, revocation.Request{Action: revocation.Unblock, Match: bob})
				WaitCaughtUp(t, c, s)
				if k.count("carol2") != 0 || k.count("bob2") != 0 {
					t.Errorf("the callbacks so far are %v, want none for carol2 and bob2", k.byName)
				}

				// A block revokes bob2, and a cutoff for the whole issuer carol2.
				s.Revoke(t, revocation.Request{Action: revocation.Block, Match: bob, ExpiresAt: expires})
				k.waitFor(t, 9)
				s.Revoke(t, revocation.Request{
					Match: rig.ParseMatch(t, "iss=i"), IssuedBefore: time.Now().UnixMilli() + 1000,
				})
				k.waitFor(t, 10)

				k.mu.Lock()
				defer k.mu.Unlock()
				for name, n := range k.byName {
					if n != 1 || name == "gone" {
						t.Errorf("%s was called %d times, want once for each token and never for gone", name, n)
					}
				}
			})
		})
	}
}

// Registrations are added and stopped while their tokens are being revoked. Each one that was not stopped gets its
// callback, and none gets two.
func TestOnRevokedCallsBackOnceUnderConcurrency(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		c := OpenReady(t, Config{Addrs: []string{s.Addr}})

		// Four goroutines register n tokens, and stop half of the registrations at once.
		const n = 400
		var called [n]atomic.Int32
		var stopped [n]bool
		var wg sync.WaitGroup
		for w := range 4 {
			wg.Go(func() {
				for i := w; i < n; i += 4 {
					token := rig.UserClaims(t, "alice", fmt.Sprint("r", i))
					stop := c.OnRevoked(token, func(revocation.Verdict) { called[i].Add(1) })
					if i%8 >= 4 {
						stop()
						stopped[i] = true
					}
				}
			})
		}

		// Meanwhile revoke half of the tokens by id. Afterwards revoke all of them by their user.
		for i := range n / 2 {
			expires := time.Now().Add(time.Hour).UnixMilli()
			s.Revoke(t, revocation.Request{Match: rig.ParseMatch(t, fmt.Sprint("iss=i,jti=r", i)), ExpiresAt: expires})
		}
		wg.Wait()
		s.Revoke(t, revocation.Request{Match: rig.ParseMatch(t, "iss=i,sub=alice")})

		deadline := time.Now().Add(20 * time.Second)
		for i := range n {
			wait.For(t, time.Until(deadline), fmt.Sprint("registration ", i, " has its callback"), func() bool {
				return stopped[i] || called[i].Load() > 0
			})
			if k := called[i].Load(); k > 1 {
				t.Errorf("registration %d was called %d times, want at most once", i, k)
			}
		}
	})
}

// Callbacks that block do not hold up replication. At most maxCallbacks of them run at once, and the others follow when
// those return.
func TestSlowCallbacksDoNotBlockReplication(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		c := OpenReady(t, Config{Addrs: []string{s.Addr}})

		release := make(chan struct{})
		var running, most, ended atomic.Int32
		for i := range 3 * maxCallbacks {
			c.OnRevoked(rig.UserClaims(t, "alice", fmt.Sprint("s", i)), func(revocation.Verdict) {
				if n := running.Add(1); n > most.Load() {
					most.Store(n)
				}
				<-release
				running.Add(-1)
				ended.Add(1)
			})
		}

		// Trigger the callbacks. Further records must arrive while they block.
		s.Revoke(t, revocation.Request{Match: rig.ParseMatch(t, "iss=i,sub=alice")})
		s.Revoke(t, rig.DenyOldTokens(t, 0, 2000)...)
		WaitCaughtUp(t, c, s)

		close(release)
		wait.For(t, 20*time.Second, "all callbacks have run", func() bool { return ended.Load() == 3*maxCallbacks })
		if n := most.Load(); n > maxCallbacks {
			t.Errorf("%d callbacks ran at once, want at most %d", n, maxCallbacks)
		}
	})
}

// A user's other devices are logged out, and one token is exempted. Then a logout of all devices arrives late, with an
// earlier cutoff, and revokes that token too. This leaves the user's main record unchanged and changes only a part (see
// [revocation.Record.IsPart]), but the callback must still run.
func TestOnRevokedFiresWhenLateLogoutEndsExemption(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		ann := rig.ParseMatch(t, "iss=i,sub=ann")
		s.Revoke(t, revocation.Request{Match: ann, Keep: []revocation.Match{rig.ParseMatch(t, "jti=kept")}})

		c, k := OpenReady(t, Config{Addrs: []string{s.Addr}}), newCallbackCounter()
		c.OnRevoked(rig.UserClaims(t, "ann", "kept"), k.callback("kept"))
		c.OnRevoked(rig.UserClaims(t, "ann", "other"), k.callback("other"))
		k.waitFor(t, 1) // only "other"

		s.Revoke(t, revocation.Request{Match: ann, IssuedBefore: time.Now().UnixMilli() - 5000})
		k.waitFor(t, 2)
	})
}

// Nil claims get their callback at once, and one warning is logged. They may stand for a token that the caller has lost
// track of, so its connection must not stay open.
func TestOnRevokedTreatsNilClaimsAsRevoked(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s, log, k := rig.NewServer(t, rig.AnyPort), new(logtest.Buffer), newCallbackCounter()
		c := OpenReady(t, Config{Addrs: []string{s.Addr}, Logger: rig.LoggerTo(log)})

		c.OnRevoked(nil, k.callback("first"))
		c.OnRevoked(nil, k.callback("second"))
		k.waitFor(t, 2)

		if k.count("first") != 1 || k.count("second") != 1 {
			t.Errorf("the callbacks are %v, want first and second once each", k.byName)
		}
		if n := log.Count("nil claims"); n != 1 {
			t.Errorf("%d warnings about nil claims, want 1", n)
		}
	})
}

// Callbacks that panic or call runtime.Goexit do not keep the others from running, even if there are more of them than
// may run at once. Each panic is logged without its value, which may quote a token.
func TestOnRevokedSurvivesPanicAndGoexit(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s, log, k := rig.NewServer(t, rig.AnyPort), new(logtest.Buffer), newCallbackCounter()
		c := OpenReady(t, Config{Addrs: []string{s.Addr}, Logger: rig.LoggerTo(log)})
		const n = 2 * maxCallbacks
		for i := range n {
			for how, end := range map[string]func(){"panic": func() { panic("canary") }, "exit": runtime.Goexit} {
				c.OnRevoked(rig.AliceClaims(t, "one"), func(v revocation.Verdict) {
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
		if got := log.Count("recovered from a panic"); got != n {
			t.Errorf("%d panics are logged, want %d", got, n)
		}
		if got := log.Count("canary"); got != 0 {
			t.Errorf("the log has the value of a panic %d times, want 0", got)
		}
	})
}

// No record arrives for a token that the filter covers. So OnRevoked repeats its check until a fresh node has answered.
func TestOnRevokedRepeatsUnansweredCheck(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		c, k := openWithForgedLookups(t, time.Minute, time.Minute), newCallbackCounter()
		c.OnRevoked(rig.AliceClaims(t, "old0"), k.callback("old0"))
		k.waitFor(t, 1)
	})
}

// A registration from before the first contact with a node gets its callback, even if the record comes in a filter.
func TestOnRevokedWorksBeforeFirstContact(t *testing.T) {
	forEachMode(t, func(t *testing.T, mode Mode) {
		s, k := rig.NewServer(t, rig.AnyPort), newCallbackCounter()
		s.Revoke(t, rig.DenyOldTokens(t, 0, 1)...)
		n := &rig.Network{To: s.Addr}
		n.Down.Store(rig.OneAddress[0], true)
		cfg := Config{Addrs: rig.OneAddress, Dial: n.Dial, Mode: mode, OnUnknown: Allow()}
		c := OpenWithoutWaiting(t, cfg, replica.Hooks{})

		c.OnRevoked(rig.AliceClaims(t, "old0"), k.callback("old0"))
		n.Down.Clear()
		k.waitFor(t, 1)
	})
}
