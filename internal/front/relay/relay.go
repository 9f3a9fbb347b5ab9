// Package relay lets a sidecar forward the requests that only a node can serve, above all writes. It sends them under
// the sidecar's credential and returns the node's response. The node verifies, decides and audits.
//
// # Guarantees
//
//   - A write fails over from node to node as it does in the Go client.
//   - A write succeeds only when the sidecar's own replica holds it, so the next check sees it.
//   - No administrative call is forwarded, whatever role the credential has. Nor does a caller get a key.
//   - No field of a write is dropped on the way; see encode.go.
//   - A revocation goes on if its caller hangs up.
//   - A revocation that fails is counted and logged; see failures.go. It is not queued.
//
// # Goroutines
//
// A call starts a goroutine for each node that it waits for. A stream starts one that reads from the caller, and one
// that waits for shutdown. All end before the handler returns. [Front.Run] starts one for each node that it sends
// sampled checks to.
package relay

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/nodepool"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/shared/wire"
	pb "github.com/revokd/revokd/proto/revokd/v1"
	rpc "github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// Nodes is the cluster as the sidecar's replica reaches it. Package replica describes the methods.
type Nodes interface {
	Call(ctx context.Context, retries nodepool.Retries, call attempt) outcome
	Logout(ctx context.Context, call attempt) outcome
	Nodes(ctx context.Context) []nodepool.Node
	Await(ctx context.Context, from nodepool.Node, receipt *pb.Receipt, after []string) error
}

type (
	attempt = nodepool.Attempt[any]
	outcome = nodepool.Outcome[any]
)

// Front forwards requests to the nodes.
type Front struct {
	server      *server.Server
	nodes       func() Nodes     // returns nil until the sidecar has reached a node
	now         func() time.Time // the clock from which the deadlines of connections are computed
	streamSlots server.Slots     // semaphore for the calls of RevokeStream
	samples     sampleQueue

	// invalidWrites counts the writes that were refused for bad input, and failedWrites all other failures.
	failedWrites, invalidWrites failureCounter
	lastFailureKind             atomic.Pointer[string] // the error kind of the last failed write; nil after a success
}

// New returns a Front. The function nodes returns nil until the sidecar has reached a node.
func New(s *server.Server, nodes func() Nodes, now func() time.Time) *Front {
	return &Front{
		server: s, nodes: nodes, now: now, streamSlots: make(server.Slots, s.Limits.Streams), samples: newSampleQueue(),
		failedWrites: newFailureCounter("revokd_sidecar_writes_failed_total",
			"Failed writes through a sidecar, excluding RevokeStream."),
		invalidWrites: newFailureCounter("revokd_sidecar_writes_invalid_total",
			"Writes through a sidecar that were refused for a bad token or request."),
	}
}

// maxResponseBytes is the largest answer of a node, in bytes.
const maxResponseBytes = 16 << 20

func nodeClient(n nodepool.Node) rpc.RevocationServiceClient {
	return rpc.NewRevocationServiceClient(asProxy{n.HTTP}, n.URL, connect.WithReadMaxBytes(maxResponseBytes))
}

// asProxy marks requests as forwarded. A node without credentials would otherwise take all callers of the sidecar for
// the sidecar's account, which may be an admin's.
type asProxy struct{ *http.Client }

func (c asProxy) Do(r *http.Request) (*http.Response, error) {
	r.Header.Set("Via", "1.1 revokd")
	return c.Client.Do(r)
}

// nodeSelector chooses the nodes for a call.
type nodeSelector func(Nodes, context.Context, attempt) outcome

func asRead(n Nodes, ctx context.Context, call attempt) outcome {
	return n.Call(ctx, nodepool.Read, call)
}

func asWrite(n Nodes, ctx context.Context, call attempt) outcome {
	return n.Call(ctx, nodepool.Write, call)
}

func asLogout(n Nodes, ctx context.Context, call attempt) outcome {
	o := n.Logout(ctx, call)
	o.Later = 0 // Logout has waited out any later cutoff
	return o
}

