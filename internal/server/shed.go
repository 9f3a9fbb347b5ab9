package server

import (
	"context"
	"net/http"
)

// A load balancer picks a node for each connection, and leaves open connections alone when the node fails its health
// check. So only the node can move the callers that it should no longer serve, by making them connect again.

// Shed asks the callers on all open connections to reconnect. A connection ends after its next response, in HTTP/2 with
// GOAWAY. An idle one stays open, because its next request may be on the way, and few HTTP clients repeat a POST. Shed
// must not be called concurrently.
func (s *Server) Shed() { close(*s.shed.Swap(new(make(chan struct{})))) }

// Shed returns a channel that is closed when [Server.Shed] asks the connection of ctx to reconnect. A stream or long
// poll should end then.
func Shed(ctx context.Context) <-chan struct{} {
	if c, ok := ctx.Value(connKey{}).(*conn); ok {
		return c.shed
	}
	return nil
}

// IsShed reports whether the channel of [Shed] is closed, or the connection's credential has been removed.
func IsShed(ctx context.Context) bool {
	c, ok := ctx.Value(connKey{}).(*conn)
	if !ok {
		return false
	}
	select {
	case <-c.shed:
		return true
	default:
		return c.retired.Load()
	}
}

// closeIfShed makes the response the last one of a connection that was shed.
func closeIfShed(w http.ResponseWriter, r *http.Request) {
	if IsShed(r.Context()) {
		w.Header().Set("Connection", "close")
	}
}

// FailOpen keeps a shed connection open after this request. It is for callers that accept verdicts of any staleness: if
// all nodes lag, their load balancer would have no node for a new connection.
func FailOpen(ctx context.Context) { RequestOf(ctx).responseHeader.Del("Connection") }
