package admission

import (
	"context"
	"errors"
)

var (
	// ErrLate refuses a write whose caller may have turned to another node. Its cutoff would come after the logout has
	// succeeded there, and end the user's next login.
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
