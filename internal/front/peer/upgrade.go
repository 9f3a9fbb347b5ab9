package peer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/shared/transport/exchange"
	"github.com/revokd/revokd/internal/shared/transport/rawsock"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// lastFrameTimeout is the write timeout for the frame that tells the peer why its stream is closed. It is short,
// because a server that shuts down waits for this write.
const lastFrameTimeout = 500 * time.Millisecond

// withUpgrade extends the gRPC route of Exchange, so that it also serves the stream on an upgraded HTTP/1.1 connection.
// A caller that [checkPeerName] rejects gets no upgrade. It then retries with gRPC, and receives the error there.
func (f *Front) withUpgrade(route server.Route) server.Route {
	grpc := route.Handler
	route.Handler = func(w http.ResponseWriter, r *http.Request) {
		call := server.RequestOf(r.Context())
		if r.ProtoMajor != 1 || checkPeerName(call.Caller, peerOf(call)) != nil {
			grpc(w, r)
			return
		}
		if !server.WantsUpgrade(r, exchange.Protocol) {
			w.Header().Set("Upgrade", exchange.Protocol)
			w.WriteHeader(http.StatusUpgradeRequired)
			return
		}

		conn, queue, err := server.Upgrade(r.Context(), exchange.Protocol)
		if err != nil {
			return // the caller has gone
		}
		defer conn.Close()

		stream := upgradedStream{exchange.NewFramed(conn), queue}
		if reason := call.Done(f.runSession(r.Context(), stream, conn)); reason != nil {
			_ = conn.SetWriteDeadline(time.Now().Add(lastFrameTimeout))
			_ = errors.Join(stream.End(reason), queue.Flush()) // fails only if the caller has gone
		}
	}
	return route
}

// upgradedStream is an Exchange stream on an upgraded HTTP/1.1 connection. Like an HTTP/2 stream, it reports a broken
// connection as [context.Canceled], so that the server does not log it as an internal error.
type upgradedStream struct {
	*exchange.Framed
	queue *rawsock.Queue // has what the socket has not taken yet; nil if writes wait instead
}

func (s upgradedStream) Send(m *pb.ExchangeMessage) error {
	return asCanceled(cmp.Or(s.Framed.Send(m), s.queue.Flush()))
}

func (s upgradedStream) Receive() (*pb.ExchangeMessage, error) {
	m, err := s.Framed.Receive()
	return m, asCanceled(err)
}

// directSession is a session to which the node can write without waiting, and so without a goroutine's turn.
type directSession struct {
	*session
	upgraded upgradedStream
}

// TrySend writes as much of a message as the socket takes. If done is false, Flush must write the rest.
func (e directSession) TrySend(message []byte) (done bool, _ error) {
	if err := e.beginWrite(message); err != nil {
		return false, err
	}
	err := e.upgraded.Framed.Send(e.message(message))
	return e.upgraded.queue.Empty(), asCanceled(err)
}

// Flush waits until the socket has taken the rest.
func (e directSession) Flush() error {
	if err := e.beginWrite(nil); err != nil {
		return err
	}
	return asCanceled(e.upgraded.queue.Flush())
}

// asCanceled wraps a network error in [context.Canceled]. It returns nil, Connect errors and protocol errors unchanged.
func asCanceled(err error) error {
	_, refused := errors.AsType[*connect.Error](err)
	if err == nil || refused || errors.Is(err, replication.ErrProtocol) {
		return err
	}
	return fmt.Errorf("%w: %s", context.Canceled, err.Error())
}
