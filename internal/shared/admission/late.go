package admission

import (
	"context"
	"errors"
	"time"
)

var (
	// ErrLate refuses a write that arrives so late that its caller may have repeated it on another node. The user may
	// have logged in again since then, and a second "log out everywhere" would revoke the new session.
	ErrLate = errors.New("the write comes after its deadline")
	// ErrPending marks an error after which the write may still take effect.
	ErrPending = errors.New("the write goes on")
)

type lateFuncKey struct{}

// WithLate attaches late to ctx, a function that reports whether the deadline for starting a write has passed. [Late]
// calls it.
func WithLate(ctx context.Context, late func() bool) context.Context {
	return context.WithValue(ctx, lateFuncKey{}, late)
}

// Late reports whether the deadline for starting a write, as attached by [WithLate], has passed. Unlike a context's own
// deadline, it does not interrupt a write that has already begun.
func Late(ctx context.Context) bool {
	late, ok := ctx.Value(lateFuncKey{}).(func() bool)
	return ok && late()
}

// Attempt describes one of several attempts at a write, any of which its caller may have abandoned.
type Attempt struct {
	Age time.Duration // since the first attempt
	// ConfirmsReuse reports whether the caller was still waiting when it was told that the refresh tokens at these
	// positions of its request are spent. If not, it is told now, and the write must fail with [ErrLate].
	ConfirmsReuse func(positions []int) bool
}

type attemptKey struct{}

// WithAttempt attaches a to ctx.
func WithAttempt(ctx context.Context, a Attempt) context.Context {
	return context.WithValue(ctx, attemptKey{}, a)
}

// AttemptOf returns what [WithAttempt] has attached to ctx, and false if the caller has not described its attempt.
func AttemptOf(ctx context.Context) (Attempt, bool) {
	a, ok := ctx.Value(attemptKey{}).(Attempt)
	return a, ok
}
