package nodepool

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/shared/wire"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// Package client exports these errors, and describes them.
var (
	ErrRefused     = errors.New("client: the call was refused")
	ErrUnavailable = errors.New("client: no node answered")
	ErrKeyChanged  = errors.New("client: the cluster has another fingerprint key")
)

// ErrSilent says that a node has not answered in time.
var ErrSilent = errors.New("no answer")

var errNoAddress = errors.New("no address: the names of the nodes do not resolve")

// IsTimeout reports whether a call has failed because a node was silent, and so may only be busy.
func IsTimeout(err error) bool {
	return errors.Is(err, ErrSilent) || errors.Is(err, context.DeadlineExceeded) ||
		connect.CodeOf(err) == connect.CodeDeadlineExceeded
}

// Retriable reports whether another node may accept a call that failed with err. Queues, disks, rates and quotas are
// per node. A node that goes down during a call can cause any of the other listed codes.
func Retriable(err error) bool {
	switch connect.CodeOf(err) {
	case connect.CodeUnavailable, connect.CodeResourceExhausted, connect.CodeAborted, connect.CodeInternal,
		connect.CodeUnknown, connect.CodeCanceled, connect.CodeDeadlineExceeded:
		return true
	}
	return false
}

// KindOf returns the kind of a node's refusal; docs/api/refusals.md lists them.
func KindOf(err error) string { return wire.Detail[revokdv1.ErrorDetail](err).GetKind() }

// OneLine returns the text of err for a log.
func OneLine(err error) string { return strings.ReplaceAll(err.Error(), "\n", "; ") }

// asInvalidArgument blames the caller for a request with invalid UTF-8, and returns other errors unchanged. Connect
// reports that as an internal error, which would be retried and end as [ErrUnavailable].
func asInvalidArgument(err error) error {
	type utf8Error interface {
		error
		InvalidUTF8() bool
	}
	if cause, ok := errors.AsType[utf8Error](err); ok && connect.CodeOf(err) == connect.CodeInternal {
		return connect.NewError(connect.CodeInvalidArgument, cause)
	}
	return err
}

// refusal is a connection failure that retries cannot fix until somebody changes a credential or a setting.
type refusal struct {
	addr string
	err  error
}

// Explain returns the most specific cause of a failed call to the node at addr, such as a rejected certificate. It logs
// the first refusal of each kind.
func (p *Pool) Explain(ctx context.Context, addr string, err error) error {
	if !connect.IsWireError(err) && !pki.IsRefusal(err) && ctx.Err() == nil {
		err = cmp.Or(p.conns.Refused(ctx, addr, err), err)
	}

	op, _ := errors.AsType[*net.OpError](err)
	_, unverified := errors.AsType[*tls.CertificateVerificationError](err)
	var kind, advice string
	switch code := connect.CodeOf(err); {
	case KindOf(err) == "incompatible":
		kind, err = "key", fmt.Errorf("%w: %w", ErrKeyChanged, err)
		advice = "the node has another fingerprint key or release than this replica can follow"
	case code == connect.CodePermissionDenied, code == connect.CodeUnauthenticated:
		kind, advice = code.String(), "this replica needs a credential of the cluster with the role subscriber"
	case unverified, pki.IsRefusal(err):
		kind = "certificate of the node"
		advice = "this replica does not trust the node's certificate. If the CA or the cluster secret has changed, " +
			"give it the new CA certificate or URL"
	case op != nil && op.Op == "remote error":
		kind = "certificate of the replica"
		advice = "the node has ended the TLS handshake. This replica may need a new certificate of the cluster's CA"
	default:
		return err
	}

	p.mu.Lock()
	_, known := p.refusals[kind]
	p.refusals[kind] = refusal{addr, err}
	p.mu.Unlock()
	if !known {
		p.cfg.Logger.Warn("the connection to a node is refused: "+advice, "node", addr, "because", OneLine(err))
	}
	return err
}

// Refusal returns one of the refusals that [Pool.Explain] has found, or nil.
func (p *Pool) Refusal() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.refusals) == 0 {
		return nil
	}
	r := p.refusals[slices.Min(slices.Collect(maps.Keys(p.refusals)))]
	return fmt.Errorf("the connection to %s is refused: %w", r.addr, r.err)
}

// ForgetRefusals notes that the node at addr serves this caller again.
func (p *Pool) ForgetRefusals(addr string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.refusals, func(_ string, r refusal) bool { return r.addr == addr })
}
