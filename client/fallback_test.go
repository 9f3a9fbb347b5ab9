package client_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	. "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/replica"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/rig"
)

// largeTable is a number of records whose filter is too large for the first answer of a node.
const largeTable = 8000

// heldStart is a node with the revoked token ids old0 to old7999, and a client whose start lasts until release is
// called: in Full mode its copy of the records is held up, and in Filter mode the node refuses to send its filter.
type heldStart struct {
	*Client
	server  *rig.Server
	network *rig.Network

	released  chan struct{}
	once      sync.Once
	slots     atomic.Int64 // how many of the node's slots for sending filters are taken
	noHeader  atomic.Bool  // requests for a filter header fail
	noLookups atomic.Bool  // lookups fail, except health checks
	lookups   atomic.Int64 // except health checks
	held      sync.Map     // the set of the *heldConn that have a copy

	hooks         replica.Hooks              // open sets Transport
	beforeSession func()                     // if set, runs before each attempt to begin a session
	redirect      func(*http.Request) string // if set, returns another address for a request, or ""
	lookupDelay   time.Duration              // added to each lookup, except health checks
	copyDelay     time.Duration              // added to each read of the copy after release
	copied        int                        // how many bytes of the copy pass in each session before release
	lastDialed    atomic.Pointer[string]
	lastAsked     atomic.Pointer[string] // the address of the last lookup, except health checks
}

func newHeldStart(t *testing.T) *heldStart {
	h := &heldStart{server: rig.NewServer(t, rig.AnyPort), released: make(chan struct{}), copied: 4 << 10}
	h.network = &rig.Network{To: h.server.Addr}
	h.server.Revoke(t, rig.DenyOldTokens(t, 0, largeTable)...)
	return h
}

// openPatient is open with such long waits that the speed of the machine does not matter.
func (h *heldStart) openPatient(t *testing.T, cfg Config) {
	t.Helper()
	h.hooks.FirstSyncWait, cfg.AskTimeout = time.Minute, time.Minute
	h.open(t, cfg)
}

// open opens the client, which fails open, so that a wrong verdict accepts a revoked token.
func (h *heldStart) open(t *testing.T, cfg Config) {
	t.Helper()
	cfg.Dial, cfg.OnUnknown = h.dial, Allow()
	if cfg.Addrs == nil {
		cfg.Addrs = rig.ThreeNodes[:1]
	}
	cfg.Store.Heap, cfg.Store.Shards = true, 1

	slots := h.server.API.Peer.Filters
	for cfg.Mode == Filter && slots.Take() {
		h.slots.Add(1)
	}

	h.hooks.Transport = interceptor(h.roundTrip).wrap
	h.Client = OpenWithoutWaiting(t, cfg, h.hooks)
	t.Cleanup(h.release)
}

func (h *heldStart) release() {
	h.once.Do(func() { close(h.released) })
	for range h.slots.Swap(0) {
		h.server.API.Peer.Filters.Free()
	}
}

func (h *heldStart) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := h.network.Dial(ctx, network, addr)
	if err != nil {
		return nil, err
	}

	h.lastDialed.Store(&addr)
	return &heldConn{Conn: conn, h: h, closed: make(chan struct{})}, nil
}

// stopNode makes all addresses refuse connections and ends the existing ones, as the death of the node does.
func (h *heldStart) stopNode() {
	for _, addr := range rig.ThreeNodes {
		h.network.Down.Store(addr, true)
	}
	h.network.Cut(rig.ThreeNodes...)
	h.closeHeld()
}

// closeHeld ends the reads that are held up, as if they had seen the end of their connections.
func (h *heldStart) closeHeld() {
	for conn := range h.held.Range {
		_ = conn.(*heldConn).Close()
	}
}

func (h *heldStart) roundTrip(r *http.Request, next http.RoundTripper) (*http.Response, error) {
	switch lookup := isLookup(r); {
	case r.URL.RawQuery == "brief" && h.noHeader.Load(), lookup && h.noLookups.Load():
		return nil, errBlocked
	case lookup:
		h.lookups.Add(1)
		h.lastAsked.Store(&r.URL.Host)
		select {
		case <-time.After(h.lookupDelay):
		case <-r.Context().Done():
		}
	case h.beforeSession != nil && rig.IsSession(r):
		h.beforeSession()
	}

	if h.redirect != nil {
		r = sentTo(cmp.Or(h.redirect(r), r.URL.Host), r)
	}
	return next.RoundTrip(r)
}

