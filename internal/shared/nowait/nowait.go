// Package nowait lets the server tell package token not to wait for a rate-limited fetch of signing keys. A token with
// an unknown key id makes the verifier fetch the issuer's keys again, but only so often. With this flag, a call may
// wait for a fetch, but not for the time when the next one is allowed. The flag travels in the context, because the
// public API has no such option.
package nowait

import (
	"context"
	"errors"
)

type key struct{}

// With returns a context whose calls do not wait for the rate limit on fetching signing keys.
func With(ctx context.Context) context.Context { return context.WithValue(ctx, key{}, true) }

// In reports whether ctx descends from a context that [With] has returned.
func In(ctx context.Context) bool { return ctx.Value(key{}) != nil }

// ErrRefetchPending accompanies token.ErrKeysUnavailable if the provider is healthy, and the call has merely declined
// to wait for the next fetch. Anybody can cause it by sending a token with a made-up key id.
var ErrRefetchPending = errors.New("the set lacks the key of the token, and is fetched again soon")

// ErrNoKeysYet accompanies token.ErrKeysUnavailable if the issuer has no keys at all, so that none of its tokens can be
// verified. Without it, only the token's own key is missing.
var ErrNoKeysYet = errors.New("none has been fetched yet")
