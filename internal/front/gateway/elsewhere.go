package gateway

import (
	"cmp"
	"context"
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/shared/jwtpart"
	"github.com/revokd/revokd/internal/shared/setcookie"
	"github.com/revokd/revokd/internal/token"
)

// An application may take its token from any cookie or header, so this file searches those that no setting names. They
// also hold what other sites and proxies have put there. So a token in them authenticates nobody, and only one with a
// valid signature can get the request rejected.

// maxSearchTime ends the search with Unknown, because a proxy may fail open if the answer is late. No count limits the
// search: a thief could exceed that to hide a token, and another site to lock a browser out.
const maxSearchTime = 250 * time.Millisecond

// encodedLink matches a percent-encoded URL with a token, as in a cookie of analytics that has the landing page. Like
// Referer, it may be a mail link that is used up. It has no character at which applications commonly split a cookie,
// so that a thief gains nothing by disguising a token as a link. A parameter belongs to it only after a ? or #.
var encodedLink = regexp.MustCompile(`(?i)https?%3A%2F%2F[\w.-]+(%3A\d+)?(%2F([\w.~-]|%2[5F])*)?` +
	`((%3F|%23)([\w.~-]|%2[356F]|%3[DF])*(%2F|%3D)|%2F)ey[\w.-]+`)

// strayToken is a validly signed token outside the named places.
type strayToken struct {
	raw       string
	answer    service.Status
	cause     string
	isRefresh bool
}

// suspect is a cookie or header with tokens that are not active.
type suspect struct {
	cookie     string // its name, or "" if it is not to be deleted
	value      string
	named      bool // by --gateway-cookie
	tokens     []strayToken
	hasRefresh bool // it also has an active refresh token
}

// straySearch is the state of the search of one request.
type straySearch struct {
	limit   time.Duration
	began   time.Time
	late    bool
	checked []strayToken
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
		found := suspect{cookie: cookie, value: value}
		if cookie != "" && strings.Contains(value, "%") {
			value = encodedLink.ReplaceAllLiteralString(value, " ")
		}
		search := tokenSearch{lenient: true}
		search.scan(value, 0)

		if slices.Contains(g.cookieNames, cookie) { // [evaluation.checkCookies] decides about its deletion
			found.cookie = ""
		}
		for _, f := range search.tokens {
			if slices.Contains(e.active[:], f.raw) || !s.hasTime() {
				continue
			}
			t := e.checkStray(ctx, &s, f.raw)
			switch t.answer {
			case service.NoToken:
			case service.Active:
				found.hasRefresh = found.hasRefresh || t.isRefresh
			default:
				found.tokens = append(found.tokens, t)
			}
		}
		if found.tokens != nil {
			found.value = strings.TrimPrefix(strings.TrimSpace(found.value), cookie+"=")
			e.suspects = append(e.suspects, found)
		}
	}

	e.judgeSuspects(&s)
	if s.late {
		e.mergeAnswer(service.Unknown)
		e.cause = causeSearch
	}
}