// heldConn passes only the first kilobytes of the stream of a Full replica, until it is released.
type heldConn struct {
	net.Conn
	h        *heldStart
	closed   chan struct{}
	once     sync.Once
	upgraded atomic.Bool
	read     int
}

func (c *heldConn) Write(b []byte) (int, error) {
	if bytes.Contains(b, []byte("Upgrade: revokd-exchange")) {
		c.upgraded.Store(true)
		c.h.held.Store(c, true)
	}
	return c.Conn.Write(b)
}

func (c *heldConn) Read(b []byte) (int, error) {
	if c.upgraded.Load() && c.read > c.h.copied {
		select {
		case <-c.h.released:
			time.Sleep(c.h.copyDelay) // a slow link
		case <-c.closed:
		}
	}
	n, err := c.Conn.Read(b[:min(len(b), 4<<10)])
	c.read += n
	return n, err
}

func (c *heldConn) Close() error {
	c.once.Do(func() { close(c.closed) })
	return c.Conn.Close()
}

// wantStarting fails the test if the start has ended, because the test would then show nothing.
func (h *heldStart) wantStarting(t *testing.T) {
	t.Helper()
	if st := h.Status(); st.Ready {
		t.Errorf("Status() = %+v, want a start that is still held up", st)
	}
}

// wantRightVerdicts opens the client, and makes every kind of check for every kind of revocation.
func (h *heldStart) wantRightVerdicts(t *testing.T, mode Mode) {
	session := func(sid string) revocation.Match { return rig.ParseMatch(t, "iss=i,sid="+sid) }
	after := WithAfter(t.Context(), h.server.Revoke(t,
		revocation.Request{Match: rig.ParseMatch(t, "iss=i,sub=ann"), IssuedBefore: time.Now().UnixMilli() - 5000},
		revocation.Request{Match: rig.ParseMatch(t, "iss=i,sub=bob"), Keep: []revocation.Match{session("kept")}},
		revocation.Request{Match: rig.ParseMatch(t, "iss=i,role=r299")},
	))
	var roles []string
	for i := range 300 { // more than one lookup can hold
		roles = append(roles, fmt.Sprintf(`"r%d"`, i))
	}
	old := fmt.Sprintf(`"iss":"i","iat":%d,`, time.Now().Unix()-60)

	// The first check waits for the remote fallback. It must not be CheckNow, which gives up after 2.5 s.
	h.openPatient(t, Config{Mode: mode})
	WantStatus(t, h.Client, "old0", revocation.Revoked)

	for _, tt := range []struct {
		name, claims string
		want         revocation.Status
	}{
		{"good", old + `"sub":"eve","jti":"good"`, revocation.Active},
		{"revoked", old + `"sub":"eve","jti":"old7999"`, revocation.Revoked},
		{"before a cutoff", old + `"sub":"ann"`, revocation.Revoked},
		{"after a cutoff", `"iss":"i","iat":$NOW,"sub":"ann"`, revocation.Active},
		{"another device", old + `"sub":"bob","sid":"other"`, revocation.Revoked},
		{"the exempt device", old + `"sub":"bob","sid":"kept"`, revocation.Active},
		{"many roles", old + `"role":[` + strings.Join(roles[:299], ",") + `]`, revocation.Active},
		{"the last role", old + `"role":[` + strings.Join(roles, ",") + `]`, revocation.Revoked},
	} {
		for call, check := range everyCheck(t.Context(), after, h.Client) {
			if v := check(rig.ClaimsWith(t, tt.claims)); v.Status != tt.want {
				t.Errorf("%s(%s) = %s (%s), want %s", call, tt.name, v.Status, v.Cause, tt.want)
			}
		}
	}
	if v := h.Check(nil); v.Status != revocation.Revoked {
		t.Errorf("Check(nil) = %s, want Revoked", v.Status)
	}
	h.wantStarting(t)
}

// During a long start beside a healthy node, every kind of check gets the right verdict.
func TestChecksAreRightDuringLongStart(t *testing.T) {
	forEachMode(t, func(t *testing.T, mode Mode) { newHeldStart(t).wantRightVerdicts(t, mode) })
}

