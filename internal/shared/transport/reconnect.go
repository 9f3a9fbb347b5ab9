package transport

import (
	"context"
	"maps"
	"slices"
	"time"
)

// reconnectEvery is the minimum time between two replacements of the connections. A node that does not answer may only
// be overloaded, and constant reconnecting would add to its load.
const reconnectEvery = 200 * time.Millisecond

// Reconnect makes later calls use new connections, which a load balancer may give to other nodes. Running calls and
// streams go on. It does nothing if another caller has just done so.
func (t *Transport) Reconnect() {
	if t.justReconnected.Swap(true) {
		return
	}
	time.AfterFunc(reconnectEvery, func() { t.justReconnected.Store(false) })

	t.pool.Swap(t.Clone()).CloseIdleConnections()
	t.mu.Lock()
	children := slices.Collect(maps.Keys(t.upgrades))
	t.mu.Unlock()
	for _, u := range children {
		u.http1.CloseIdleConnections()
	}
}

type reconnectKey struct{}

// WithReconnect returns a context whose requests call [Transport.Reconnect] when they are sent.
func WithReconnect(ctx context.Context) context.Context {
	return context.WithValue(ctx, reconnectKey{}, true)
}
