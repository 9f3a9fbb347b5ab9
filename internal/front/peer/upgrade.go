package peer

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/shared/transport/exchange"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// lastFrameTimeout limits the write of the last frame, because a stopping server waits for it.
const lastFrameTimeout = 500 * time.Millisecond

// withUpgrade lets the route of Exchange serve its stream after an HTTP/1.1 upgrade too. A caller that may not exchange
// gets no upgrade, and learns the reason when it falls back to gRPC.
func (f *Front) withUpgrade(route server.Route) server.Route {
	grpc := route.Handler
	route.Handler = func(w http.ResponseWriter, r *http.Request) {
		call := server.RequestOf(r.Context())
		if r.ProtoMajor != 1 || mayExchange(call.Caller, peerOf(call)) != nil {
			grpc(w, r)
			return
		}
		if !server.WantsUpgrade(r, exchange.Protocol) {
			w.Header().Set("Upgrade", exchange.Protocol)
			w.WriteHeader(http.StatusUpgradeRequired)
			return
		}

		conn, err := server.Upgrade(r.Context(), exchange.Protocol)
		if err != nil {
			return // the caller has gone
		}
		defer conn.Close()

		stream := upgradedStream{exchange.NewFramed(conn)}
		if reason := call.Done(f.serve(r.Context(), stream, conn)); reason != nil {
			_ = conn.SetWriteDeadline(time.Now().Add(lastFrameTimeout))
			_ = stream.End(reason) // fails only if the caller has gone
		}
	}
	return route
}

// upgradedStream reports a broken connection as a canceled call, as HTTP/2 does, and not as an internal error.
type upgradedStream struct{ *exchange.Framed }

func (s upgradedStream) Send(m *pb.ExchangeMessage) error { return asCanceled(s.Framed.Send(m)) }

func (s upgradedStream) Receive() (*pb.ExchangeMessage, error) {
	m, err := s.Framed.Receive()
	return m, asCanceled(err)
}

// asCanceled wraps a network error in [context.Canceled]. It returns nil, Connect errors and protocol errors unchanged.
func asCanceled(err error) error {
	_, refused := errors.AsType[*connect.Error](err)
	if err == nil || refused || errors.Is(err, replication.ErrProtocol) {
		return err
	}
	return fmt.Errorf("%w: %s", context.Canceled, err.Error())
}