// Checks during the start see what is written meanwhile, by this client or another, even if it is of a kind that the
// cluster did not have, and even if a node's earlier answer for the token is cached.
func TestStartSeesNewWrites(t *testing.T) {
	forEachMode(t, func(t *testing.T, mode Mode) {
		h := newHeldStart(t)
		h.openPatient(t, Config{Mode: mode})
		token := func(name string) *revocation.Claims {
			claims := rig.ClaimsWith(t, fmt.Sprintf(`"iss":"i","iat":%d,%q:"x"`, time.Now().Unix()-10, name))
			if v := h.Check(claims); v.Status != revocation.Active {
				t.Fatalf("Check(a token with %s) = %s (%s), want Active", name, v.Status, v.Cause)
			}
			return claims
		}
		revoke := func(name string) string {
			return h.server.Revoke(t, revocation.Request{Match: rig.ParseMatch(t, "iss=i,"+name+"=x")})
		}

		const mine = "7f3c9a1e5b8d4c62a0e1" // looks random, or the logout would match only the times of this one token
		WantStatus(t, h.Client, mine, revocation.Active)
		raw := rig.SignToken(t, rig.IssuerSecret, jwt.MapClaims{"jti": mine})
		if _, err := h.Logout(t.Context(), raw); err != nil {
			t.Fatalf("Logout: %v", err)
		}
		WantStatus(t, h.Client, mine, revocation.Revoked)

		named := token("named")
		if v := h.CheckContext(WithAfter(t.Context(), revoke("named")), named); v.Status != revocation.Revoked {
			t.Errorf("CheckContext(with the consistency token) = %s (%s), want Revoked", v.Status, v.Cause)
		}

		renewed := token("renewed")
		revoke("renewed")
		if err := h.AllowNow(t.Context(), renewed); !errors.Is(err, ErrRevoked) {
			t.Errorf("AllowNow = %v, want ErrRevoked", err)
		}

		var before, meanwhile atomic.Bool
		h.OnRevoked(rig.AliceClaims(t, "old7999"), func(revocation.Verdict) { before.Store(true) })
		h.OnRevoked(token("watched"), func(revocation.Verdict) { meanwhile.Store(true) })
		revoke("watched")
		WaitFor(t, h.Client, "the callbacks of OnRevoked", func() bool { return before.Load() && meanwhile.Load() })
		h.wantStarting(t)
	})
}

// No write is lost when the replica takes over, and from then on a check asks no node.
func TestReplicaTakesOverWithoutAGap(t *testing.T) {
	forEachMode(t, func(t *testing.T, mode Mode) {
		h := newHeldStart(t)
		h.openPatient(t, Config{Mode: mode})

		// Revoke and check before, during and after the switch.
		for i, left := 0, 10; left > 0; i++ {
			if i == 10 {
				h.wantStarting(t)
				h.release()
			}
			if h.Status().Ready {
				left--
			} else if i > 10 && rig.InBubble() {
				time.Sleep(time.Millisecond) // lets virtual time pass, without which the start cannot end
			}

			id := fmt.Sprint("new", i)
			WantStatus(t, h.Client, id, revocation.Active)
			expires := ExpiresAt(time.Now().Add(time.Hour))
			if _, err := h.Revoke(t.Context(), Match{"iss": "i", "jti": id}, expires); err != nil {
				t.Fatalf("Revoke: %v", err)
			}
			WantStatus(t, h.Client, id, revocation.Revoked)
			WantStatus(t, h.Client, fmt.Sprint("new", i/2), revocation.Revoked)
		}

		// Only the false positives of a filter are left.
		before := h.lookups.Load()
		for i := range 1000 {
			WantStatus(t, h.Client, fmt.Sprint("valid", i), revocation.Active)
		}
		if n := h.lookups.Load() - before; n > 10 {
			t.Errorf("1000 checks after the start made %d lookups, want hardly any", n)
		}
		WaitFor(t, h.Client, "a single session", func() bool { return len(h.server.Node.Followers()) == 1 })
	})
}

// The requests that have waited for the start are all released at once.
func TestBurstOfChecksDuringStart(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		h := newHeldStart(t)
		h.openPatient(t, Config{})

		var checks sync.WaitGroup
		for i := range 1500 {
			claims := rig.AliceClaims(t, fmt.Sprint("old", largeTable-1-i))
			checks.Go(func() {
				if err := h.Allow(claims); !errors.Is(err, ErrRevoked) {
					t.Errorf("Allow(revoked token) = %v, want ErrRevoked", err)
				}
			})
		}
		checks.Wait()
		h.wantStarting(t)
	})
}

