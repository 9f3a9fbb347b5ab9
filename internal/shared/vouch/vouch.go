// Package vouch lets the server tell package token that a caller has verified a token, so that the node's own keys do
// not decide. The statement travels in the context, because the public API must have no such option.
package vouch

import "context"

// Statement is a caller's word that it has verified one token.
type Statement struct {
	// KeyErr is set by the verifier if it has relied on the statement. It says why no key has verified the token.
	KeyErr error
}

type key struct{}

// With returns a context for the verification of the one token that s is about.
func With(ctx context.Context, s *Statement) context.Context { return context.WithValue(ctx, key{}, s) }

// Excuses reports whether ctx has a statement, and if so stores keyErr in it.
func Excuses(ctx context.Context, keyErr error) bool {
	s, ok := ctx.Value(key{}).(*Statement)
	if ok {
		s.KeyErr = keyErr
	}
	return ok
}
