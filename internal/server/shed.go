package server

import (
	"context"
	"net/http"
)

// A load balancer picks a node once for each connection, and leaves open connections alone when that node becomes
// unhealthy. To move its clients to another node, the node itself must make them reconnect. This is called shedding.

// Shed asks the callers on all open connections to reconnect. A connection ends after its next response, in HTTP/2 with
// GOAWAY. An idle one stays open, because its next request may be on the way, and few HTTP clients repeat a POST. Shed
// must not be called concurrently.
func (s *Server) Shed() { close(*s.reconnectSignal.Swap(new(make(chan struct{})))) }

// Shed returns a channel that is closed when [Server.Shed] asks the connection of ctx to reconnect. A stream or long
// poll should end then.
func Shed(ctx context.Context) <-chan struct{} {
	if c, ok := ctx.Value(connKey{}).(*conn); ok {
		return c.reconnectSignal
	}
	return nil
}

// IsShed reports whether the client of ctx should reconnect, because [Server.Shed] was called or because the
// connection's credential was removed.
func IsShed(ctx context.Context) bool {
	c, ok := ctx.Value(connKey{}).(*conn)
	if !ok {
		return false
	}
	select {
	case <-c.reconnectSignal:
		return true
	default:
		return c.credentialRemoved.Load()
	}
}

// closeIfShed sets "Connection: close" in the response if the client should reconnect; see [IsShed].
func closeIfShed(w http.ResponseWriter, r *http.Request) {
	if IsShed(r.Context()) {
		w.Header().Set("Connection", "close")
	}
}

// FailOpen keeps the request's connection open even if [Server.Shed] has asked its client to reconnect. It is for
// clients that accept stale verdicts. They are better off staying, because their load balancer may have no healthy node
// for a new connection.
func FailOpen(ctx context.Context) { RequestOf(ctx).responseHeader.Del("Connection") }
