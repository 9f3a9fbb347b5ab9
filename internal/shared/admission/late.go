package admission

import (
	"context"
	"errors"
)

var (
	// ErrLate refuses a write that arrives so late that its caller may have repeated it on another node. The user may
	// have logged in again since then, and a new cutoff would revoke that login.
	ErrLate = errors.New("the write comes after its deadline")
	// ErrPending marks an error after which the write may still take effect.
	ErrPending = errors.New("the write goes on")
)

type lateKey struct{}

// WithLate returns a context for which [Late] calls late.
func WithLate(ctx context.Context, late func() bool) context.Context {
	return context.WithValue(ctx, lateKey{}, late)
}

// Late reports whether the write of ctx must not begin any more. Unlike the end of ctx, that does not interrupt a write
// that has begun.
func Late(ctx context.Context) bool {
	late, ok := ctx.Value(lateKey{}).(func() bool)
	return ok && late()
}
