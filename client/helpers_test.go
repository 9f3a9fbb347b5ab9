package client

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"iter"
	"net/http"
	"os"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/replica"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/leaktest"
	"github.com/revokd/revokd/internal/testkit/rig"
	"github.com/revokd/revokd/internal/testkit/wait"
)

// TestMain prepares the process for the tests, and fails if they leak goroutines.
func TestMain(m *testing.M) {
	// In real time these tests mostly wait, so more of them can run at once than there are cores.
	// This only changes the default: -parallel is parsed later.
	if err := flag.Set("test.parallel", "8"); err != nil {
		panic(err)
	}

	// A Config without addresses must not reach the developer's own cluster.
	if err := errors.Join(os.Unsetenv("REVOKD_URL"), os.Unsetenv("REVOKD_URL_FILE")); err != nil {
		panic(err)
	}

	os.Exit(leaktest.Run(m))
}

// The exported helpers are for the tests of both packages, client and client_test. They use nothing private.

// OpenHooked is Open with hooks, for a test that may run in virtual time.
func OpenHooked(ctx context.Context, cfg Config, hooks replica.Hooks) (*Client, error) {
	if cfg.Dial == nil && rig.InBubble() {
		cfg.Dial = rig.Dial
	}
	if hooks.Clock == nil && rig.InBubble() {
		hooks.Clock = rig.Clock()
	}
	*replica.HooksOf(&cfg) = hooks
	return Open(ctx, cfg)
}

// OpenClient is OpenHooked without hooks.
func OpenClient(ctx context.Context, cfg Config) (*Client, error) {
	return OpenHooked(ctx, cfg, replica.Hooks{})
}

// OpenWithoutWaiting opens a client, and closes it when the test ends.
func OpenWithoutWaiting(t testing.TB, cfg Config, hooks replica.Hooks) *Client {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()

	c, err := OpenHooked(ctx, cfg, hooks)
	if err != nil {
		t.Fatalf("Open: %v", err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Errorf("Close: %v", err)
		}
	})
	return c
}

// OpenReady opens a client, waits until it is ready, and closes it when the test ends.
func OpenReady(t testing.TB, cfg Config) *Client {
	t.Helper()
	return OpenWrapped(t, cfg, nil)
}

// OpenWrapped is OpenReady with a wrapper around the HTTP transport.
func OpenWrapped(t testing.TB, cfg Config, wrap func(http.RoundTripper) http.RoundTripper) *Client {
	t.Helper()
	// After a slow start, the remote fallback might call wrap too, and leave its closed transport in the test's
	// wrapper.
	return OpenReadyWith(t, cfg, replica.Hooks{Transport: wrap, NoFallback: wrap != nil})
}

// OpenReadyWith is OpenReady with hooks.
func OpenReadyWith(t testing.TB, cfg Config, hooks replica.Hooks) *Client {
	t.Helper()
	c := OpenWithoutWaiting(t, cfg, hooks)
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	if err := c.Ready(ctx); err != nil {
		t.Fatalf("Ready: %v; status: %+v", err, c.Status())
	}
	return c
}

// WaitFor is WaitWithin with a timeout of 30 s.
func WaitFor(t testing.TB, c *Client, what string, ok func() bool) {
	t.Helper()
	WaitWithin(t, c, 30*time.Second, what, ok)
}

// WaitWithin polls ok. On a timeout it ends the test, naming what it has waited for and the status of c.
func WaitWithin(t testing.TB, c *Client, timeout time.Duration, what string, ok func() bool) {
	t.Helper()
	defer func() {
		if t.Failed() {
			t.Logf("status: %+v", c.Status())
		}
	}()
	wait.For(t, timeout, "the test sees "+what, ok)
}

// WaitCaughtUp waits until c holds everything that s.Revoke has written.
func WaitCaughtUp(t testing.TB, c *Client, s *rig.Server) {
	t.Helper()
	WaitFor(t, c, "the node's writes", func() bool { return replica.Of(c).Holds(t.Context(), s.Written()) })
}

// WantStatus ends the test unless the verdict for alice's token with this id has the given status.
func WantStatus(t testing.TB, c *Client, jti string, status revocation.Status) {
	t.Helper()
	if v := c.Check(rig.AliceClaims(t, jti)); v.Status != status {
		t.Fatalf("Check(%s) = %s (%s), want %s; status: %+v", jti, v.Status, v.Cause, status, c.Status())
	}
}

// itemsExpireAt is the expiry of all items of TokenItems. It is fixed, so that an item that is sent again adds nothing
// to the first revocation, and counts in Bulk.Covered.
var itemsExpireAt = time.Now().Add(2 * time.Hour)

// TokenItems yields items that revoke the token ids "t<from>" up to, but not including, "t<to>".
func TokenItems(from, to int) iter.Seq[Item] {
	return func(yield func(Item) bool) {
		for i := from; i < to; i++ {
			if !yield(Item{Match: Match{"iss": "i", "jti": fmt.Sprint("t", i)}, ExpiresAt: itemsExpireAt}) {
				return
			}
		}
	}
}
