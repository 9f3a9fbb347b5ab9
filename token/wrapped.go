package token

import (
	"bytes"
	"regexp"
	"sync"
	"sync/atomic"
)

// wrappings are what people copy along with a secret. The first match counts.
var wrappings = []struct {
	name string
	form *regexp.Regexp
}{
	{"JSON", regexp.MustCompile(`(?s)^[{\[][{\s]*".*[}\]]$|^"[\w.-]+"\s*:`)},
	{"quotes", regexp.MustCompile("(?s)^b?[\"'`“‘].*[\"'`”’][,;]?$")},
	{"the prefix base64:", regexp.MustCompile(`^(?i:base64):`)},
	{"a comment after #", regexp.MustCompile(` # `)},
	{"name=value", regexp.MustCompile(`(?m)^\s*((export|const|let|var) +)*[A-Za-z_][\w.-]{2,} *(=|: ).*[^=\s]`)},
}

// wrappedError is the [ErrSignature] of a secret that looks wrapped. All decodings of that secret share it. The
// wrapping is never removed: it may be a part of the secret, and the rest may be guessable.
type wrappedError struct {
	name   string // from wrappings
	logged sync.Once
	proven atomic.Bool // the secret has verified a token, so it is right as it is
}

// wrappingOf returns nil if secret does not look wrapped.
func wrappingOf(secret []byte) *wrappedError {
	for _, w := range wrappings {
		if w.form.Match(bytes.TrimSpace(secret)) {
			return &wrappedError{name: w.name}
		}
	}
	return nil
}

// Error says nothing about the secret, because applications pass errors on to unauthenticated callers.
func (e *wrappedError) Error() string { return ErrSignature.Error() }
func (e *wrappedError) Unwrap() error { return ErrSignature }

// SecretHint is for the operator. Package refusal looks for this method.
func (e *wrappedError) SecretHint() string {
	return "the configured secret looks wrapped (" + e.name + ") and is used as it is: " +
		"give only the value that the application signs with"
}

// suspect reports whether the wrapping may be a mistake. e may be nil.
func (e *wrappedError) suspect() bool { return e != nil && !e.proven.Load() }

// suspectSecret returns the error of the first secret whose wrapping may be a mistake, or nil.
func suspectSecret(keys []key) *wrappedError {
	for _, k := range keys {
		if k.wrapped.suspect() {
			return k.wrapped
		}
	}
	return nil
}