// If the node is lost during the start, a service fails open as it does without a node. When the node is back, it gets
// real verdicts again.
func TestOutageDuringStart(t *testing.T) {
	forEachMode(t, func(t *testing.T, mode Mode) {
		h := newHeldStart(t)
		h.open(t, Config{Mode: mode, MaxBackoff: 100 * time.Millisecond})
		var tokens atomic.Int64
		check := func() revocation.Verdict { // a new token each time, so that no cached answer counts
			return h.Check(rig.AliceClaims(t, fmt.Sprint("valid", tokens.Add(1))))
		}
		WaitFor(t, h.Client, "a real verdict", func() bool { return check().Status == revocation.Active })

		h.network.Frozen.Store(rig.ThreeNodes[0], true)
		WaitFor(t, h.Client, "the outage", func() bool { return check().Cause == revocation.CauseNotReady })
		h.network.Down.Store(rig.ThreeNodes[0], true)
		before := h.lookups.Load()
		for range 100 {
			if v := check(); h.Decide(v) != nil {
				t.Fatalf("Check in the outage = %s (%s), want a verdict that Allow accepts", v.Status, v.Cause)
			}
		}
		if n := h.lookups.Load() - before; n > 0 {
			t.Errorf("100 checks in the outage made %d lookups, want none", n)
		}

		h.network.Frozen.Clear()
		h.network.Down.Clear()
		WaitFor(t, h.Client, "a real verdict again", func() bool { return check().Status == revocation.Active })
		h.wantStarting(t)
	})
}

// Failing open is for outages. Beside a healthy node, a token about which nobody can be asked is refused.
func TestStartBesideHealthyNodeNeverFailsOpen(t *testing.T) {
	t.Parallel()
	for name, block := range map[string]func(*heldStart){
		"the remote fallback cannot start": func(h *heldStart) { h.noHeader.Store(true) },
		"its lookups fail":                 func(h *heldStart) { h.noLookups.Store(true) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			rig.InVirtualTime(t, func(t *testing.T) {
				h := newHeldStart(t)
				block(h)
				h.open(t, Config{MaxBackoff: 100 * time.Millisecond})

				for range 10 { // well beyond the second for which all first checks wait
					ctx, cancel := context.WithTimeout(t.Context(), 400*time.Millisecond)
					err := h.AllowContext(ctx, rig.AliceClaims(t, "old7999"))
					cancel()
					if !errors.Is(err, ErrUnknown) {
						t.Fatalf("AllowContext(revoked token) = %v, want ErrUnknown", err)
					}
				}

				// A check that has the time waits until the node answers.
				time.AfterFunc(300*time.Millisecond, func() {
					h.noHeader.Store(false)
					h.noLookups.Store(false)
				})
				WantStatus(t, h.Client, "old7999", revocation.Revoked)
			})
		})
	}
}

// openIncomplete returns a client that has not caught up, and whose checks do not wait, because no session can begin.
// In Full mode it has a part of the token ids old0 to old7999, and in Filter mode a filter that holds old0. after names
// a write that is older than these.
func openIncomplete(t *testing.T, cfg Config) (c *Client, s *rig.Server, after string) {
	t.Helper()
	s = rig.NewServer(t, rig.AnyPort)
	after = logOutBob(t, s)
	if cfg.Mode == Filter {
		s.Revoke(t, rig.DenyOldTokens(t, 0, 1)...)
		cfg.Addrs = []string{s.Addr}
		c = OpenWithoutWaiting(t, cfg, beforeSessions(func(context.Context) error { return errBlocked }))
		WaitFor(t, c, "a failed session", func() bool { return c.Status().LastError != nil })
		return c, s, after
	}

	s.Revoke(t, rig.DenyOldTokens(t, 0, largeTable)...)
	h := &heldStart{server: s, network: &rig.Network{To: s.Addr}, released: make(chan struct{}), copied: 128 << 10}
	h.hooks.NoFallback = true
	h.open(t, cfg)
	WaitFor(t, h.Client, "a part of the copy", func() bool { return h.Status().Records > 0 })
	h.stopNode()
	WaitFor(t, h.Client, "the outage", func() bool { return h.Check(validClaims).Cause == revocation.CauseNotReady })
	return h.Client, s, after
}
