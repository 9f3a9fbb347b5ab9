// Package nowait marks a call that may wait for a fetch of signing keys, but not for the rate limit on such fetches.
// The server passes that to package token in the context, because the public API has no such option.
package nowait

import (
	"context"
	"errors"
)

type key struct{}

// With returns a context with the mark.
func With(ctx context.Context) context.Context { return context.WithValue(ctx, key{}, true) }

// In reports whether ctx has the mark.
func In(ctx context.Context) bool { return ctx.Value(key{}) != nil }

// ErrRefetchPending accompanies token.ErrKeysUnavailable if the provider is healthy, and the call has merely declined
// to wait for the next fetch. Anybody can cause it by sending a token with a made-up key id.
var ErrRefetchPending = errors.New("the set lacks the key of the token, and is fetched again soon")
