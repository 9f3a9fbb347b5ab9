package relay

import (
	"context"
	"errors"
	"io"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/nodepool"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/server/connectapi"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

type (
	callerStream = connect.BidiStream[pb.RevokeStreamRequest, pb.RevokeStreamResponse]
	nodeStream   = connect.BidiStreamForClient[pb.RevokeStreamRequest, pb.RevokeStreamResponse]
)

var errNotReady = connect.NewError(connect.CodeUnavailable, errors.New("the node is not ready"))

// revokeStream proxies a stream to a node that is ready. If that node fails, the stream ends, and the caller resumes
// after the last acknowledged item.
func (f *Front) revokeStream(ctx context.Context, caller *callerStream) error {
	if !f.streamSlots.Take() {
		return refusal.ErrStreams
	}
	defer f.streamSlots.Free()

	// Choose the node by a status call, because a stream cannot fail over once it has begun.
	o := f.forward(ctx, asRead, func(ctx context.Context, n nodepool.Node, _ func()) (any, error) {
		st, err := fetchStatus(ctx, n)
		if err == nil && !st.Msg.GetReady() {
			err = errNotReady
		}
		return nil, err
	})
	if o.Err != nil {
		return o.Err
	}

	r := server.RequestOf(ctx)
	_ = r.Control.SetWriteDeadline(time.Time{}) // the server's write timeout is meant for unary calls
	streamCtx, cancel := context.WithCancelCause(ctx)
	node := nodeClient(o.Node).RevokeStream(streamCtx)
	copyHeaders(node.RequestHeader(), r.Header, forwardedRequestHeaders)
	_ = node.Send(nil) // opens the stream; Receive reports any error

	// One goroutine forwards the caller's messages, and another ends the stream when the server stops.
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		if err := f.forwardMessages(streamCtx, r, caller, node); err != nil {
			cancel(err)
		}
	}()
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		select {
		case <-f.server.Stopping():
			cancel(refusal.ErrStopping)
		case <-streamCtx.Done():
		}
	}()

	defer func() {
		cancel(nil)
		_ = r.Control.SetReadDeadline(time.Unix(1, 0)) // interrupts the reader, which must not outlive the handler
		<-sent
		<-stopped
		_ = node.CloseResponse()
		_ = r.Control.SetWriteDeadline(f.now().Add(f.server.Limits.Read)) // time to send the trailers
	}()

	// Forward the node's responses. The last one has a receipt for the writes, and is held back until the sidecar's
	// replica has them.
	for first := true; ; first = false {
		m, err := node.Receive()
		switch {
		case isCleanEOF(err):
			copyHeaders(caller.ResponseTrailer(), node.ResponseTrailer(), forwardedResponseHeaders)
			return nil
		case streamCtx.Err() != nil:
			return context.Cause(streamCtx)
		case err != nil:
			return errorForCaller(err)
		case first:
			copyHeaders(caller.ResponseHeader(), node.ResponseHeader(), forwardedResponseHeaders)
		}

		if err := f.awaitReplica(ctx, &o, m.GetReceipt()); err != nil {
			return err
		}
		_ = r.Control.SetWriteDeadline(f.now().Add(f.server.Limits.Read))
		if err := caller.Send(m); err != nil {
			return err
		}
		_ = r.Control.SetWriteDeadline(time.Time{})
	}
}

// forwardMessages forwards the caller's messages. It needs no idle timeout, because the node has one.
func (f *Front) forwardMessages(ctx context.Context, r *server.Request, caller *callerStream, node *nodeStream) error {
	for {
		_ = r.Control.SetReadDeadline(time.Time{})
		// The handler stops this goroutine by canceling ctx and setting a past read deadline. The line above may have
		// just cleared that deadline, so check ctx before blocking.
		if ctx.Err() != nil {
			return nil
		}

		m, err := caller.Receive()
		switch {
		case errors.Is(err, io.EOF):
			return node.CloseRequest()
		case connect.CodeOf(err) == connect.CodeResourceExhausted && !errors.Is(err, refusal.ErrOverload):
			return refusal.ErrTooLarge // Connect has refused a message for its size
		case err == nil:
			err = connectapi.Decoded(m)
		}
		if err != nil {
			return err
		}

		sendErr := node.Send(m)
		r.Body.Release(r.Body.Take()) // return the message's bytes to the server's memory budget
		if sendErr != nil {
			return nil // the handler's node.Receive reports the reason
		}
	}
}
