package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/revokd/revokd/revocation"
)

func TestWithAfter(t *testing.T) {
	a, b := strings.Repeat("a", 40), strings.Repeat("b", 40)
	ctx := t.Context()
	if WithAfter(ctx) != ctx || WithAfter(ctx, "", "short") != ctx || After(ctx) != "" {
		t.Error("nothing changes the context")
	}
	first := WithAfter(ctx, a)
	both := WithAfter(first, a, ` "`+b+`",`+a)
	if After(first) != a || After(both) != a+", "+b || WithAfter(both, After(both)) != both {
		t.Errorf("%q, %q", After(first), After(both))
	}
	if got := After(WithAfter(ctx, strings.Repeat(a+"x,", 1<<16))); len(got) > 100 {
		t.Errorf("the same text %d times", len(got)/40)
	}
}

// A check of a request that names a revocation is not Active before this replica has it, and waits for it.
func TestCheckContext(t *testing.T) {
	t.Parallel()
	s, other := newServer(t, "127.0.0.1:0"), newServer(t, "127.0.0.1:0") // the key of the second is the same, and it writes what the replica never gets
	c := openReady(t, Config{Addrs: []string{s.addr}, OnUnknown: Allow()})
	expires := time.Now().Add(time.Hour).UnixMilli()
	for i := range 100 {
		jti := "t" + string(rune('a'+i%26)) + string(rune('a'+i/26))
		ctx := WithAfter(t.Context(), s.revoke(t, revocation.Request{Match: parseMatch(t, "iss=i,jti="+jti), ExpiresAt: expires}))
		v := c.CheckContext(ctx, aliceClaims(t, jti))
		for v.Cause == revocation.CauseAfter { // on a slow machine
			v = c.CheckContext(ctx, aliceClaims(t, jti))
		}
		if v.Status != revocation.Revoked {
			t.Fatalf("%d: %s (%s)", i, v.Status, v.Cause)
		}
	}
	receipt, err := c.Revoke(t.Context(), Match{"iss": "i", "jti": "own"}, ExpiresAt(time.Now().Add(time.Hour)))
	if err != nil || receipt.After == "" {
		t.Fatalf("%+v %v", receipt, err)
	}
	// The text of a series stands for all its runs, and nodes understand it.
	bulk, err := c.RevokeAll(t.Context(), tokenItems(0, maxChunkItems+1), nil)
	if err != nil {
		t.Fatalf("RevokeAll: %v", err)
	}
	if needs, _ := c.afterCodec.Read([]string{bulk.Receipt.After}, c.now.Load()); len(needs) == 0 || !(afterReplica{c}).Holds(needs) || !s.node.Holds(t.Context(), []string{bulk.Receipt.After}) || other.node.Holds(t.Context(), []string{bulk.Receipt.After}) {
		t.Errorf("the text of a series stands for %v", needs)
	}
	known := WithAfter(t.Context(), receipt.After)
	lost := WithAfter(known, other.revoke(t, revocation.Request{Match: parseMatch(t, "iss=i,jti=lost"), ExpiresAt: expires}))
	for _, tt := range []struct {
		name, jti string
		ctx       context.Context
		status    revocation.Status
		cause     revocation.Cause
	}{
		{"own write", "own", known, revocation.Revoked, revocation.CauseNone},
		{"another token", "x", known, revocation.Active, revocation.CauseNone},
		{"a write that is not here", "lost", lost, revocation.Unknown, revocation.CauseAfter},
		{"another token after it", "x", lost, revocation.Unknown, revocation.CauseAfter},
		{"what is revoked is said at once", "own", lost, revocation.Revoked, revocation.CauseNone},
		{"a text of nobody", "x", WithAfter(t.Context(), strings.Repeat("1", 60)), revocation.Active, revocation.CauseNone},
		{"too many texts", "x", WithAfter(t.Context(), strings.Repeat(strings.Repeat("1", 2000)+",", 2)+strings.Repeat("2", 2000)), revocation.Unknown, revocation.CauseAfter},
	} {
		if v := c.CheckContext(tt.ctx, aliceClaims(t, tt.jti)); v.Status != tt.status || v.Cause != tt.cause {
			t.Errorf("%s: %s (%s), want %s (%s)", tt.name, v.Status, v.Cause, tt.status, tt.cause)
		}
	}
	if err := c.AllowContext(lost, aliceClaims(t, "lost")); !errors.Is(err, ErrUnknown) {
		t.Errorf("a policy lets a token pass whose revocation is known to be missing: %v", err)
	}
}

