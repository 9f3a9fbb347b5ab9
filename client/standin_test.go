package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clientapi"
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

	released   chan struct{}
	once       sync.Once
	slots      atomic.Int64 // how many of the node's slots for sending filters are taken
	noOutline  atomic.Bool  // requests for an outline fail
	noLookups  atomic.Bool  // lookups fail, except the probes by which the client sees that the node is healthy
	allLookups atomic.Int64

	beforeSession func()        // if set, runs before each attempt to begin a session
	lookupDelay   time.Duration // added to each lookup, except the probes
	conns         sync.Map      // the set of all *heldConn
	lastDialed    atomic.Pointer[string]
}

func newHeldStart(t *testing.T) *heldStart {
	h := &heldStart{server: rig.NewServer(t, rig.AnyPort), released: make(chan struct{})}
	h.network = &rig.Network{To: h.server.Addr}
	h.server.Revoke(t, rig.DenyOldTokens(t, 0, largeTable)...)
	return h
}

// open opens the client, which fails open, so that a wrong verdict accepts a revoked token.
func (h *heldStart) open(t *testing.T, cfg Config) {
	t.Helper()
	cfg.Dial, cfg.OnUnknown = h.dial, Allow()
	if cfg.Addrs == nil {
		cfg.Addrs = rig.ThreeNodes[:1]
	}
	cfg.Store.Heap, cfg.Store.Shards = true, 1
	if cfg.firstSyncWait == 0 { // the speed of the machine must not matter
		cfg.firstSyncWait, cfg.AskTimeout = time.Minute, time.Minute
	}

	slots := h.server.API.Peer.Filters
	for cfg.Mode == Filter && slots.Take() {
		h.slots.Add(1)
	}

	hooks := clientapi.Hooks{Transport: func(next http.RoundTripper) http.RoundTripper { return heldCalls{next, h} }}
	var err error
	if h.Client, err = OpenHooked(t.Context(), cfg, hooks); err != nil {
		t.Fatalf("Open: %v", err)
	}
	t.Cleanup(func() {
		h.release()
		_ = h.Close()
	})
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

	held := &heldConn{Conn: conn, released: h.released, closed: make(chan struct{})}
	h.conns.Store(held, true)
	h.lastDialed.Store(&addr)
	return held, nil
}

// closeConns ends all connections, as the death of the node does.
func (h *heldStart) closeConns() {
	for conn := range h.conns.Range {
		_ = conn.(*heldConn).Close()
	}
}

// heldConn passes only the first kilobytes of the stream of a Full replica, until it is released.
type heldConn struct {
	net.Conn
	released, closed chan struct{}
	once             sync.Once
	upgraded         atomic.Bool
	read             int
}

func (c *heldConn) Write(b []byte) (int, error) {
	if bytes.Contains(b, []byte("Upgrade: revokd-exchange")) {
		c.upgraded.Store(true)
	}
	return c.Conn.Write(b)
}

func (c *heldConn) Read(b []byte) (int, error) {
	if c.upgraded.Load() && c.read > 4<<10 {
		select {
		case <-c.released:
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

// heldCalls is the transport of a heldStart.
type heldCalls struct {
	http.RoundTripper
	h *heldStart
}

func (c heldCalls) RoundTrip(r *http.Request) (*http.Response, error) {
	switch brief, lookup := r.URL.RawQuery == "brief", strings.HasSuffix(r.URL.Path, "/Lookup"); {
	case brief && c.h.noOutline.Load(), lookup && c.h.noLookups.Load() && !isProbe(r):
		return nil, errors.New("the call is blocked")
	case lookup:
		c.h.allLookups.Add(1)
		if c.h.lookupDelay > 0 && !isProbe(r) {
			select {
			case <-time.After(c.h.lookupDelay):
			case <-r.Context().Done():
			}
		}
	case c.h.beforeSession != nil && rig.IsSession(r):
		c.h.beforeSession()
	}
	return c.RoundTripper.RoundTrip(r)
}

// isProbe reports whether a lookup is that of [Client.probe], whose fingerprint is zero.
func isProbe(r *http.Request) bool {
	body, _ := io.ReadAll(r.Body)
	r.Body = io.NopCloser(bytes.NewReader(body))
	return bytes.Contains(body, make([]byte, 16))
}

// wantStarting fails the test if the start has ended, because the test would then show nothing.
func (h *heldStart) wantStarting(t *testing.T) {
	t.Helper()
	if st := h.Status(); st.Ready {
		t.Errorf("Status() = %+v, want a start that is still held up", st)
	}
}

// forEachMode runs a parallel subtest in virtual time for each mode.
func forEachMode(t *testing.T, test func(*testing.T, Mode)) {
	t.Parallel()
	for name, mode := range map[string]Mode{"full": Full, "filter": Filter} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			rig.InVirtualTime(t, func(t *testing.T) { test(t, mode) })
		})
	}
}

