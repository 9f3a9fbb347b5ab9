package clientapi

import "context"

// Login reports whether package revokdauth has verified a token of a logout. Only a node without a key relies on it.
type Login func(token string) bool

type loginKey struct{}

// WithLogin returns the context for a logout of l.
func WithLogin(ctx context.Context, l Login) context.Context {
	return context.WithValue(ctx, loginKey{}, l)
}

// LoginOf returns the Login of [WithLogin], or nil.
func LoginOf(ctx context.Context) Login {
	l, _ := ctx.Value(loginKey{}).(Login)
	return l
}
