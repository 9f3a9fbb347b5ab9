package revokdhttp

import (
	"context"
	"errors"
	"net/http"
	"slices"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/client/revokdauth"
	"github.com/revokd/revokd/token"
)

// deadToken has the rejections that clear a cookie. It lacks those of a token that is merely of another kind, such as
// for another audience or role: a visit to such a route must not log the user out of the others.
var deadToken = []error{
	client.ErrRevoked, token.ErrExpired, token.ErrNotYetValid,
	token.ErrSignature, token.ErrUnknownKey, token.ErrAlgorithm, token.ErrUnsigned,
	token.ErrMalformed, token.ErrDuplicateClaim, token.ErrTooLarge,
}

// isDead reports whether err, a result of Verify, says that the browser should not send the token again.
func isDead(err error) bool {
	matches := func(target error) bool { return errors.Is(err, target) }
	return !matches(client.ErrUnknown) && slices.ContainsFunc(deadToken, matches)
}

// A cookie is one in which [Protect] has found a token. The context of an accepted request has it under cookieKey.
type cookie struct {
	removal  string // the Set-Cookie value that deletes it
	raw      string
	verifier *revokdauth.Verifier
	outer    *cookie // that of a Protect further out, or nil
}

type cookieKey struct{}

// settle makes the response clear or keep c, given the results of Verify. It returns the context for the handler.
func (c *cookie) settle(ctx context.Context, h http.Header, err error) context.Context {
	set := h["Set-Cookie"]
	switch {
	case isDead(err): // the removal comes first, so that a new cookie from the application wins
		h["Set-Cookie"] = append([]string{c.removal}, set...)
	case len(set) > 0 && set[0] == c.removal: // the OnError of a Protect with another key has passed the request on
		h["Set-Cookie"] = set[1:]
	}

	c.outer, _ = ctx.Value(cookieKey{}).(*cookie)
	return context.WithValue(ctx, cookieKey{}, c)
}

// clearCookies clears the cookies of an accepted request whose tokens are rejected by now. It verifies them again,
// because only that tells which sessions a logout has ended.
func clearCookies(ctx context.Context, h http.Header) {
	for c, _ := ctx.Value(cookieKey{}).(*cookie); c != nil; c = c.outer {
		if _, err := c.verifier.Verify(ctx, c.raw); isDead(err) {
			h.Add("Set-Cookie", c.removal)
		}
	}
}
