package gateway

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/shared/setcookie"
)

// A browser would keep sending a cookie whose token is rejected, and get 401 for the login page too. So a rejection
// deletes such cookies.

// rejectedCookie is a cookie with a token that gets the request rejected.
type rejectedCookie struct {
	name       string // "" for a header that is no cookie
	value      string
	answer     service.Status
	hasRefresh bool // it also has an active refresh token
}

// deadCookies returns the name of the first cookie to delete, or "", and those that must go whatever their Domain and
// Path. The next rejection deletes any others.
func (e *evaluation) deadCookies() (first string, dead []setcookie.Dead) {
	q := &e.request
	background := setcookie.IsBackground(q.fetchMode, q.accept)
	loadsPage := q.fetchMode == "navigate" || q.fetchMode == "" && strings.Contains(q.accept, "text/html")
	for _, c := range e.rejectedCookies {
		// A page that runs can still exchange the refresh token. If the page itself is refused, the cookie must go.
		renewable := c.hasRefresh && background && q.mode != modeRenew
		if renewable || c.name == "" || len(c.name) > setcookie.MaxName || !isHeaderOrCookieName(c.name) {
			continue
		}
		first = cmp.Or(first, c.name)

		// With a Domain, an invalid token may be valid at a sibling site. A script may need an expired one to refresh.
		if c.answer == service.Invalid || c.answer == service.Expired && !loadsPage {
			continue
		}
		if i := slices.IndexFunc(dead, func(d setcookie.Dead) bool { return d.Name == c.name }); i >= 0 {
			dead[i].Values = append(dead[i].Values, c.value)
		} else if len(dead) < setcookie.MaxRound {
			dead = append(dead, setcookie.Dead{Name: c.name, Values: []string{c.value}})
		}
	}
	return first, dead
}

// removalHeaders returns the Set-Cookie values that delete the dead cookies, and whether they need numbered headers.
//
// nginx passes on one Set-Cookie, and from 1.23 on it joins several into a wrong one. So only a proxy that is known to
// pass on all gets several. Our file for nginx asks for numbered headers, by sending X-Revokd-Host.
func (e *evaluation) removalHeaders() (values []string, numbered bool) {
	q := &e.request
	first, dead := e.deadCookies()
	r := setcookie.Request{Cookies: q.cookies}
	switch {
	case first == "":
		return nil, false
	case q.nginxHost != "":
		r.Host, r.URI, numbered = q.nginxHost, q.originalURI, true
	case q.forwardedHost != "" && q.forwardedMethod && q.originalURI == "":
		r.Host, r.URI = q.forwardedHost, q.forwardedURI
	default:
		return []string{setcookie.Removal(first)}, false
	}
	return setcookie.Removals(r, first, dead), numbered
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
