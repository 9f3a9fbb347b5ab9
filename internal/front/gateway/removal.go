package gateway

import (
	"slices"
	"strconv"
	"strings"

	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/shared/setcookie"
)

// A browser would keep sending a cookie whose token is rejected, and get 401 for the login page too. So a rejection
// deletes such cookies.

// maxDeadNames limits the work for a request with many rejected cookies. The next rejection deletes the others.
const maxDeadNames = 8

// rejectedCookie is a cookie with a token that gets the request rejected.
type rejectedCookie struct {
	name       string // "" for a header that is no cookie
	answer     service.Status
	hasRefresh bool // it also has an active refresh token
}

// deadCookies returns the cookies to delete.
func (e *evaluation) deadCookies() (dead []setcookie.Dead) {
	background := setcookie.IsBackground(e.request.fetchMode, e.request.accept)
	for _, c := range e.rejectedCookies {
		// A page that runs can still exchange the refresh token. If the page itself is refused, the cookie must go.
		renewable := c.hasRefresh && background && e.request.mode != modeRenew
		if renewable || c.name == "" || len(c.name) > setcookie.MaxName || !isHeaderOrCookieName(c.name) {
			continue
		}

		i := slices.IndexFunc(dead, func(d setcookie.Dead) bool { return d.Name == c.name })
		if i < 0 {
			if len(dead) == maxDeadNames {
				continue
			}
			i = len(dead)
			dead = append(dead, setcookie.Dead{Name: c.name, BesideActive: e.hasActiveCookie(c.name)})
		}

		// With a Domain, an invalid token may be valid at a sibling site. A script may need an expired one to refresh.
		if c.answer == service.Revoked || c.answer == service.Expired && !background {
			dead[i].Count++
		}
	}
	return dead
}

// hasActiveCookie reports whether a cookie of this name plainly has an active token.
func (e *evaluation) hasActiveCookie(name string) bool {
	active := slices.Concat(e.active[:], e.strayActive, e.refresh)
	for _, value := range setcookie.Values(e.request.cookies, name) {
		if slices.ContainsFunc(active, func(raw string) bool { return raw != "" && strings.Contains(value, raw) }) {
			return true
		}
	}
	return false
}

// removalHeaders returns the Set-Cookie values that delete the dead cookies, and whether they need numbered headers.
//
// nginx passes on one Set-Cookie, and from 1.23 on it joins several into a wrong one. So only a proxy that is known to
// pass on all gets several. Our file for nginx asks for numbered headers, by sending X-Original-Host.
func (e *evaluation) removalHeaders() (values []string, numbered bool) {
	q, dead := &e.request, e.deadCookies()
	r := setcookie.Request{Cookies: q.cookies, AlwaysCount: true}
	switch {
	case len(dead) == 0:
		return nil, false
	case q.originalHost != "":
		r.Host, r.URI, numbered = q.originalHost, q.originalURI, true
	case q.forwardedHost != "" && q.forwardedMethod && q.originalURI == "":
		r.Host, r.URI = q.forwardedHost, q.forwardedURI
	default:
		return []string{setcookie.Removal(dead[0].Name)}, false
	}
	return setcookie.Removals(r, dead), numbered
}

// setRemovals sets the headers that delete cookies.
func setRemovals(d decision, set func(name string, value []string)) {
	if !d.numbered {
		set("Set-Cookie", d.removals)
		return
	}
	set("Set-Cookie", d.removals[:1])
	for i := 1; i < len(d.removals); i++ {
		set("X-Revokd-Cookie-"+strconv.Itoa(i+1), d.removals[i:i+1])
	}
}