// A policy that accepts tokens while no node can be reached does not accept those of a caller who knows of a revocation that is missing here.
func TestAllowContextOffline(t *testing.T) {
	t.Parallel()
	s, other := newServer(t, "127.0.0.1:0"), newServer(t, "127.0.0.1:0")
	c := openReady(t, Config{Addrs: []string{s.addr}, MaxStaleness: 300 * time.Millisecond, MaxBackoff: 100 * time.Millisecond, OnUnknown: Allow()})
	r := revocation.Request{Match: parseMatch(t, "iss=i,jti=dead"), ExpiresAt: time.Now().Add(time.Hour).UnixMilli()}
	held, lost := WithAfter(t.Context(), s.revoke(t, r)), WithAfter(t.Context(), other.revoke(t, r))
	waitCaughtUp(t, c, s)
	s.stop()
	for deadline := time.Now().Add(10 * time.Second); c.Check(aliceClaims(t, "x")).Cause != revocation.CauseStale; {
		if time.Now().After(deadline) {
			t.Fatalf("the view never grows old: %+v", c.Status())
		}
		time.Sleep(10 * time.Millisecond) // between polls
	}
	if err := c.AllowContext(held, aliceClaims(t, "x")); err != nil {
		t.Errorf("the revocation is here: %v", err)
	}
	if err := c.AllowContext(lost, aliceClaims(t, "x")); !errors.Is(err, ErrUnknown) {
		t.Errorf("the revocation is missing: %v", err)
	}
	c.ready.Store(false) // as it is before everything has been copied
	if err := c.AllowContext(lost, aliceClaims(t, "x")); !errors.Is(err, ErrUnknown) {
		t.Errorf("the revocation is missing in an incomplete replica: %v", err)
	}
}

// lookupRedirector sends lookups to another node.
type lookupRedirector struct {
	http.RoundTripper
	addr    string
	enabled *atomic.Bool
}

func (e lookupRedirector) RoundTrip(r *http.Request) (*http.Response, error) {
	if e.enabled.Load() && r.URL.Path == "/revokd.v1.ReplicationService/Lookup" {
		r = r.Clone(r.Context())
		r.URL.Host = e.addr
	}
	return e.RoundTripper.RoundTrip(r)
}

func (e lookupRedirector) CloseIdleConnections() {
	e.RoundTripper.(interface{ CloseIdleConnections() }).CloseIdleConnections()
}

// A replica with a filter asks nodes, and the answer of one that lacks the write does not count.
func TestCheckContextFilter(t *testing.T) {
	t.Parallel()
	s, behind := newServer(t, "127.0.0.1:0"), newServer(t, "127.0.0.1:0")
	behind.revoke(t, denyOldTokens(t, 1000, 1)...)
	after := WithAfter(t.Context(), s.revoke(t, denyOldTokens(t, 0, 10)...))
	var redirect atomic.Bool
	c := openWrapped(t, Config{Addrs: []string{s.addr}, Mode: Filter, AskTimeout: 10 * time.Second},
		func(next http.RoundTripper) http.RoundTripper { return lookupRedirector{next, behind.addr, &redirect} })
	if v := c.CheckContext(after, aliceClaims(t, "old1")); v.Status != revocation.Revoked {
		t.Errorf("%s (%s)", v.Status, v.Cause)
	}
	if v := c.CheckContext(after, aliceClaims(t, "valid")); v.Status != revocation.Active {
		t.Errorf("%s (%s)", v.Status, v.Cause)
	}
	redirect.Store(true)
	if v := c.Check(aliceClaims(t, "old2")); v.Status != revocation.Active {
		t.Fatalf("the other node knows of the write: %s (%s)", v.Status, v.Cause)
	}
	if v := c.CheckContext(after, aliceClaims(t, "old2")); v.Status != revocation.Unknown || v.Cause != revocation.CauseAfter {
		t.Errorf("%s (%s)", v.Status, v.Cause)
	}
}

