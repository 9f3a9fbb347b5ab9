package service

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/node"
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/token"
)

// verify verifies a token that a caller has sent in a field. It also returns the token with [token.ErrExpired].
func (c *Checker) verify(ctx context.Context, field, raw string) (*token.Token, error) {
	t, err := c.verifyByBothClocks(ctx, raw)
	if errors.Is(err, token.ErrMalformed) && raw != "" { // only now, because most callers send nothing but the token
		clean, unclear := revocation.Clean("token", raw)
		if unclear != nil {
			return nil, refusal.InField(field, unclear)
		}
		if clean != raw {
			t, err = c.verifyByBothClocks(ctx, clean)
		}
	}
	return t, refusal.InField(field, err)
}

// verifyByBothClocks verifies a token by the wall clock. While that clock is not believed, guarded time must agree.
func (c *Checker) verifyByBothClocks(ctx context.Context, raw string) (*token.Token, error) {
	wall, believed := c.replica.Wall()
	t, err := c.verifier.Verify(ctx, raw, wall)
	if !believed {
		if _, guarded := c.verifier.Verify(ctx, raw, c.replica.Now()); timely(err) != timely(guarded) {
			return nil, node.ErrClock
		}
	}
	return t, err
}

// timely reports whether an error of the verifier has another cause than the time.
func timely(err error) bool {
	return !errors.Is(err, token.ErrExpired) && !errors.Is(err, token.ErrNotYetValid)
}

// Text is a part of a request to an application, such as a header or a cookie.
type Text struct {
	Value string
	// Found says that Value is a token that a search has found. Otherwise only a plain token of a configured issuer is
	// judged, and the answer [NoToken] asks the caller to search the text.
	Found        bool
	OtherIssuers bool // a token of an issuer that is not configured counts as no token
	Verified     bool // the caller has verified the token
	Stranger     bool // with Verified: the caller is not trusted, and could ask about anybody
}

var (
	errNoToken  = errors.New("the text has no token")
	errStranger = errors.New("a stranger vouches for a token")
)

// longestScheme is the length of the longest scheme of HTTP, with some room. A token is longer.
const longestScheme = 20

// notPlain are the errors for a text that may be something else than a token. They come before the costly signature.
var notPlain = []error{
	token.ErrMalformed, token.ErrTooLarge, token.ErrUnsigned, token.ErrDuplicateClaim, token.ErrUnknownIssuer,
	token.ErrAlgorithm,
}

// verifyText verifies the token in a text. It may stand behind a short word. Nearly all requests have that form, and
// then a token that was seen before needs no search.
func (c *Checker) verifyText(ctx context.Context, text *Text) (*token.Token, error) {
	raw := text.Value
	if word, rest, ok := strings.Cut(raw, " "); ok && len(word) <= longestScheme {
		raw = rest
	}
	t, err := c.verifyByBothClocks(ctx, raw)
	switch {
	case err == nil:
	case !text.Found && slices.ContainsFunc(notPlain, func(e error) bool { return errors.Is(err, e) }),
		text.OtherIssuers && errors.Is(err, token.ErrUnknownIssuer):
		return nil, errNoToken
	}
	return t, err
}

// parse returns the claims of the token that the caller has verified.
func (t *Text) parse() (*revocation.Claims, error) {
	switch {
	case !t.Found:
		return nil, errNoToken
	case t.Stranger:
		return nil, errStranger
	}
	return token.ParseUnverified(t.Value)
}
