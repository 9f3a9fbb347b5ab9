package clientapi

import "context"

// Login is what package revokdauth knows of the tokens of a logout, beyond what the logout's options can say.
type Login struct {
	Verifies func(token string) bool // reports whether a token has a valid signature; may be nil
	Sure     bool                    // that counts even at a node whose keys reject the token
}

type loginKey struct{}

// WithLogin returns the context for a logout of l.
func WithLogin(ctx context.Context, l Login) context.Context {
	return context.WithValue(ctx, loginKey{}, l)
}

// LoginOf returns the Login of [WithLogin], or the zero Login.
func LoginOf(ctx context.Context) Login {
	l, _ := ctx.Value(loginKey{}).(Login)
	return l
}
