package client

import (
	"context"

	"connectrpc.com/connect"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// Who names the owner of tokens by role: user, session, client or tenant. The node knows which claim has the role. The user, for example, is in sub for most
// tokens, and in user_id, id or email for others. Tokens must fit all fields that are not empty.
type Who struct {
	// Issuer of the tokens. [NoIssuer] stands for tokens without iss. If it is empty, it means the only issuer that the node knows, or all issuers if the node
	// takes them as one.
	Issuer                        string
	User, Session, Client, Tenant string
}

// NoIssuer is the issuer of tokens without iss.
const NoIssuer = "\x00"

func (w Who) proto() *revokdv1.Who {
	m := &revokdv1.Who{User: w.User, Session: w.Session, Client: w.Client, Tenant: w.Tenant}
	if w.Issuer != "" {
		issuer := w.Issuer
		if issuer == NoIssuer {
			issuer = ""
		}
		m.Issuer = &issuer
	}
	return m
}

// Keep spares the sessions of signed tokens, or the tokens themselves if they name no session: "log out all other devices". If the refresh token is a JWT,
// pass it too.
func Keep(tokens ...string) Option {
	return func(w *write) {
		for _, token := range tokens {
			w.keeps = append(w.keeps, &revokdv1.Keep{Kept: &revokdv1.Keep_Token{Token: token}})
		}
	}
}

// RevokeWho logs a user out everywhere: it revokes all tokens issued before now, or before [IssuedBefore]. If Who names a session, the session is revoked for
// good.
func (c *Client) RevokeWho(ctx context.Context, who Who, o ...Option) (Receipt, error) {
	return c.revoke(ctx, &revokdv1.RevokeRequest{Target: &revokdv1.RevokeRequest_Who{Who: who.proto()}}, o)
}

// BlockWho is [Client.Block] for a user, such as one that was suspended or deleted.
func (c *Client) BlockWho(ctx context.Context, who Who, o ...Option) (Receipt, error) {
	return c.block(ctx, &revokdv1.BlockRequest{Who: who.proto()}, o)
}

// UnblockWho lifts a block of [Client.BlockWho].
func (c *Client) UnblockWho(ctx context.Context, who Who, o ...Option) (Receipt, error) {
	return c.unblock(ctx, &revokdv1.UnblockRequest{Who: who.proto()}, o)
}

func (c *Client) block(ctx context.Context, req *revokdv1.BlockRequest, o []Option) (Receipt, error) {
	w, opts, reason, err := options(o)
	if err != nil {
		return Receipt{}, err
	}
	req.Reason, req.Comment, req.Options, req.ExpiresAt = reason, w.comment, opts, stamp(w.expiresAt)
	return w.confirmed(opts, func() (Receipt, error) {
		return c.do(ctx, func(ctx context.Context, addr string) (*writeResponse, error) {
			return c.service(addr).Block(ctx, connect.NewRequest(req))
		})
	})
}

func (c *Client) unblock(ctx context.Context, req *revokdv1.UnblockRequest, o []Option) (Receipt, error) {
	w, opts, reason, err := options(o)
	if err != nil {
		return Receipt{}, err
	}
	req.Reason, req.Comment, req.Options = reason, w.comment, opts
	return c.do(ctx, func(ctx context.Context, addr string) (*writeResponse, error) {
		// A frozen node would carry out the request when it wakes, and might lift a later block. So it gets none.
		if _, err := c.clusterService(addr).Identity(ctx, connect.NewRequest(&revokdv1.IdentityRequest{})); err != nil {
			return nil, err
		}
		return c.service(addr).Unblock(ctx, connect.NewRequest(req))
	})
}
