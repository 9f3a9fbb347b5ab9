package revokdhttp

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"strings"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/client/revokdauth"
	"github.com/revokd/revokd/internal/shared/setcookie"
)

// shouldClearCookie reports whether err, a result of Verify, means that the browser should drop its cookie. Only a
// revoked token is useless everywhere. Another route may still renew an expired token, or accept a key or an audience
// that this route refuses.
func shouldClearCookie(err error) bool { return errors.Is(err, client.ErrRevoked) }

// tokenCookie describes a cookie in which [Protect] has found a token. The request's context holds it under cookieKey.
type tokenCookie struct {
	name     string
	raw      string               // the token in the cookie
	hidden   bool                 // the cookie is marked, and was removed from the request
	verifier *revokdauth.Verifier // verifies the token again after a logout
	request  *http.Request        // as it came, with the cookie
	outer    *tokenCookie         // the cookie found by an enclosing Protect middleware, or nil
}

type cookieKey struct{}

// track returns ctx with c added, so that a logout can clear the cookie later.
func (c *tokenCookie) track(ctx context.Context) context.Context {
	c.outer, _ = ctx.Value(cookieKey{}).(*tokenCookie)
	return context.WithValue(ctx, cookieKey{}, c)
}

// hiddenToken returns the token of the cookie name, if an enclosing Protect middleware has removed that from the
// request. An inner one needs it to refuse the token and clear its cookie.
func hiddenToken(ctx context.Context, name string) string {
	if name == "" {
		return ""
	}
	for c, _ := ctx.Value(cookieKey{}).(*tokenCookie); c != nil; c = c.outer {
		if c.hidden && c.name == name {
			return c.raw
		}
	}
	return ""
}

// removals returns the Set-Cookie values with which a refusal deletes c.
func (c *tokenCookie) removals() []string {
	h := c.request.Header
	host := cmp.Or(h.Get("X-Forwarded-Host"), c.request.Host)
	r := setcookie.Request{Cookies: strings.Join(h["Cookie"], ";"), Host: host, URI: c.request.RequestURI}
	return setcookie.Removals(r, c.name, []setcookie.Dead{{Name: c.name, Values: []string{c.raw}}})
}

// clearRevokedCookies is called after a logout. It verifies the token in each of the request's token cookies again, and
// adds a header to h that deletes the cookie if the token is now revoked.
func clearRevokedCookies(ctx context.Context, h http.Header) {
	for c, _ := ctx.Value(cookieKey{}).(*tokenCookie); c != nil; c = c.outer {
		if _, err := c.verifier.Verify(ctx, c.raw); shouldClearCookie(err) {
			h.Add("Set-Cookie", setcookie.Removal(c.name))
		}
	}
}
