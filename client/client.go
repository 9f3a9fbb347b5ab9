package client

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/nodepool"
	"github.com/revokd/revokd/internal/replica"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// expired is the type of [ErrExpired], which matches [ErrRevoked] but has a message of its own.
type expired struct{}

func (expired) Error() string {
	return "client: the token has expired, by its exp or by the nodes' --token-lifetime or max_token_lifetime " +
		"(TokenLifetime if they are embedded)"
}

func (expired) Unwrap() error { return ErrRevoked }

// The errors of this package. See Errors in the package comment for whether a retry helps.
var (
	// ErrConfig: the configuration or an argument cannot be used.
	ErrConfig = errors.New("client: invalid configuration")
	// ErrRevoked: the token is revoked. Answer 401.
	ErrRevoked = errors.New("client: the token is revoked")
	// ErrExpired: the token is older than any valid token of its issuer, so the user has to log in again. Answer 401.
	// It matches ErrRevoked.
	ErrExpired error = expired{}
	// ErrUnknown: the replica cannot tell whether the token is revoked. Answer 503, not 401. It matches ErrRefused too
	// if the cause is in the token or a setting, as with a token that has no exp.
	ErrUnknown = errors.New("client: whether the token is revoked is unknown")
	// ErrRefused: the call has failed, and the same call would fail again. The message names the cause, such as a wrong
	// key or credential, a token without a user, or a logout that was stored but is incomplete. Answer 500, not 401:
	// the token may still be accepted.
	ErrRefused = nodepool.ErrRefused
	// ErrUnavailable: no node answered.
	ErrUnavailable = nodepool.ErrUnavailable
	// ErrNotConfirmed: the write is durable on the node that took it, but too few voters confirmed it in time. The
	// receipt lists which did and which did not.
	ErrNotConfirmed = errors.New("client: fewer nodes than asked for have confirmed the write in time")
	// ErrClosed: the client was closed.
	ErrClosed = replica.ErrClosed
	// ErrKeyChanged: the cluster's fingerprint key is not the one that this replica was opened with. Open a new client.
	ErrKeyChanged = nodepool.ErrKeyChanged
)

// Client is a live replica of the revocations. See the package comment.
type Client struct {
	handle
	r   *replica.Replica
	cfg Config

	revocations coalescer[Ack, *revokdv1.RevokeRequest, *Receipt]
	rotations   coalescer[string, pendingRotation, rotationResult] // by the address of the node
	detached    detachedWrites
	missLogged  sync.Map                    // the minute in which logMiss last logged each kind of note
	lastService atomic.Pointer[nodeService] // the cache of service
}

// handle lets the middleware reach the replica, without a name in the API.
type handle = replica.Handle

// Open connects to a node, takes the fingerprint key and the policy from it, and begins to copy the records. It returns
// when the replica exists, or when ctx ends. Errors match [ErrConfig], [ErrRefused] or [ErrUnavailable]. If Open waits
// for more than a second, it logs why: see [Config.Slog].
//
// The first checks wait for the copy. If that takes more than a moment, checks ask a node until it is done, and so they
// do in [Filter] mode until a large filter has arrived. Meanwhile a check waits for a busy node for up to 5 s, or half
// of the time that its context has left. It is then refused, whatever [Config.OnUnknown] says. That policy applies
// only in an outage: if all nodes refuse connections, have no quorum, or have been silent for 10 s (or MaxStaleness, if
// that is shorter). [Client.Ready] waits until the replica can answer by itself.
//
// If OnUnknown is [Allow] or [DenyAfter], Open also succeeds while no node can be reached, after at most 2 s. If a node
// was merely silent, Allow has checks wait for it for another 3 s. The client then connects when it can. Open still
// fails if a node refuses the client.
func Open(ctx context.Context, cfg Config) (*Client, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}

	r, err := replica.Open(ctx, cfg.replica())
	if err != nil {
		return nil, err
	}

	c := &Client{handle: replica.HandleOf(r), r: r, cfg: cfg}
	c.revocations.init()
	c.rotations.init()
	c.detached.running = make(map[*detachedWrite]struct{})
	c.detached.changes = make(map[chan struct{}]struct{})
	if opened := replica.HooksOf(&cfg).Opened; opened != nil {
		opened(c)
	}
	return c, nil
}

// Ready waits until the replica has caught up with a node, including the writes made during a long initial sync, and in
// [Filter] mode until it has its filter. If that node is itself stale, Ready also waits for a better node, unless there
// is none. It returns an error if ctx ends first.
func (c *Client) Ready(ctx context.Context) error { return c.r.Ready(ctx) }

// Close ends the replica. It returns when all goroutines that Open has started have ended. Checks may still be under
// way, because services close while requests run. After Close a check answers Unknown.
//
// Close first waits up to 15 s for the password changes that have begun, and as long for logouts, revocations and
// blocks. It then releases the client's lease. If a process exits without that, all writes wait for it for up to
// 2.6 s, and other processes with its credential get short leases.
func (c *Client) Close() error {
	if !c.detached.drainChanges() {
		const message = "the client closes during a password change, so a login with the old password may be valid"
		c.cfg.adviceLog.Error(message)
	}
	c.detached.drain()
	return c.r.Close()
}

// nodeService is the RevocationService of one node.
type nodeService struct {
	revokdv1connect.RevocationServiceClient
	addr string
}

// service returns the RevocationService of a node. It caches the last Connect client that it has built,
// because building one costs more than a call.
func (c *Client) service(n nodepool.Node) revokdv1connect.RevocationServiceClient {
	s := c.lastService.Load()
	if s == nil || s.addr != n.Addr {
		limit := connect.WithReadMaxBytes(16 << 20)
		s = &nodeService{revokdv1connect.NewRevocationServiceClient(n.HTTP, n.URL, limit), n.Addr}
		c.lastService.Store(s)
	}
	return s
}
