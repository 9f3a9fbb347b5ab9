// Package peer serves the API for other nodes and for Go clients. It has the replication stream (Exchange), and reports
// about which claims the callers' tokens have. For clients that hold no full replica, it also serves a Bloom filter of
// all records, and lookups of single records.
//
// # Goroutines
//
// The handler of Exchange reads its stream. A second goroutine cancels the session when the server stops, or when the
// node lags behind the cluster and disconnects (sheds) its clients so that they move to another node.
package peer

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/cluster"
	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/server/connectapi"
	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/shared/transport/exchange"
	pb "github.com/revokd/revokd/proto/revokd/v1"
	rpc "github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// Request headers of Exchange. A node sends its name in HeaderNode, and a Go client in HeaderClient. HeaderKin has a
// node's [cluster.Kin] in hex.
const (
	HeaderNode   = "Revokd-Node"
	HeaderKin    = "Revokd-Kin"
	HeaderClient = "Revokd-Client"
)

// sendTimeout is how long a peer may take to accept a message.
const sendTimeout = 10 * time.Second

// extendDeadlineEvery is how often the write deadline is extended. Doing so for every message would be costly, because
// each extension wakes the connection's goroutine.
const extendDeadlineEvery = time.Second

// A new client first copies the node's whole table, in large messages. A session is assumed to be in that phase if it
// has sent a message of at least minCopyBytes within the last maxCopyPause. A client that says that its first copy
// is unfinished gets maxFirstCopyPause, because a crowd of such clients makes the node and each copy slow.
const (
	minCopyBytes      = 8 << 10
	maxCopyPause      = 2 * time.Second
	maxFirstCopyPause = 10 * time.Second
)

var errLagging = errors.New("the node lags behind a quorum of the voters: reconnect, to reach another one")

// Front serves replication to other nodes and to clients.
type Front struct {
	server  *server.Server
	node    *node.Node
	Filters server.Slots // semaphore for the downloads of the Bloom filter
}

// New returns a Front.
func New(s *server.Server, n *node.Node) *Front {
	return &Front{server: s, node: n, Filters: make(server.Slots, maxFilterDownloads)}
}

// Routes implements [server.Front].
func (f *Front) Routes() []server.Route {
	stream := connectapi.Stream(f.server, rpc.ReplicationServiceExchangeProcedure, access.Followers, f.exchange)
	return []server.Route{
		f.withUpgrade(stream),
		connectapi.Unary(f.server, rpc.ReplicationServiceLookupProcedure, access.Followers, f.lookup),
		connectapi.Unary(f.server, rpc.ReplicationServiceReportProcedure, access.Followers, f.mergeClaimReport),
		{Path: "/filter", Method: http.MethodGet, Roles: access.Followers, Handler: f.serveFilter},
	}
}

// checkPeerName returns an error unless caller may open a replication session under the name in peer. A node must use
// the name in its certificate. A client may use any name, because several processes may share a certificate.
func checkPeerName(caller *access.Caller, peer node.SessionPeer) error {
	if peer.Name == "" || len(peer.Name) > 64 {
		return refusal.Bad(HeaderNode, "missing", "", "the name of the calling node, 1 to 64 bytes")
	}
	if caller != nil && !peer.Client && (caller.Role != pki.RoleNode || caller.Name != peer.Name) {
		wrong := refusal.Bad(HeaderNode, "not_allowed", "", "the name in a node's certificate")
		return fmt.Errorf("%w: %w", refusal.ErrRole, wrong)
	}
	return nil
}

// peerOf describes the caller of Exchange.
func peerOf(call *server.Request) node.SessionPeer {
	if name := call.Header.Get(HeaderClient); name != "" {
		return clientPeer(name, call)
	}
	kin, _ := hex.DecodeString(call.Header.Get(HeaderKin)) // it guards only against accidents
	return node.SessionPeer{Name: call.Header.Get(HeaderNode), Kin: cluster.Kin(kin)}
}

func (f *Front) exchange(
	ctx context.Context, stream *connect.BidiStream[pb.ExchangeMessage, pb.ExchangeMessage],
) error {
	call := server.RequestOf(ctx)
	if err := checkPeerName(call.Caller, peerOf(call)); err != nil {
		return err
	}
	return f.runSession(ctx, stream, call.Control)
}

// deadlineSetter sets the read and write deadlines of an HTTP/2 stream or of an upgraded connection.
type deadlineSetter interface {
	SetReadDeadline(time.Time) error
	SetWriteDeadline(time.Time) error
}

