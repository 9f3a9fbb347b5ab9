package clientapi

import "context"

type refreshVerifierKey struct{}

// WithRefreshVerifier returns a context with which a logout states that its refresh token is verified, if verifies says
// so. Package revokdauth needs it because it cannot read the token from the logout's options.
func WithRefreshVerifier(ctx context.Context, verifies func(token string) bool) context.Context {
	return context.WithValue(ctx, refreshVerifierKey{}, verifies)
}

// VerifiesRefresh reports whether ctx has a verifier that accepts token.
func VerifiesRefresh(ctx context.Context, token string) bool {
	verifies, ok := ctx.Value(refreshVerifierKey{}).(func(string) bool)
	return ok && token != "" && verifies(token)
}