// everyCheck returns all ways to check a token, by name. after has a consistency token.
func everyCheck(ctx, after context.Context, c *Client) map[string]func(*revocation.Claims) revocation.Verdict {
	type claimSet = *revocation.Claims
	return map[string]func(claimSet) revocation.Verdict{
		"Check":        c.Check,
		"CheckContext": func(k claimSet) revocation.Verdict { return c.CheckContext(ctx, k) },
		"WithAfter":    func(k claimSet) revocation.Verdict { return c.CheckContext(after, k) },
		"CheckNow":     func(k claimSet) revocation.Verdict { return c.CheckNow(ctx, k) },
		"CheckFresh":   func(k claimSet) revocation.Verdict { return c.CheckFresh(k, CheckOptions{Freshness: All}) },
		"CheckBatch":   func(k claimSet) revocation.Verdict { return c.CheckBatch(nil, []claimSet{k})[0] },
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

	// The first check waits for the stand-in. It must not be CheckNow, which gives up after readTimeout.
	h.open(t, Config{Mode: mode})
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
		h.open(t, Config{Mode: mode})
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
		h.open(t, Config{Mode: mode})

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

		// Only the false positives of a filter are left. A survey of the nodes may add a lookup.
		before := h.allLookups.Load()
		for i := range 1000 {
			WantStatus(t, h.Client, fmt.Sprint("valid", i), revocation.Active)
		}
		if n := h.allLookups.Load() - before; n > 10 || h.starting() {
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
		h.open(t, Config{})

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
		h.open(t, Config{Mode: mode, firstSyncWait: time.Millisecond, MaxBackoff: 100 * time.Millisecond})
		var tokens atomic.Int64
		check := func() revocation.Verdict { // a new token each time, so that no cached answer counts
			return h.Check(rig.AliceClaims(t, fmt.Sprint("valid", tokens.Add(1))))
		}
		WaitFor(t, h.Client, "a real verdict", func() bool { return check().Status == revocation.Active })

		h.network.Frozen.Store(rig.ThreeNodes[0], true)
		WaitFor(t, h.Client, "the outage", func() bool { return check().Cause == revocation.CauseNotReady })
		h.network.Down.Store(rig.ThreeNodes[0], true)
		before := h.allLookups.Load()
		for range 100 {
			if v := check(); h.Decide(v) != nil {
				t.Fatalf("Check in the outage = %s (%s), want a verdict that Allow accepts", v.Status, v.Cause)
			}
		}
		if n := h.allLookups.Load() - before; n > 10 { // surveys of the nodes make a few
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
		"the stand-in cannot start": func(h *heldStart) { h.noOutline.Store(true) },
		"its lookups fail":          func(h *heldStart) { h.noLookups.Store(true) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			rig.InVirtualTime(t, func(t *testing.T) {
				h := newHeldStart(t)
				block(h)
				h.open(t, Config{firstSyncWait: 100 * time.Millisecond, MaxBackoff: 100 * time.Millisecond})

				for range 5 { // well beyond firstSyncWait
					ctx, cancel := context.WithTimeout(t.Context(), 400*time.Millisecond)
					err := h.AllowContext(ctx, rig.AliceClaims(t, "old7999"))
					cancel()
					if !errors.Is(err, ErrUnknown) {
						t.Fatalf("AllowContext(revoked token) = %v, want ErrUnknown", err)
					}
				}

				// A check that has the time waits until the node answers.
				time.AfterFunc(300*time.Millisecond, func() {
					h.noOutline.Store(false)
					h.noLookups.Store(false)
				})
				WantStatus(t, h.Client, "old7999", revocation.Revoked)
			})
		})
	}
}

// Until the replica takes over, it may lack a revocation that the stand-in has. No kind of check asks it meanwhile,
// even if its copy is complete.
func TestChecksUseStandInUntilTakeover(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		after := logOutBob(t, s)
		c := OpenReady(t, Config{Addrs: []string{s.Addr}})
		stopReplication(c)
		s.Revoke(t, rig.DenyOldTokens(t, 0, 1)...)
		c.standIn.Store(OpenReady(t, Config{Addrs: []string{s.Addr}}))

		revoked := rig.AliceClaims(t, "old0")
		for call, check := range everyCheck(t.Context(), WithAfter(t.Context(), after), c) {
			if v := check(revoked); v.Status != revocation.Revoked {
				t.Errorf("%s(revoked token) = %s (%s), want Revoked", call, v.Status, v.Cause)
			}
		}
		if v := clears(c, revoked, clientapi.Freshness{}); v.Status == revocation.Active {
			t.Error("Clears(revoked token) = Active, want another verdict")
		}
	})
}