// runSession runs a replication session with another node or a client, until either side ends it.
func (f *Front) runSession(ctx context.Context, stream exchange.Stream, limits deadlineSetter) error {
	call := server.RequestOf(ctx)
	peer := peerOf(call)
	// Between nodes, lower TCP's retransmission timeout, so that a lost packet delays replication less. The dialing
	// node does the same on its side.
	if !peer.Client {
		server.LowerRTO(ctx)
	}

	// Cancel the session when the server stops. A client's session is also canceled (shed) when this node lags, so that
	// the client moves to another node. Sessions with nodes stay for the running calls, which need them.
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	s := &session{front: f, call: call, stream: stream, deadlines: limits}
	var shed <-chan struct{}
	stopping := f.server.Draining()
	upgraded, isUpgraded := stream.(upgradedStream)
	if isUpgraded {
		stopping = f.server.Drained()
	}
	if peer.Client {
		shed = server.Shed(ctx)
	}
	if peer.Client && !f.node.Alone() { // a single node takes writes until the end, and its clients have no other
		stopping = f.server.Stopping()
	}
	go func() { cancel(s.awaitCloseReason(ctx, stopping, shed)) }() // exits at the deferred cancel

	// Clear the server's default deadlines, which suit unary calls but would break off a long-lived stream.
	_ = limits.SetReadDeadline(time.Time{})
	_ = limits.SetWriteDeadline(time.Time{})
	// This sends the headers, so that the other side knows that the session has begun.
	if err := stream.Send(f.greeting(peer)); err != nil {
		return err
	}

	var nodeStream node.Stream = s
	if upgraded.queue != nil {
		nodeStream = directSession{s, upgraded}
	}
	err := f.node.Session(ctx, nodeStream, peer)
	_ = limits.SetWriteDeadline(time.Now().Add(f.server.Limits.Read)) // time to send the trailers
	if cause := context.Cause(ctx); cause != nil && !errors.Is(cause, context.Canceled) {
		return cause
	}
	return err
}

// session adapts the server's side of an Exchange stream for [node.Node.Session].
type session struct {
	front  *Front
	call   *server.Request
	stream exchange.Stream

	mu               sync.Mutex // guards the next three fields
	deadlines        deadlineSetter
	closed           bool
	extendDeadlineAt time.Time // when to extend the write deadline next

	// lastCopyAt is when the last message of at least minCopyBytes was sent, in Unix milliseconds. Such large messages
	// indicate that the peer is copying the table.
	lastCopyAt atomic.Int64
	copying    atomic.Bool                        // the client's last message said that its first copy is unfinished
	duePolicy  atomic.Pointer[pb.ExchangeMessage] // has the policy for which the client has asked; nil if none
	reportedAge
}

// awaitCloseReason blocks until the session must be closed, and returns the error for the peer. stopping is closed when
// the server shuts down, and shed when the node lags and wants its clients to move. It returns nil if ctx is done
// first.
func (e *session) awaitCloseReason(ctx context.Context, stopping, shed <-chan struct{}) error {
	var recheck <-chan time.Time
	for {
		select {
		case <-stopping:
			return refusal.ErrStopping
		case <-ctx.Done():
			return nil
		case <-shed:
		case <-recheck:
		}

		// Postpone the disconnect while the client is copying the table. It would have to restart the copy at another
		// node, and might never finish if all nodes lag.
		pause := maxCopyPause
		if e.copying.Load() {
			pause = maxFirstCopyPause
		}
		left := time.Until(time.UnixMilli(e.lastCopyAt.Load()).Add(pause))
		if left <= 0 {
			return connect.NewError(connect.CodeUnavailable, errLagging)
		}
		shed = nil
		recheck = time.After(min(left, maxCopyPause))
	}
}

func (e *session) Send(message []byte) error {
	if err := e.beginWrite(message); err != nil {
		return err
	}
	return e.stream.Send(e.message(message))
}

// beginWrite notes a message of a copy, and extends the write deadline if that is due. It fails after Close: an
// extension would undo that, and a failed write would keep the reason from being sent.
func (e *session) beginWrite(message []byte) error {
	now := time.Now()
	if len(message) >= minCopyBytes {
		e.lastCopyAt.Store(now.UnixMilli())
	}

	e.mu.Lock()
	defer e.mu.Unlock()
	if e.closed {
		return net.ErrClosed
	}
	if now.After(e.extendDeadlineAt) {
		_ = e.deadlines.SetWriteDeadline(now.Add(sendTimeout))
		e.extendDeadlineAt = now.Add(extendDeadlineEvery)
	}
	return nil
}

func (e *session) Receive() ([]byte, error) {
	m, err := e.stream.Receive()
	if err != nil {
		return nil, err
	}

	e.call.Body.Release(e.call.Body.Take()) // return the message's bytes to the server's memory budget
	e.update(m)
	e.copying.Store(m.GetCopying())
	if len(m.GetSeen()) > 0 {
		e.front.node.Learn(node.Report{Seen: m.GetSeen()}, e.call.Caller.LimitedID())
	}
	if len(m.GetFrames()) > replication.MaxMessage {
		return nil, fmt.Errorf("%w: %d bytes", replication.ErrProtocol, len(m.GetFrames()))
	}
	if m.GetWantsPolicy() {
		err = e.repeatPolicy()
	}
	return m.GetFrames(), err
}

// Close interrupts Send and Receive by setting their deadlines to the past.
func (e *session) Close() {
	e.mu.Lock()
	defer e.mu.Unlock()

	if !e.closed {
		e.closed = true
		_ = e.deadlines.SetReadDeadline(time.Unix(1, 0))
		_ = e.deadlines.SetWriteDeadline(time.Unix(1, 0))
	}
}
