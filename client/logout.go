package client

import (
	"context"
	"fmt"

	"github.com/revokd/revokd/internal/nodepool"
	"github.com/revokd/revokd/internal/shared/clientapi"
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
// if the node wants it confirmed, detach lets it outlive ctx, the replica finds a node, and finishWrite waits until
// this replica has the write.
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
			if err := awaitDue(ctx, w.due); err != nil { // detached, so that the wait outlives the caller too
				return Receipt{}, err
			}
			o := c.r.Logout(ctx, func(ctx context.Context, n nodepool.Node, _ func()) (any, error) {
				return c.service(n).Logout(ctx, logoutRequest(req, ifKeyless))
			})
			return c.finishWrite(ctx, o)
		})
	})
}
