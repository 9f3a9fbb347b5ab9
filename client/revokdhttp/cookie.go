package revokdhttp

import (
	"context"
	"errors"
	"net/http"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/client/revokdauth"
)

// isDead reports whether err, a result of Verify, says that the browser should not send the token again. Only a
// revocation does. Another route may renew an expired token, or have the key or the audience that this one lacks.
func isDead(err error) bool { return errors.Is(err, client.ErrRevoked) }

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
	if isDead(err) { // the removal comes first, so that a new cookie from the application wins
		h["Set-Cookie"] = append([]string{c.removal}, h["Set-Cookie"]...)
	}

	c.outer, _ = ctx.Value(cookieKey{}).(*cookie)
	return context.WithValue(ctx, cookieKey{}, c)
}

// clearCookies clears the cookies of an accepted request whose tokens are revoked by now. It verifies them again,
// because only that tells which sessions a logout has ended.
func clearCookies(ctx context.Context, h http.Header) {
	for c, _ := ctx.Value(cookieKey{}).(*cookie); c != nil; c = c.outer {
		if _, err := c.verifier.Verify(ctx, c.raw); isDead(err) {
			h.Add("Set-Cookie", c.removal)
		}
	}
}
