package revokdauth

import (
	"context"
	"errors"
	"slices"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/shared/clientapi"
	"github.com/revokd/revokd/token"
)

// Logout ends the session of the request: see [client.Client.Logout]. The error is [ErrNoToken] if ctx is not that of
// an accepted request.
//
// The request's token counts as [client.Verified], so the nodes need no key for it. So does a [client.RefreshToken] if
// the [Verifier] of the request accepts its signature. Behind [Check], verify that token yourself and say so.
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

type logoutMethod func(*client.Client, context.Context, string, ...client.Option) (client.Receipt, error)

// logout calls method with the client and the token of the request that ctx belongs to.
func logout(ctx context.Context, method logoutMethod, o []client.Option) (client.Receipt, error) {
	r := requestOf(ctx)
	if r == nil {
		return client.Receipt{}, ErrNoToken
	}

	if r.verifier != nil {
		ctx = clientapi.WithRefreshVerifier(ctx, r.verifier.hasSigned)
	}
	raw := r.cachedToken.Raw
	return method(r.client, ctx, raw, append(slices.Clip(o), client.Verified(raw))...)
}

// hasSigned reports whether a key that v has at hand has signed raw, which may have expired. It applies none of the
// rules for access tokens, and so must not cache the token.
func (v *Verifier) hasSigned(raw string) bool {
	noWait, cancel := context.WithCancel(context.Background())
	cancel()

	var e token.Entry
	v.tokenVerifier.Find(raw, v.now().UnixMilli(), &e)
	_, err := v.tokenVerifier.VerifyEntry(noWait, &e)
	return err == nil || errors.Is(err, token.ErrExpired)
}
