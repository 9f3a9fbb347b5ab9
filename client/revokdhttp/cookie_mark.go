package revokdhttp

import (
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/replica"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/setcookie"
	"github.com/revokd/revokd/token"
)

// Browsers delete a cookie whatever its value is. So a refusal that arrives after the cookie of a new session, as in
// the response to a password change, would end that session. Where that can happen, the refusal sets a mark instead:
// a second cookie with a hash of the revoked token. A marked cookie counts as deleted, and a new token has no mark.

const (
	renewalTime = 10 * time.Second // how long after a revocation a new cookie may still be on its way to the browser
	markPrefix  = "revoked."       // precedes the name of the token's cookie in that of its mark
	markMaxAge  = 400 * 24 * 3600  // in seconds, the most that browsers allow: the cookie may outlive its token
)

// dropCookie adds the headers to h that delete or mark a cookie with a revoked token.
func dropCookie(h http.Header, c *client.Client, cookie *tokenCookie) {
	r := cookie.request
	var values []string
	if setcookie.IsBackground(r.Header.Get("Sec-Fetch-Mode"), r.Header.Get("Accept")) && mayBeReplaced(c, cookie.raw) {
		values = []string{markOf(cookie.name, cookie.raw).String()}
	} else {
		values = cookie.removals()
	}

	// Browsers apply Set-Cookie headers in order. Put the deletion first, so that it does not delete a new cookie that
	// the application has already set.
	h["Set-Cookie"] = append(values, h["Set-Cookie"]...)
}

// mayBeReplaced reports whether a new cookie may be on its way to the browser with the token raw, which may be forged.
func mayBeReplaced(c *client.Client, raw string) bool {
	claims, err := token.ParseUnverified(raw)
	if err != nil {
		return false
	}

	// A blocked user gets no new token, and a logout of the other devices was made in another browser.
	verdict, steps := replica.Of(c).Inspect(claims)
	if verdict.Rule.Class == revocation.ClassBlock || slices.ContainsFunc(steps, func(s revocation.Step) bool {
		return s.Result == revocation.StepRevokes && (s.Class == revocation.ClassBlock || s.HasExemptions)
	}) {
		return false
	}

	// Abs keeps a wrong clock from making a revocation recent for long.
	ms, ok := verdict.Rule.Since()
	return ok && time.Since(time.UnixMilli(ms)).Abs() < renewalTime
}

// loadsPage reports whether r says that it loads a page. Over plain HTTP, browsers send only the second header.
func loadsPage(r *http.Request) bool {
	return r.Header.Get("Sec-Fetch-Mode") == "navigate" || r.Header.Get("Upgrade-Insecure-Requests") == "1"
}

// markOf returns the mark for the token raw in the cookie name.
func markOf(name, raw string) *http.Cookie {
	sum := sha256.Sum256([]byte(raw))
	return &http.Cookie{
		Name: markPrefix + name, Value: hex.EncodeToString(sum[:8]), Path: "/", MaxAge: markMaxAge, HttpOnly: true,
	}
}

// checkMark reports whether r has the mark for the token raw in its cookie name. If r has the mark of a token that is
// gone, it adds the header to h that deletes the mark.
func checkMark(h http.Header, r *http.Request, name, raw string) (marked bool) {
	mark, err := r.Cookie(markPrefix + name)
	if err != nil {
		return false
	}
	marked = mark.Value == markOf(name, raw).Value
	if !marked {
		h.Add("Set-Cookie", setcookie.Removal(mark.Name))
	}
	return marked
}

// withoutCookie returns a copy of r that lacks the cookie name, so that no handler can read its revoked token.
func withoutCookie(r *http.Request, name string) *http.Request {
	pairs := strings.Split(strings.Join(r.Header["Cookie"], "; "), ";")
	others := slices.DeleteFunc(pairs, func(pair string) bool {
		key, _, _ := strings.Cut(pair, "=")
		return strings.TrimSpace(key) == name
	})

	r = r.Clone(r.Context())
	r.Header.Set("Cookie", strings.TrimSpace(strings.Join(others, ";")))
	return r
}
