package provider

import (
	"bytes"
	"encoding/json"
	"math"
	"strconv"
	"time"

	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/token"
)

// maxMessageAge is how far iat may be ahead of now, and how old a message without exp may be.
const maxMessageAge = 5 * time.Minute

// jsonObject is a JSON object with case-sensitive names. Decoding into a struct would accept "EVENTS" for "events".
type jsonObject map[string]json.RawMessage

// issuedAt returns when a message was made, in Unix milliseconds.
func issuedAt(claims jsonObject, now int64) (int64, error) {
	issued, ok := parseUnixSeconds(claims["iat"])
	if !ok || issued > now+maxMessageAge.Milliseconds() {
		return 0, refusal.Bad("iat", "out_of_range", "", "a time in seconds, at most 5 min ahead")
	}
	return issued, nil
}

// issuedAtIfUnexpired is like issuedAt, but also refuses an expired message. Without exp, a message expires
// maxMessageAge after its iat.
func issuedAtIfUnexpired(claims jsonObject, now int64) (int64, error) {
	issued, err := issuedAt(claims, now)
	ends, ok := parseUnixSeconds(claims["exp"])
	if claims["exp"] == nil {
		ends, ok = issued+maxMessageAge.Milliseconds(), true
	}

	switch {
	case err != nil:
	case !ok:
		err = refusal.Bad("exp", "malformed", "", "a time in seconds")
	case ends <= now:
		err = token.ErrExpired
	}
	return issued, err
}

// The accepted range of Unix seconds: the years 2000 to 5138. A number outside it is probably in another unit.
const minUnixSeconds, maxUnixSeconds = 946_684_800, 100_000_000_000

// parseUnixSeconds parses Unix seconds, which some providers send as a string, and returns Unix milliseconds.
func parseUnixSeconds(b json.RawMessage) (ms int64, ok bool) {
	seconds, err := strconv.ParseFloat(string(bytes.Trim(b, `"`)), 64)
	if err != nil || !(seconds >= minUnixSeconds && seconds < maxUnixSeconds) {
		return 0, false
	}
	return int64(math.Floor(seconds * 1000)), true
}

// parseEventTime is like parseUnixSeconds, but also accepts Unix milliseconds, which Okta and Clerk use for the time of
// an event.
func parseEventTime(b json.RawMessage) (ms int64, ok bool) {
	if ms, ok := parseUnixSeconds(b); ok {
		return ms, true
	}
	ms, err := strconv.ParseInt(string(bytes.Trim(b, `"`)), 10, 64)
	return ms, err == nil && ms >= minUnixSeconds*1000 && ms < maxUnixSeconds*1000
}

// writeRequest returns the write request for r, marked as a logout that a provider has reported.
func writeRequest(scope service.Scope, r revocation.Request) service.WriteRequest {
	r.Reason = revocation.ReasonLogout
	r.Reported = true
	return service.WriteRequest{Request: r, Target: service.ByPrepared, Scope: scope}
}

// cutoffAt returns the cutoff that revokes the tokens issued up to when. It rounds up to the end of the second, because
// iat has whole seconds. If the provider's clock is so far ahead that no node would accept that cutoff, it returns the
// latest acceptable one, and ahead is true.
func cutoffAt(when, now int64) (cutoff int64, ahead bool) {
	cutoff = when/1000*1000 + 999
	latest := now + revocation.MaxAheadReported.Milliseconds()
	return min(cutoff, latest), cutoff > latest
}

// cutoffLogout returns a logout of the matching tokens that were issued up to the time when, in Unix milliseconds.
func cutoffLogout(scope service.Scope, when, now int64, matches ...revocation.Match) (l service.ProviderLogout) {
	var r revocation.Request
	r.IssuedBefore, l.ClockAhead = cutoffAt(when, now)
	for _, r.Match = range matches {
		l.Requests = append(l.Requests, writeRequest(scope, r))
	}
	return l
}

// sessionLogout revokes a session's tokens that were issued up to the time when, for each issuer. Later tokens stay
// valid, because providers reuse a session id for later logins. user has the matches for the session's user, if the
// message names one: see [withoutSession].
func sessionLogout(
	p *revocation.Policy, id revocation.Value, user []revocation.Match, when, now int64, issuers ...string,
) (service.ProviderLogout, error) {
	l, err := denySession(p, id, issuers...)
	// Limit the revocations to tokens issued up to when. If the provider's clock is too far ahead, nodes accept no such
	// limit, and an earlier one would miss tokens. In that case the whole session stays revoked.
	if cutoff, ahead := cutoffAt(when, now); !ahead {
		for i := range l.Requests {
			r := &l.Requests[i]
			r.IssuedBefore = cutoff
			r.Also = append(r.Also, withoutSession(p, issuers[i], user)...)
		}
	}
	return l, err
}

// withoutSession narrows the matches for a user to that user's tokens of one issuer that name no session. Any of them
// may belong to a session that ends, and many providers issue no others. [service.Checker.ReadEvent] drops the matches
// for tokens that evidently do not.
func withoutSession(p *revocation.Policy, issuer string, user []revocation.Match) (matches []revocation.Match) {
	for _, m := range user {
		if iss, _ := m.Get("iss"); iss == issuerValue(p, issuer) {
			matches = append(matches, service.Sessionless(m)...)
		}
	}
	return matches
}

// denySession revokes all tokens of a session, including future ones, for each issuer.
func denySession(p *revocation.Policy, id revocation.Value, issuers ...string) (l service.ProviderLogout, err error) {
	for _, issuer := range issuers {
		place, err := p.Find(revocation.Who{Session: id, Issuer: issuerValue(p, issuer)})
		if err != nil {
			return l, err
		}
		r := revocation.Request{Match: place.Match, Also: place.Also}
		l.Requests = append(l.Requests, writeRequest(service.ScopeSession, r))
	}
	return l, nil
}