// A replica that holds a block does not refuse the token of a caller who knows of a later write, which may lift it.
func TestCheckContextUnblock(t *testing.T) {
	t.Parallel()
	for _, mode := range []Mode{Full, Filter} {
		s, other := newServer(t, "127.0.0.1:0"), newServer(t, "127.0.0.1:0")
		r := revocation.Request{Action: revocation.Block, Match: parseMatch(t, "iss=i,jti=x")}
		s.revoke(t, r)
		other.revoke(t, r)
		c := openReady(t, Config{Addrs: []string{s.addr}, Mode: mode, AskTimeout: 10 * time.Second})
		if v := c.Check(aliceClaims(t, "x")); v.Status != revocation.Revoked {
			t.Fatalf("blocked: %s (%s)", v.Status, v.Cause)
		}
		r.Action = revocation.Unblock
		if mode == Full { // a filter would wait for the node that it asks
			hurried, cancel := context.WithCancel(WithAfter(t.Context(), other.revoke(t, r)))
			cancel()
			if v := c.CheckContext(hurried, aliceClaims(t, "x")); v.Cause != revocation.CauseAfter {
				t.Errorf("without the unblock: %s (%s)", v.Status, v.Cause)
			}
		}
		ctx := WithAfter(t.Context(), s.revoke(t, r))
		v := c.CheckContext(ctx, aliceClaims(t, "x"))
		for v.Cause == revocation.CauseAfter { // on a slow machine
			v = c.CheckContext(ctx, aliceClaims(t, "x"))
		}
		if v.Status != revocation.Active {
			t.Errorf("mode %v, unblocked: %s (%s)", mode, v.Status, v.Cause)
		}
	}
}

func TestCheckNow(t *testing.T) {
	t.Parallel()
	for name, mode := range map[string]Mode{"full": Full, "filter": Filter} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newServer(t, "127.0.0.1:0")
			s.revoke(t, denyOldTokens(t, 0, 1)...)
			c := openReady(t, Config{Addrs: []string{s.addr}, Mode: mode, OnUnknown: Allow(), AskTimeout: 20 * time.Second})
			for i := range 50 {
				token := aliceClaims(t, fmt.Sprint("old", i+1))
				if err := c.AllowNow(t.Context(), token); err != nil {
					t.Fatalf("AllowNow: %v", err)
				}
				s.revoke(t, denyOldTokens(t, i+1, 1)...)
				if v := c.CheckNow(t.Context(), token); v.Status != revocation.Revoked {
					t.Fatalf("%d: %+v", i, v)
				}
			}
			if v := c.CheckNow(t.Context(), aliceClaims(t, "old0")); v.Status != revocation.Revoked {
				t.Errorf("a revocation from before the client: %+v", v)
			}
			s.stop()
			ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
			defer cancel()
			if err := c.AllowNow(ctx, aliceClaims(t, "good")); !errors.Is(err, ErrUnknown) {
				t.Errorf("without a node: %v", err)
			}
			if err := c.AllowNow(ctx, aliceClaims(t, "old1")); !errors.Is(err, ErrRevoked) {
				t.Errorf("a known revocation without a node: %v", err)
			}
		})
	}
}
