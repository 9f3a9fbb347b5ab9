package client

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/shared/clientapi"
	"github.com/revokd/revokd/internal/shared/transport"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// RefreshToken passes the device's refresh token, a signed JWT, to a logout, which revokes it too.
// [Client.LogoutOtherDevices] keeps it valid instead. An empty token is ignored.
//
// Without it, a logout fails if the node knows of refresh tokens that it cannot reach by a session id. If you end them
// yourself, pass the access token here.
func RefreshToken(token string) Option { return func(w *writeOptions) { w.refreshToken = token } }

// Logout revokes the session of a signed token, or the token itself if it names no session. The token may have expired.
// The node verifies it, unless the caller has done so and says it with [Verified].
//
// After a nil error, this client's checks reject the revoked tokens, and a new login works unless the user is blocked.
// Logout waits for that, for up to a second plus the issuer's clock skew. If it has missed tokens or would lock the
// user out, the error names the cause and the setting that helps. Part of the logout may be in force even then.
//
// If ctx ends, the call returns and the logout goes on: see Cancellation in the package comment.
//
// The new login needs a new session id, and an issuer whose clock is not behind the node's. Tokens without iat must
// live exactly as long as the node's --token-lifetime says. If they live shorter, a logout of the user may return nil,
// with the note needs_iat in the receipt, although new logins are rejected for the difference.
func (c *Client) Logout(ctx context.Context, token string, o ...Option) (Receipt, error) {
	return c.logout(ctx, tokenLogoutRequest(token, revokdv1.LogoutScope_LOGOUT_SCOPE_SESSION), o)
}

// LogoutEverywhere revokes all tokens of a signed token's user. It returns as [Client.Logout] does.
func (c *Client) LogoutEverywhere(ctx context.Context, token string, o ...Option) (Receipt, error) {
	return c.logout(ctx, tokenLogoutRequest(token, revokdv1.LogoutScope_LOGOUT_SCOPE_EVERYWHERE), o)
}

// LogoutOtherDevices is [Client.LogoutEverywhere], except for the token's session, or the token itself if it names no
// session.
func (c *Client) LogoutOtherDevices(ctx context.Context, token string, o ...Option) (Receipt, error) {
	return c.logout(ctx, tokenLogoutRequest(token, revokdv1.LogoutScope_LOGOUT_SCOPE_OTHER_DEVICES), o)
}

// LogoutUser is [Client.LogoutEverywhere] for a caller without a token. who.User must be the id as the tokens have it.
// The call fails if that is empty, or if the node knows that it matches no token.
func (c *Client) LogoutUser(ctx context.Context, who Who, o ...Option) (Receipt, error) {
	return c.logout(ctx, &revokdv1.LogoutRequest{
		Target: &revokdv1.LogoutRequest_Who{Who: who.proto()}, Scope: revokdv1.LogoutScope_LOGOUT_SCOPE_EVERYWHERE,
	}, o)
}

func tokenLogoutRequest(token string, scope revokdv1.LogoutScope) *revokdv1.LogoutRequest {
	return &revokdv1.LogoutRequest{Target: &revokdv1.LogoutRequest_Token{Token: validUTF8(token)}, Scope: scope}
}

// validUTF8 replaces invalid UTF-8, which protobuf cannot send, so that the node can say what is wrong with the token.
func validUTF8(token string) string { return string([]rune(token)) }

// logout completes req from the options and carries it out. From the outside in: callWithConfirmation repeats the call
// if the node wants it confirmed, detach lets it outlive ctx, callLogout finds a node, and finishWrite waits until this
// replica has the write.
func (c *Client) logout(ctx context.Context, req *revokdv1.LogoutRequest, o []Option) (Receipt, error) {
	w, opts := applyOptions(o)
	if len(w.keeps) > 0 || !w.issuedBefore.IsZero() || !w.expiresAt.IsZero() {
		return Receipt{}, fmt.Errorf("%w: a logout takes none of Keep, IssuedBefore and ExpiresAt", ErrConfig)
	}

	req.RefreshToken = validUTF8(w.refreshToken)
	ifKeyless := w.stateLogout(req, clientapi.LoginOf(ctx))
	req.Comment = w.comment
	req.Options = opts
	req.NoWait = w.noWait
	req.Reason = revokdv1.Reason(w.reason)

	return w.callWithConfirmation(opts, func() (Receipt, error) {
		return detach(ctx, c, req, func(ctx context.Context, req *revokdv1.LogoutRequest) (Receipt, error) {
			o := callLogout(ctx, c, func(ctx context.Context, addr string) (*writeResponse, error) {
				return c.service(addr).Logout(ctx, logoutRequest(req, ifKeyless))
			})
			return c.finishWrite(ctx, o)
		})
	})
}

// callLogout is [callNodes] for a logout. A node answers only once a new login works, so a hedged attempt on another
// node, which would move the cutoff, is delayed by that long.
func callLogout[T any](ctx context.Context, c *Client, call func(context.Context, string) (T, error)) outcome[T] {
	wait := c.loginDelay()
	turn := make(chan struct{}, 1) // held by the attempt that is calling its node
	var overlapped atomic.Bool     // whether an attempt was sent without its turn
	o := callNodes(ctx, c, writeRetries, func(ctx context.Context, addr string, _ func()) (value T, err error) {
		// Wait until the previous attempt has failed, or has had the time to answer.
		select {
		case turn <- struct{}{}:
			defer func() {
				if err != nil { // after a success keep the turn, or a waiting attempt could still reach its node
					<-turn
				}
			}()
		case <-time.After(wait):
			overlapped.Store(true)
		case <-ctx.Done():
			return value, ctx.Err()
		}

		return call(ctx, addr)
	})

	if refused, ok := errors.AsType[*connect.Error](o.err); ok && o.addr != "" && isPartial(refused) {
		// Wait until this replica has the stored part of the logout. The caller gets the node's error in any case.
		_ = internals{c}.Await(ctx, clientapi.Node{Addr: o.addr}, nil, refused.Meta().Values(HeaderAfter))
	}

	o.hedged = o.hedged && overlapped.Load()
	if o.err == nil && o.hedged { // the other node may have set a later cutoff, or may still do so
		select {
		case <-time.After(transport.WriteWindow + wait):
		case <-ctx.Done():
			o.err = errors.Join(errors.New("the logout is done, but a new login may not work yet"), ctx.Err())
		}
	}
	return o
}

// isPartial reports whether a logout failed although part of it was stored and confirmed by enough nodes.
func isPartial(err *connect.Error) bool {
	_, unconfirmed := receiptIn(err)
	return !unconfirmed && err.Meta().Get(HeaderAfter) != ""
}

// loginDelay returns the longest time from a logout until a new login works.
func (c *Client) loginDelay() time.Duration {
	policy := c.data.Load().table.Policy()
	skew := policy.Default.Skew
	for _, issuer := range policy.IssuerNames() {
		skew = max(skew, policy.Settings(issuer).Skew)
	}
	return skew + time.Second
}

// Logout is callLogout for a sidecar or gateway.
func (in internals) Logout(ctx context.Context, call clientapi.Call) clientapi.Outcome {
	o := callLogout(ctx, in.c, func(ctx context.Context, addr string) (any, error) {
		return call(ctx, in.node(addr), func() {})
	})
	end := clientapi.Outcome{Value: o.value, Err: o.err} // Later stays 0: callLogout has waited out any later cutoff
	if o.addr != "" {
		end.Node = in.node(o.addr)
	}
	return end
}
