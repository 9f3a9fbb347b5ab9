package clientapi

import (
	"context"
	"net/http"

	"github.com/revokd/revokd/internal/shared/clock"
)

// Hooks are what revokdtest, embedded and the demo change in a client, and applications must not be able to change.
type Hooks struct {
	Clock     clock.Clock
	Transport func(http.RoundTripper) http.RoundTripper // wraps the calls to nodes; may be nil
	Reword    func(error) error                         // wraps the errors of nodes; may be nil
}

type hooksKey struct{}

// WithHooks returns a context with which client.Open uses h.
func WithHooks(ctx context.Context, h Hooks) context.Context {
	return context.WithValue(ctx, hooksKey{}, h)
}

// HooksOf returns the hooks of [WithHooks], if ctx has any.
func HooksOf(ctx context.Context) (Hooks, bool) {
	h, ok := ctx.Value(hooksKey{}).(Hooks)
	return h, ok
}
