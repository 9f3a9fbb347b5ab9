package client

import (
	"context"
	"errors"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/nodepool"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// RevokeToken is for revoking one signed token, such as a leaked one, without ending its session as [Client.Logout]
// would. The node verifies the token first, unless it is [Verified].
func (c *Client) RevokeToken(ctx context.Context, token string, o ...Option) (Receipt, error) {
	return c.revoke(ctx, &revokdv1.RevokeRequest{Target: &revokdv1.RevokeRequest_Token{Token: token}}, o)
}

// RevokeSession is for revoking a signed token's session and nothing else. It fails if the token names no session,
// where [Client.Logout] would revoke the token.
func (c *Client) RevokeSession(ctx context.Context, token string, o ...Option) (Receipt, error) {
	return c.revoke(ctx, &revokdv1.RevokeRequest{
		Target: &revokdv1.RevokeRequest_Token{Token: token}, Scope: revokdv1.Scope_SCOPE_SESSION,
	}, o)
}

// Revoke is for tokens that you know only by claims, such as a jti, a role or a signing key: it revokes those that have
// the claims of m. If m names a token, a session or a signing key, that is denied for good. Otherwise the tokens issued
// before now are revoked. If the node has seen tokens that are dated too far ahead for that, the call fails, although
// the revocation is in force.
func (c *Client) Revoke(ctx context.Context, m Match, o ...Option) (Receipt, error) {
	match, err := m.proto()
	if err != nil {
		return Receipt{}, err
	}
	return c.revoke(ctx, &revokdv1.RevokeRequest{Target: &revokdv1.RevokeRequest_Match{Match: match}}, o)
}

// RevokeBelow is for applications that number their tokens instead of dating them. It revokes the tokens that have the
// claims of m and whose integer claim, such as a token version, is missing or less than value.
func (c *Client) RevokeBelow(ctx context.Context, m Match, claim string, value int64, o ...Option) (Receipt, error) {
	match, err := m.proto()
	if err != nil {
		return Receipt{}, err
	}
	return c.revoke(ctx, &revokdv1.RevokeRequest{
		Target: &revokdv1.RevokeRequest_Match{Match: match}, Below: &revokdv1.Below{Claim: claim, Value: value},
	}, o)
}

// Block is for blocking by claims that a [Who] cannot name; otherwise use [Client.BlockWho]. It denies every token that
// has the claims of m, whenever it was issued, until [Client.Unblock] or [ExpiresAt]. If the node knows that no token
// has them, the block is stored, and the call fails.
func (c *Client) Block(ctx context.Context, m Match, o ...Option) (Receipt, error) {
	match, err := m.proto()
	if err != nil {
		return Receipt{}, err
	}
	return c.block(ctx, &revokdv1.BlockRequest{Match: match}, o)
}

// Unblock lifts a block of [Client.Block]. Other revocations stay.
func (c *Client) Unblock(ctx context.Context, m Match, o ...Option) (Receipt, error) {
	match, err := m.proto()
	if err != nil {
		return Receipt{}, err
	}
	return c.unblock(ctx, &revokdv1.UnblockRequest{Match: match}, o)
}

// revoke completes req from the options and carries it out, in a batch with concurrent revocations if possible.
func (c *Client) revoke(ctx context.Context, req *revokdv1.RevokeRequest, o []Option) (Receipt, error) {
	w, opts, reason, err := parseOptions(o)
	if err != nil {
		return Receipt{}, err
	}

	req.Reason = reason
	req.Comment = w.comment
	req.IssuedBefore = timestampOrNil(w.issuedBefore)
	req.ExpiresAt = timestampOrNil(w.expiresAt)
	req.Keeps = w.keeps
	req.Verified = w.isVerified(req.GetToken())
	for _, k := range req.Keeps {
		k.Verified = w.isVerified(k.GetToken())
	}

	return w.callWithConfirmation(opts, func() (Receipt, error) {
		return detach(ctx, c, req, func(ctx context.Context, req *revokdv1.RevokeRequest) (Receipt, error) {
			alone := func() (Receipt, error) {
				req.Options = opts // an item of a batch has none
				return c.sendWrite(ctx, func(ctx context.Context, n nodepool.Node, _ func()) (any, error) {
					return c.service(n).Revoke(ctx, connect.NewRequest(req))
				})
			}
			if opts.Confirmation != "" || !c.mayCoalesce(ctx, &w) {
				return alone()
			}
			return c.coalesce(ctx, req, w.ack, alone)
		})
	})
}

// sendWrite carries out a write on the current node, or on another one if that fails. It waits until this replica holds
// the result. call returns the response of a write.
func (c *Client) sendWrite(ctx context.Context, call nodepool.Attempt[any]) (Receipt, error) {
	return c.finishWrite(ctx, c.r.Call(ctx, nodepool.Write, call))
}

// finishWrite returns the receipt for the outcome of a write, once this replica holds the write.
func (c *Client) finishWrite(ctx context.Context, o nodepool.Outcome[any]) (Receipt, error) {
	if o.Err != nil {
		if r, ok := receiptIn(o.Err); ok {
			return r, errors.Join(notConfirmed(r), c.awaitWrite(ctx, r, o.Node))
		}
		if refused, ok := errors.AsType[*connect.Error](o.Err); ok {
			return Receipt{After: refused.Meta().Get(HeaderAfter)}, o.Err
		}
		return Receipt{}, o.Err
	}
	r := c.receiptFor(o.Value.(*connect.Response[revokdv1.RevokeResponse]).Msg, o.Later)
	return r, c.awaitWrite(ctx, r, o.Node)
}

// awaitWrite waits until the next check sees a write, which the node n has taken.
func (c *Client) awaitWrite(ctx context.Context, r Receipt, n nodepool.Node) error {
	return c.r.Await(ctx, n, &revokdv1.Receipt{Positions: r.positions, Confirmed: r.Confirmed}, nil)
}

// RevokeWho is for revoking a client, a tenant or a session by its id, or a user up to a time of your choice. It
// revokes all their tokens that were issued before now, or before [IssuedBefore]. If Who names a session, the session
// is revoked for good. To log a user out, prefer [Client.LogoutUser].
func (c *Client) RevokeWho(ctx context.Context, who Who, o ...Option) (Receipt, error) {
	return c.revoke(ctx, &revokdv1.RevokeRequest{Target: &revokdv1.RevokeRequest_Who{Who: who.proto()}}, o)
}

// BlockWho denies every token of a user, such as one that was suspended or deleted, whenever it was issued, until
// [Client.UnblockWho] or [ExpiresAt]. It reaches the tokens that [Client.LogoutUser] reaches, and fails too if the id
// matches no token, or if refresh tokens stay valid. The block is then in force all the same, and [Receipt.After] is
// set. An id that all users share is refused.
func (c *Client) BlockWho(ctx context.Context, who Who, o ...Option) (Receipt, error) {
	return c.block(ctx, &revokdv1.BlockRequest{Who: who.proto()}, o)
}

// UnblockWho lifts a block of [Client.BlockWho]. It fails if there was none, and the id matches no token.
func (c *Client) UnblockWho(ctx context.Context, who Who, o ...Option) (Receipt, error) {
	return c.unblock(ctx, &revokdv1.UnblockRequest{Who: who.proto()}, o)
}

// block completes req from the options and carries it out. Like a revocation, it may outlive ctx.
func (c *Client) block(ctx context.Context, req *revokdv1.BlockRequest, o []Option) (Receipt, error) {
	w, opts, reason, err := parseOptions(o)
	if err != nil {
		return Receipt{}, err
	}

	req.Reason = reason
	req.Comment = w.comment
	req.Options = opts
	req.ExpiresAt = timestampOrNil(w.expiresAt)

	return w.callWithConfirmation(opts, func() (Receipt, error) {
		return detach(ctx, c, req, func(ctx context.Context, req *revokdv1.BlockRequest) (Receipt, error) {
			return c.sendWrite(ctx, func(ctx context.Context, n nodepool.Node, _ func()) (any, error) {
				return c.service(n).Block(ctx, connect.NewRequest(req))
			})
		})
	})
}

// unblock completes req from the options and carries it out. Unlike a block, it ends with ctx.
func (c *Client) unblock(ctx context.Context, req *revokdv1.UnblockRequest, o []Option) (Receipt, error) {
	w, opts, reason, err := parseOptions(o)
	if err != nil {
		return Receipt{}, err
	}

	req.Reason = reason
	req.Comment = w.comment
	req.Options = opts

	c.detached.awaitBlocks(ctx) // a block whose caller has left must not overtake its unblock
	return c.sendWrite(ctx, func(ctx context.Context, n nodepool.Node, _ func()) (any, error) {
		// Ping the node first. A frozen node would carry out the unblock when it resumes, and might lift a later block.
		cluster := revokdv1connect.NewClusterServiceClient(n.HTTP, n.URL)
		if _, err := cluster.Identity(ctx, connect.NewRequest(&revokdv1.IdentityRequest{})); err != nil {
			return nil, err
		}
		return c.service(n).Unblock(ctx, connect.NewRequest(req))
	})
}