// judgeSuspects rejects the request for each token of e.suspects that is no leftover.
func (e *evaluation) judgeSuspects(s *straySearch) {
	if e.suspects == nil {
		return
	}
	active := slices.Concat(e.active[:], e.strayActive, e.refresh)
	var unknown []string
	var cause string
	for _, t := range s.checked {
		if t.answer == service.Unknown {
			unknown, cause = append(unknown, t.raw), t.cause
		}
	}

	for _, c := range e.suspects {
		answer := service.NoToken
		for _, t := range c.tokens {
			switch {
			case !s.hasTime() || e.isLeftover(t.raw, c.named, active):
			case e.isLeftover(t.raw, c.named, unknown): // a 401 could end the session of its replacement
				e.mergeAnswer(service.Unknown)
				e.cause = cause
			default:
				answer = moreSevere(answer, e.mergeAnswer(t.answer))
				e.cause = cmp.Or(t.cause, e.cause)
			}
		}
		if severity[answer] >= severity[service.Expired] {
			e.rejectedCookies = append(e.rejectedCookies, rejectedCookie{c.cookie, c.value, answer, c.hasRefresh})
		}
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
		if n != 1 || base == "" || len(name) > setcookie.MaxName { // every split cookie has a chunk 1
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

// checkStray checks a token outside the named places, unless it has done so before.
func (e *evaluation) checkStray(ctx context.Context, s *straySearch, raw string) strayToken {
	if i := slices.IndexFunc(s.checked, func(t strayToken) bool { return t.raw == raw }); i >= 0 {
		return s.checked[i]
	}

	began, first := time.Now(), e.waited == service.Waited{}
	a := e.check(ctx, service.Text{Value: raw, IsBareToken: true, OnlyIfValid: true})
	// A wait for the nodes has a limit of its own, and is no fault of the request. The first check may wait, and so may
	// that of a valid token. An open route waits only briefly.
	if (first || a.Status != service.NoToken) && e.request.mode != modeOpen {
		s.began = s.began.Add(time.Since(began))
	}

	t := strayToken{raw, a.Status, a.Cause, a.IsRefresh()}
	if e.failsOpen(&a) {
		t.answer, e.unchecked = service.Active, append(e.unchecked, raw)
	}
	switch {
	case t.answer == service.NoToken:
		return t
	case t.answer == service.Active && t.isRefresh:
		e.refresh = append(e.refresh, raw)
	case t.answer == service.Active:
		e.strayActive = append(e.strayActive, raw)
	}
	e.tokenCount++
	s.checked = append(s.checked, t)
	return t
}

// isLeftover reports whether raw would give a thief nothing, because one of others is a token of the same user that
// does as much. That is so after a new login or a refresh that has left an old cookie behind. In a named cookie, only
// a refresh token excuses raw.
func (e *evaluation) isLeftover(raw string, named bool, others []string) bool {
	policy := e.checker.Policy()
	old, err := token.ParseUnverified(raw)
	if err != nil {
		return false
	}
	user, err := policy.User(old)
	if err != nil {
		return false
	}

	wasRefresh, renews := revocation.IsRefresh(old), e.request.mode == modeRenew
	replaces := func(other string) bool {
		c, err := token.ParseUnverified(other)
		if err != nil {
			return false
		}
		same, err := policy.User(c)
		switch isRefresh := revocation.IsRefresh(c); {
		case err != nil || !same.Contains(user):
			return false
		case named:
			return isRefresh && sameTenantAndClient(policy, c, old)
		case slices.Contains(e.unchecked, other) && !sameTenantAndClient(policy, c, old):
			return false
		case isRefresh && wasRefresh:
			return isNewer(c, old) && sameTenantAndClient(policy, c, old)
		case isRefresh: // it does as much as an access token only where it can be exchanged for one
			return renews
		case wasRefresh && renews && !areOtherSessions(policy, c, old): // a thief would have stolen both
			return false
		}
		// Outside the named places, the ID token of a login must not excuse that login's revoked access token.
		return slices.Contains(e.active[:], other) || isNewer(c, old) || sameAudience(other, raw)
	}
	return slices.ContainsFunc(others, replaces)
}

// isAccess reports whether a token calls itself an access token. One without a type may be a refresh token.
func isAccess(raw string) bool {
	c, err := token.ParseUnverified(raw)
	says := func(claim string) bool {
		kind, _ := c.Lookup(claim).AsString()
		return strings.HasPrefix(strings.ToLower(kind), "access") || strings.EqualFold(kind, "bearer")
	}
	return err == nil && !revocation.IsRefresh(c) &&
		slices.ContainsFunc([]string{"typ", "type", "token_type", "tokenType", "token_use"}, says)
}

// sameTenantAndClient reports whether two tokens agree in their issuer, tenant and client, or both lack them.
func sameTenantAndClient(policy *revocation.Policy, a, b *revocation.Claims) bool {
	s := policy.Settings(a.Issuer())
	differs := func(claim string) bool {
		return claim != "" && !slices.Equal(a.Elements(claim), b.Elements(claim))
	}
	return a.Issuer() == b.Issuer() &&
		!slices.ContainsFunc([]string{"tenant_id", "client_id", s.TenantClaim, s.ClientClaim}, differs)
}

// areOtherSessions reports whether two tokens are known to be of different logins.
func areOtherSessions(policy *revocation.Policy, a, b *revocation.Claims) bool {
	one, err := policy.Session(a)
	other, otherErr := policy.Session(b)
	return err == nil && otherErr == nil && !one.Contains(other)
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
