// Package exchange carries the replication stream, ReplicationService.Exchange, between nodes and to Go clients.
//
// A message over HTTP/2 costs several goroutine switches on each side. So the caller first asks for an HTTP/1.1
// upgrade, after which the connection carries plain frames. It falls back to gRPC if the node or a proxy declines.
package exchange

import (
	"context"
	"errors"
	"io"
	"maps"
	"net"
	"net/http"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/cluster/replication"
	pb "github.com/revokd/revokd/proto/revokd/v1"
	rpc "github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// Protocol is the value of the Upgrade header. It names the format of [Framed].
const Protocol = "revokd-exchange/1"

// maxMessage is the largest encoded ExchangeMessage.
const maxMessage = replication.MaxMessage + 1024

// Stream is one end of a replication stream. One goroutine may send while another one receives.
type Stream interface {
	Send(*pb.ExchangeMessage) error
	Receive() (*pb.ExchangeMessage, error)
}

// Dial opens a replication stream to the node at baseURL. It also returns the node's first message, which confirms that
// the node accepts the stream. Canceling ctx closes the stream, and the caller must eventually do so even after an
// error. client must use a transport from package transport.
func Dial(
	ctx context.Context, client *http.Client, baseURL string, header http.Header,
) (Stream, *pb.ExchangeMessage, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, baseURL+rpc.ReplicationServiceExchangeProcedure, nil)
	if err != nil {
		return nil, nil, err
	}
	maps.Copy(r.Header, header)
	r.Header.Set("Connection", "Upgrade")
	r.Header.Set("Upgrade", Protocol)

	res, err := client.Do(r)
	if err != nil {
		if op, _ := errors.AsType[*net.OpError](err); ctx.Err() != nil || op != nil && op.Op == "dial" {
			// Unwrap drops the *url.Error, so that the message has no URL, like Connect's own errors.
			return nil, nil, connect.NewError(connect.CodeUnavailable, errors.Unwrap(err))
		}
		return DialGRPC(ctx, client, baseURL, header) // a proxy may speak only HTTP/2
	}

	conn, upgraded := res.Body.(io.ReadWriteCloser)
	if !upgraded || res.Header.Get("Upgrade") != Protocol {
		_ = res.Body.Close() // if the node has refused the caller, the gRPC attempt will return the reason
		return DialGRPC(ctx, client, baseURL, header)
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	return awaitAccept(NewFramed(conn))
}

// DialGRPC is [Dial] without the upgrade. The stream shares an HTTP/2 connection with the client's other calls.
func DialGRPC(
	ctx context.Context, client *http.Client, baseURL string, header http.Header,
) (Stream, *pb.ExchangeMessage, error) {
	limit := connect.WithReadMaxBytes(maxMessage)
	stream := rpc.NewReplicationServiceClient(client, baseURL, connect.WithGRPC(), limit).Exchange(ctx)
	maps.Copy(stream.RequestHeader(), header)
	if err := stream.Send(nil); err != nil { // sends the headers
		return nil, nil, err
	}
	return awaitAccept(stream)
}

// awaitAccept receives the node's first message, which has no replication data and confirms that the node accepts the
// stream.
func awaitAccept(s Stream) (Stream, *pb.ExchangeMessage, error) {
	first, err := s.Receive()
	if err != nil {
		return nil, nil, err
	}
	return s, first, nil
}
