package revokdauth

import (
	"context"
	"errors"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/shared/clientapi"
	"github.com/revokd/revokd/internal/token"
)

// Logout ends the session of the request: see [client.Client.Logout]. The error is [ErrNoToken] if ctx is not that of
// an accepted request.
//
// Nodes without a key accept the request's token, and a [client.RefreshToken] whose signature the request's [Verifier]
// accepts. Nodes with keys verify both tokens themselves, and so refuse those of a former key. To overrule them, pass
// the result of [Token] to [client.Verified].
//
// Behind [Check] there is no Verifier. Verify the refresh token yourself, and pass it to [client.Verified] too.
func Logout(ctx context.Context, o ...client.Option) (client.Receipt, error) {
	return logout(ctx, (*client.Client).Logout, o)
}

// LogoutEverywhere is [Logout] for all sessions of the request's user.
func LogoutEverywhere(ctx context.Context, o ...client.Option) (client.Receipt, error) {
	return logout(ctx, (*client.Client).LogoutEverywhere, o)
}

// LogoutOtherDevices is [Logout] for all sessions of the request's user except its own.
func LogoutOtherDevices(ctx context.Context, o ...client.Option) (client.Receipt, error) {
	return logout(ctx, (*client.Client).LogoutOtherDevices, o)
}

// ChangePassword calls save, which stores the user's new password, with [LogoutOtherDevices] before and after it: see
// [client.Client.ChangePassword].
func ChangePassword(ctx context.Context, save func() error, o ...client.Option) (client.Receipt, error) {
	change := func(c *client.Client, ctx context.Context, token string, o ...client.Option) (client.Receipt, error) {
		return c.ChangePassword(ctx, token, save, o...)
	}
	return logout(ctx, change, o)
}

type logoutMethod func(*client.Client, context.Context, string, ...client.Option) (client.Receipt, error)

// logout calls method with the client and the token of the request that ctx belongs to.
func logout(ctx context.Context, method logoutMethod, o []client.Option) (client.Receipt, error) {
	r := requestOf(ctx)
	if r == nil {
		return client.Receipt{}, ErrNoToken
	}

	// A node's key may be all that stops a logout which hurts others: a route may call Check without verifying, and a
	// verifier may be for another issuer, or for a gateway's token that all users share.
	raw, v := r.cachedToken.Raw, r.verifier
	ctx = clientapi.WithLogin(ctx, func(token string) bool { return token == raw || v != nil && v.hasSigned(token) })
	return method(r.client, ctx, raw, o...)
}

// hasSigned reports whether a key that v has at hand has signed raw, which may have expired. It applies none of the
// rules for access tokens, and so must not cache the token.
func (v *Verifier) hasSigned(raw string) bool {
	var e token.Entry
	v.tokenVerifier.Find(raw, v.now().UnixMilli(), &e)
	_, err := v.tokenVerifier.Verify(context.Background(), raw, token.Options{Entry: &e, NoFetch: true})
	// These errors arise only after the signature. An audience or a type may be what marks a refresh token.
	return err == nil || errors.Is(err, token.ErrExpired) || errors.Is(err, token.ErrAudience) ||
		errors.Is(err, token.ErrType)
}