// forward runs call against the nodes that choose selects. If that fails, it converts the outcome's error to the one
// that the sidecar's caller should get: a node's error response if there is one, and otherwise an error of the sidecar.
func (f *Front) forward(ctx context.Context, choose nodeSelector, call attempt) outcome {
	nodes := f.nodes()
	if nodes == nil {
		return outcome{Err: refusal.ErrNoNode}
	}

	var lastRefusal atomic.Pointer[connect.Error]
	o := choose(nodes, ctx, func(ctx context.Context, n nodepool.Node, alive func()) (any, error) {
		v, err := call(ctx, n, alive)
		if refused := nodeError(err); refused != nil {
			lastRefusal.Store(refused)
		}
		return v, err
	})

	switch {
	case o.Err == nil:
	case o.Node.Addr != "": // a node has given a final answer
		o.Err = errorForCaller(o.Err)
	case ctx.Err() != nil:
		o.Err = ctx.Err()
	// No node took the call, but one gave a reason, such as a rate limit or a full disk. Pass that on.
	case lastRefusal.Load() != nil:
		o.Err = errorForCaller(lastRefusal.Load())
	default:
		o.Err = refusal.ErrNoNode
	}
	return o
}

// nodeError returns the error that a node has sent, or nil if err has another source, such as the network.
func nodeError(err error) *connect.Error {
	coded, ok := errors.AsType[*connect.Error](err)
	if !ok || !connect.IsWireError(coded) {
		return nil
	}
	return coded
}

// errorForCaller converts the error of a forwarded call into the one that the sidecar's caller gets.
func errorForCaller(err error) error {
	theirs := nodeError(err)
	switch {
	case theirs == nil:
		return refusal.ErrNoNode
	// The node has rejected the sidecar's credential. Given the same code, the caller would blame its own.
	case theirs.Code() == connect.CodeUnauthenticated:
		return refusal.ErrSidecarRefused
	}

	// Build a new error, because Connect does not send the headers of an error that it has received.
	ours := connect.NewError(theirs.Code(), errors.New(theirs.Message()))
	for _, d := range theirs.Details() {
		// Decode the detail and wrap it again, so that a JSON response shows its fields and not just base64.
		if m, err := d.Value(); err == nil {
			d, _ = connect.NewErrorDetail(m)
		}
		ours.AddDetail(d)
	}
	copyHeaders(ours.Meta(), theirs.Meta(), forwardedResponseHeaders)
	return ours
}

// forwardedResponseHeaders are the response headers that are copied from the node to the caller.
var forwardedResponseHeaders = []string{server.HeaderAfter, server.HeaderRequestID, "Retry-After"}

func copyHeaders(to, from map[string][]string, names []string) {
	for _, name := range names {
		if values := from[name]; values != nil {
			to[name] = values
		}
	}
}

// asRefusal converts a Connect error to a protocol-independent [refusal.Refusal], from which a Redis reply can be made.
// It returns other errors unchanged.
func asRefusal(err error) error {
	coded, ok := errors.AsType[*connect.Error](err)
	if !ok {
		return err
	}
	r := refusalOf(coded.Code().String(), coded.Message(), wire.Detail[pb.ErrorDetail](err))
	r.RetryAfter, _ = strconv.Atoi(coded.Meta().Get("Retry-After"))
	return refusal.Passed(r)
}

func refusalOf(code, message string, d *pb.ErrorDetail) refusal.Refusal {
	return refusal.Refusal{
		Code: refusal.Code(code), Message: message,
		Kind: d.GetKind(), Field: d.GetField(), Limit: d.GetLimit(), ValueKind: d.GetValueKind(),
	}
}

// awaitReplica waits until the sidecar's replica holds a write that a node has stored. The receipt r identifies the
// write. If o.Err is set, the receipt is taken from its details instead, because a write that missed its quorum is
// stored too. It returns o.Err if that is set, and otherwise [refusal.ErrNotHere] if the wait fails.
func (f *Front) awaitReplica(ctx context.Context, o *outcome, r *pb.Receipt) error {
	if o.Err != nil {
		r = wire.Detail[pb.Receipt](o.Err)
	}
	if len(r.GetPositions()) == 0 || f.nodes().Await(ctx, o.Node, r, nil) == nil {
		return o.Err
	}

	if failed, ok := errors.AsType[*connect.Error](o.Err); ok {
		// Remove the header Revokd-After, which names the write. A client library would send it with every check, and
		// all those checks would answer unknown until the write reaches the replica.
		failed.Meta().Del(server.HeaderAfter)
	}
	return cmp.Or(o.Err, refusal.ErrNotHere)
}
