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

type callerKey struct{}

// WithoutLateHandshake returns a context whose end also ends the TLS handshakes of its requests. Otherwise net/http
// completes them for a later call, which costs an overloaded node the time that it needs to recover.
func WithoutLateHandshake(ctx context.Context) context.Context {
	return context.WithValue(ctx, callerKey{}, ctx)
}

// endWithCaller returns the context for a dial, of which net/http has kept only the values.
func endWithCaller(ctx context.Context) (_ context.Context, stop func() bool) {
	caller, ok := ctx.Value(callerKey{}).(context.Context)
	if !ok {
		return ctx, func() bool { return false }
	}
	ctx, cancel := context.WithCancel(ctx)
	return ctx, context.AfterFunc(caller, cancel)
}