// A stand-in that has reached another cluster knows none of the revocations, and gets no checks.
func TestStandInOfAnotherClusterIsNotUsed(t *testing.T) {
	c, standIn := unopenedClient(t, Config{}), unopenedClient(t, Config{})
	c.ringID, standIn.ringID = 1, 2
	if c.handOver(standIn) || c.standIn.Load() != nil {
		t.Error("handOver has sent the checks to the stand-in, want it to refuse")
	}
}

// A record may reach the replica while its stand-in, which lacks it, still answers. OnRevoked calls back at the
// takeover.
func TestTakeoverRechecksRegistrations(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s, k := rig.NewServer(t, rig.AnyPort), newCallbackCounter()
		s.Revoke(t, rig.DenyOldTokens(t, 0, 1)...)
		c := OpenReady(t, Config{Addrs: []string{s.Addr}})
		standIn := OpenReady(t, Config{Addrs: []string{rig.NewServer(t, rig.AnyPort).Addr}})
		c.standIn.Store(standIn)
		c.OnRevoked(rig.AliceClaims(t, "old0"), k.callback("old0"))

		c.takeOver(t.Context(), standIn)
		k.waitFor(t, 1)
	})
}

// The replica takes over only with the writes that were made during its copy, whether the stand-in is fresh or both are
// stale.
func TestTakeoverWaitsForLatestWrites(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		for _, staleness := range []time.Duration{0, 10 * time.Second} {
			s, clk := rig.NewServer(t, rig.AnyPort), &rig.ShiftedWallClock{Clock: rig.Clock()}
			n := &rig.Network{To: s.Addr}
			c := OpenReadyWith(t, Config{Addrs: rig.OneAddress, Dial: n.Dial}, clientapi.Hooks{Clock: clk})
			standIn := OpenReady(t, Config{Addrs: []string{s.Addr}})
			setStaleness(standIn, staleness, staleness)

			n.Pause(200 * time.Millisecond)
			s.Revoke(t, rig.DenyOldTokens(t, 0, 1)...)
			clk.Offset.Store(int64(staleness))
			time.Sleep(2 * time.Millisecond) // the wall clock is read once a millisecond

			c.takeOver(t.Context(), standIn)
			if v := c.Check(rig.AliceClaims(t, "old0")); v.Status != revocation.Revoked {
				t.Errorf("staleness %s: Check after takeOver = %s (%s), want Revoked", staleness, v.Status, v.Cause)
			}
		}
	})
}
