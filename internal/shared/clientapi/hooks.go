package clientapi

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/revokd/revokd/internal/shared/clock"
)

// Hooks are options of a client that only revokd's own packages may set.
type Hooks struct {
	Clock     clock.Clock
	Transport func(http.RoundTripper) http.RoundTripper // wraps the calls to nodes; may be nil
	Reword    func(error) error                         // wraps the errors of nodes; may be nil
	Opened    func(client any)                          // gets the *client.Client that Open returns; may be nil

	FirstSyncWait time.Duration // how long checks wait for the replica's first sync, if longer than the default
	// Replayed, unless nil, reports whether the node in this process has read its journal. FirstSyncWait begins then.
	Replayed func() bool
	// NoStandIn keeps the client from forwarding checks to a node while its replica is still loading. It is for
	// programs that wait for the first sync anyway.
	NoStandIn bool
}

type hooksKey struct{}

// WithHooks returns a context with which client.Open uses h.
func WithHooks(ctx context.Context, h Hooks) context.Context {
	return context.WithValue(ctx, hooksKey{}, h)
}

var hooksByAddr sync.Map

// SetHooks makes client.Open use h for clients of the node at addr, until remove is called. Tests need it where
// [WithHooks] cannot help, because the code under test passes its own context to Open.
func SetHooks(addr string, h Hooks) (remove func()) {
	hooksByAddr.Store(addr, h)
	return func() { hooksByAddr.Delete(addr) }
}

// HooksOf returns the hooks of [WithHooks], or else those of [SetHooks], or else none.
func HooksOf(ctx context.Context, addr string) Hooks {
	found := ctx.Value(hooksKey{})
	if found == nil {
		found, _ = hooksByAddr.Load(addr)
	}
	h, _ := found.(Hooks)
	return h
}
