package revokdhttp

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/client/revokdauth"
	"github.com/revokd/revokd/token"
)

// shouldClearCookie reports whether err, a result of Verify, means that the browser should drop its cookie. Only a
// revoked token is useless everywhere. Another route may still renew an expired token, or accept a key or an audience
// that this route refuses.
func shouldClearCookie(err error) bool { return errors.Is(err, client.ErrRevoked) }

// renewalTime is how long after a revocation a new cookie may still be on its way to the browser, as in the response
// to a password change.
const renewalTime = 10 * time.Second

// mayCrossNewCookie reports whether the refusal of r, whose token raw is revoked, may reach the browser after the
// cookie of a new session. Browsers delete a cookie whatever its value is, so the refusal would end that session.
func mayCrossNewCookie(r *http.Request, c *client.Client, raw string) bool {
	if !isBackground(r) {
		return false
	}
	claims, err := token.ParseUnverified(raw)
	if err != nil {
		return false
	}

	// Abs keeps a wrong clock from making a revocation recent for long.
	ms, ok := c.Check(claims).Rule.Since()
	return ok && time.Since(time.UnixMilli(ms)).Abs() < renewalTime
}

// isBackground reports whether r says that it does not load a page. Browsers send Sec-Fetch-Mode only over HTTPS and to
// localhost, but they accept HTML for every page.
func isBackground(r *http.Request) bool {
	if mode := r.Header.Get("Sec-Fetch-Mode"); mode != "" {
		return mode != "navigate"
	}
	accept := r.Header.Get("Accept")
	return accept != "" && accept != "*/*" && !strings.Contains(accept, "text/html")
}

// tokenCookie describes a cookie in which [Protect] has found a token. The request's context holds it under cookieKey.
type tokenCookie struct {
	clearHeader string               // the Set-Cookie value that deletes it
	raw         string               // the token in the cookie
	verifier    *revokdauth.Verifier // verifies the token again after a logout
	outer       *tokenCookie         // the cookie found by an enclosing Protect middleware, or nil
}

type cookieKey struct{}

// track returns ctx with c added, so that a logout can clear the cookie later. With clearNow it also adds the header
// that clears the cookie to h.
func (c *tokenCookie) track(ctx context.Context, h http.Header, clearNow bool) context.Context {
	// Browsers apply Set-Cookie headers in order. Put the deletion first, so that it does not delete a new cookie that
	// the application has already set.
	if clearNow {
		h["Set-Cookie"] = append([]string{c.clearHeader}, h["Set-Cookie"]...)
	}

	c.outer, _ = ctx.Value(cookieKey{}).(*tokenCookie)
	return context.WithValue(ctx, cookieKey{}, c)
}

// clearRevokedCookies is called after a logout. It verifies the token in each of the request's token cookies again, and
// adds a header to h that deletes the cookie if the token is now revoked.
func clearRevokedCookies(ctx context.Context, h http.Header) {
	for c, _ := ctx.Value(cookieKey{}).(*tokenCookie); c != nil; c = c.outer {
		if _, err := c.verifier.Verify(ctx, c.raw); shouldClearCookie(err) {
			h.Add("Set-Cookie", c.clearHeader)
		}
	}
}
