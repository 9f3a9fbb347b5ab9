// Package relay is the front of a sidecar for all that only a node can do. It passes a request on under the sidecar's
// credential, and gives the caller the answer of the node. The node decides, verifies and records.
//
// # What it promises
//
//   - A write goes from node to node as one of the Go client does.
//   - A write succeeds only when the sidecar's own replica holds it, so the next check sees it.
//   - Nothing of the administration is passed on, whatever role the credential has. Nor does a caller get a key.
//
// # Goroutines
//
// A call has one for each node that it waits for, and a stream has one that reads. They end before the handler returns.
// [Front.Run] has one for each node that it sends samples to.
package relay

import (
	"context"
	"errors"
	"strconv"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/revokd/revokd/internal/inside"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/server"
	pb "github.com/revokd/revokd/proto/revokd/v1"
	rpc "github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// Front passes requests on.
type Front struct {
	server  *server.Server
	nodes   func() inside.Nodes
	now     func() time.Time // for the deadlines of connections
	streams server.Slots
	samples samples
}

// New returns a Front. nodes returns nil until a node has answered.
func New(s *server.Server, nodes func() inside.Nodes, now func() time.Time) *Front {
	return &Front{server: s, nodes: nodes, now: now, streams: make(server.Slots, s.Limits.Streams), samples: newSamples()}
}

// maxAnswer is the largest answer of a node, in bytes.
const maxAnswer = 16 << 20

func api(n inside.Node) rpc.RevocationServiceClient {
	return rpc.NewRevocationServiceClient(n.HTTP, n.URL, connect.WithReadMaxBytes(maxAnswer))
}

// way is [inside.Nodes.Write] or [inside.Nodes.Read].
type way func(inside.Nodes, context.Context, inside.Call) inside.Outcome

// ask calls the nodes. The error of the outcome is for the caller: the refusal of a node, or one of the sidecar.
func (f *Front) ask(ctx context.Context, how way, call inside.Call) inside.Outcome {
	nodes := f.nodes()
	if nodes == nil {
		return inside.Outcome{Err: refusal.ErrNoNode}
	}
	var last atomic.Pointer[connect.Error]
	o := how(nodes, ctx, func(ctx context.Context, n inside.Node, alive func()) (any, error) {
		v, err := call(ctx, n, alive)
		if refused := ofNode(err); refused != nil {
			last.Store(refused)
		}
		return v, err
	})
	switch {
	case o.Err == nil:
	case o.Node.Addr != "":
		o.Err = forCaller(o.Err)
	case ctx.Err() != nil:
		o.Err = ctx.Err()
	case last.Load() != nil: // such as a rate or a full disk, which the caller must hear of
		o.Err = forCaller(last.Load())
	default:
		o.Err = refusal.ErrNoNode
	}
	return o
}

// ofNode returns the error that a node has sent, or nil if the call has failed in another way.
func ofNode(err error) *connect.Error {
	coded, ok := errors.AsType[*connect.Error](err)
	if !ok || !connect.IsWireError(coded) {
		return nil
	}
	return coded
}

// forCaller returns the error of a call as the node would give it to the sidecar's caller.
func forCaller(err error) error {
	theirs := ofNode(err)
	switch {
	case theirs == nil:
		return refusal.ErrNoNode
	case theirs.Code() == connect.CodeUnauthenticated: // the caller would take it for a fault of its own
		return refusal.ErrSidecarRefused
	}
	ours := connect.NewError(theirs.Code(), errors.New(theirs.Message())) // Connect drops the headers of theirs
	for _, d := range theirs.Details() {
		if m, err := d.Value(); err == nil { // decoded, so that JSON shows the fields
			d, _ = connect.NewErrorDetail(m)
		}
		ours.AddDetail(d)
	}
	copyHeaders(ours.Meta(), theirs.Meta(), answerHeaders)
	return ours
}

// answerHeaders are those of a node that the caller gets with every answer.
var answerHeaders = []string{server.HeaderAfter, server.HeaderRequestID, "Retry-After"}

func copyHeaders(to, from map[string][]string, names []string) {
	for _, name := range names {
		if values := from[name]; values != nil {
			to[name] = values
		}
	}
}

// detailIn returns the first detail of type T in an error, or nil.
func detailIn[T proto.Message](err error) (none T) {
	if coded, ok := errors.AsType[*connect.Error](err); ok {
		for _, d := range coded.Details() {
			v, _ := d.Value()
			if found, ok := v.(T); ok {
				return found
			}
		}
	}
	return none
}

// plain converts an error of the API for a front that speaks another protocol.
func plain(err error) error {
	coded, ok := errors.AsType[*connect.Error](err)
	if !ok {
		return err
	}
	r := refusalOf(coded.Code().String(), coded.Message(), detailIn[*pb.ErrorDetail](err))
	r.RetryAfter, _ = strconv.Atoi(coded.Meta().Get("Retry-After"))
	return refusal.Passed(r)
}

func refusalOf(code, message string, d *pb.ErrorDetail) refusal.Refusal {
	return refusal.Refusal{
		Code: refusal.Code(code), Message: message,
		Kind: d.GetKind(), Field: d.GetField(), Limit: d.GetLimit(), ValueKind: d.GetValueKind(),
	}
}

// settle waits until the replica holds what a node has written, and returns the error for the caller. r is the receipt
// of a write that has succeeded. A write that too few nodes have confirmed has its receipt in the error.
func (f *Front) settle(ctx context.Context, o *inside.Outcome, r *pb.Receipt) error {
	if o.Err != nil {
		r = detailIn[*pb.Receipt](o.Err)
	}
	if at := r.GetPositions(); len(at) > 0 && f.nodes().Await(ctx, o.Node, at, nil) != nil && o.Err == nil {
		return refusal.ErrNotHere
	}
	return o.Err
}
