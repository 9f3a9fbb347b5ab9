package gateway

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/shared/jwtpart"
	"github.com/revokd/revokd/internal/token"
)

// An application may take its token from any cookie or header, so this file searches those that no setting names. They
// also hold what other sites and proxies have put there. So a token in them authenticates nobody, and only one with a
// valid signature can get the request rejected.

// maxSearchTime ends the search with Unknown, because a proxy may fail open if the answer is late. No count limits the
// search: a thief could exceed that to hide a token, and another site to lock a browser out.
const maxSearchTime = 250 * time.Millisecond

// maxCookieName is the longest name of a cookie that is joined or deleted. The name is the client's input, and goes
// into the response.
const maxCookieName = 128

// strayToken is a token outside the named places that is not active.
type strayToken struct {
	raw    string
	cookie string // the name of its cookie, or "" in another header
	answer service.Status
	cause  string
}

// straySearch is the state of the search of one request.
type straySearch struct {
	limit    time.Duration
	began    time.Time
	late     bool
	active   []string // the active access tokens
	rejected []strayToken
}

// hasTime reports whether the search may go on. Its first call starts the clock, which most requests never need.
func (s *straySearch) hasTime() bool {
	if s.began.IsZero() {
		s.began = time.Now()
	}
	s.late = time.Since(s.began) >= s.limit
	return !s.late
}

// checkElsewhere checks the tokens in all cookies and in the headers that have no [headerID].
func (g *Gateway) checkElsewhere(ctx context.Context, e *evaluation) {
	s := straySearch{limit: g.searchTime}
	for cookie, value := range e.request.otherValues {
		if !s.hasTime() {
			break
		}
		search := tokenSearch{lenient: true}
		search.scan(value, 0)
		for _, f := range search.tokens {
			if !slices.Contains(e.active[:], f.raw) && s.hasTime() {
				e.checkStray(ctx, &s, f.raw, cookie)
			}
		}
	}

	for _, t := range s.rejected {
		if s.hasTime() && !e.isLeftover(t.raw, s.active) {
			e.mergeAnswer(t.answer)
			if t.answer == service.Unknown {
				e.cause = t.cause
			} else if e.cookieToDelete == "" && len(t.cookie) <= maxCookieName && isHeaderOrCookieName(t.cookie) {
				e.cookieToDelete = t.cookie
			}
		}
	}
	if s.late {
		e.mergeAnswer(service.Unknown)
		e.cause = causeSearch
	}
}

// otherValues yields each cookie with its name, and the parts of the other headers with "". It skips what is too short
// to hold a token. A cookie that is split into chunks comes joined too.
func (q *authRequest) otherValues(yield func(name, value string) bool) {
	for pair := range strings.SplitSeq(q.cookies, ";") {
		name, _, _ := strings.Cut(pair, "=")
		name = strings.TrimSpace(name)
		if len(pair) >= minTokenLength && !yield(name, pair) {
			return
		}

		base := name[:max(len(name)-len(".1"), 0)]
		n, _ := chunkNumber(name[len(base):])
		if n != 1 || base == "" || len(name) > maxCookieName { // every split cookie has a chunk 1
			continue
		}
		var joined cookie
		if list, _ := readCookies(nil, q.cookies, base); len(list) > 0 {
			joined = list[len(list)-1]
		}
		if !yield(base+joined.suffix, joined.value) {
			return
		}
	}

	for _, header := range q.others {
		for part := range strings.SplitSeq(header, ";") {
			if len(part) >= minTokenLength && !yield("", part) {
				return
			}
		}
	}
}

// checkStray checks a token outside the named places, and records the result in s.
func (e *evaluation) checkStray(ctx context.Context, s *straySearch, raw, cookie string) {
	a := e.check(ctx, service.Text{Value: raw, IsBareToken: true, OnlyIfValid: true})
	switch {
	case a.Status == service.NoToken:
		return
	case a.Status != service.Active && !e.failsOpen(&a):
		s.rejected = append(s.rejected, strayToken{raw, cookie, a.Status, a.Cause})
	case a.Status == service.Active && a.IsRefresh():
		e.addRefresh(raw)
	case a.Status == service.Active:
		s.active = append(s.active, raw)
	}
	e.tokenCount++
}

// addRefresh records an active refresh token for [evaluation.isLeftover], on the route that accepts such tokens.
func (e *evaluation) addRefresh(raw string) {
	if e.request.mode == modeRenew {
		e.refresh = append(e.refresh, raw)
	}
}

// isLeftover reports whether the request also has an active access token of the user of raw, as after a new login that
// has left an old cookie behind. stray has the active tokens outside the named places. Such a token must be newer than
// raw, or for the same audience: otherwise the ID token of a login would excuse that login's revoked access token.
// On the refresh route an active refresh token of the user counts too, unless raw is a refresh token itself.
func (e *evaluation) isLeftover(raw string, stray []string) bool {
	policy := e.checker.Policy()
	old, err := token.ParseUnverified(raw)
	if err != nil {
		return false
	}
	user, err := policy.User(old)
	if err != nil {
		return false
	}

	logins := e.active[:]
	if !revocation.IsRefresh(old) {
		logins = slices.Concat(logins, e.refresh)
	}
	for i, other := range slices.Concat(logins, stray) {
		c, err := token.ParseUnverified(other)
		if err != nil {
			continue
		}
		same, err := policy.User(c)
		if err == nil && same.Contains(user) && (i < len(logins) || isNewer(c, old) || sameAudience(other, raw)) {
			return true
		}
	}
	return false
}

// isNewer reports whether the token c is known to have been issued after old.
func isNewer(c, old *revocation.Claims) bool {
	issued, ok := c.IssuedAt()
	oldIssued, oldOK := old.IssuedAt()
	return ok && oldOK && issued > oldIssued
}

// sameAudience reports whether two tokens name the same audiences, at least one.
func sameAudience(a, b string) bool {
	aud := audiences(a)
	return len(aud) > 0 && slices.Equal(aud, audiences(b))
}

// audiences returns the sorted values of a token's aud, which is a string or a list.
func audiences(raw string) []string {
	var one struct{ Aud string }
	var list struct{ Aud []string }
	switch payload := jwtpart.Payload(raw); {
	case json.Unmarshal(payload, &list) == nil:
		slices.Sort(list.Aud)
		return list.Aud
	case json.Unmarshal(payload, &one) == nil:
		return []string{one.Aud}
	}
	return nil
}
