package provider

import (
	"bytes"
	"encoding/json"
	"math"
	"strconv"
	"time"

	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/token"
)

// maxAge is how far iat may be ahead of now, and how old a message without exp may be.
const maxAge = 5 * time.Minute

// object is a JSON object. A struct would not do, because it takes "EVENTS" for events.
type object map[string]json.RawMessage

// issuedAt returns when a message was made, in Unix milliseconds.
func issuedAt(claims object, now int64) (int64, error) {
	issued, ok := instant(claims["iat"])
	if !ok || issued > now+maxAge.Milliseconds() {
		return 0, refusal.Bad("iat", "out_of_range", "", "a time in seconds, at most 5 min ahead")
	}
	return issued, nil
}

// inForce is issuedAt for a message that expires.
func inForce(claims object, now int64) (int64, error) {
	issued, err := issuedAt(claims, now)
	ends, ok := instant(claims["exp"])
	if claims["exp"] == nil {
		ends, ok = issued+maxAge.Milliseconds(), true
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

// The years 2000 and 5138. Other numbers are not seconds.
const firstSecond, lastSecond = 946_684_800, 100_000_000_000

// instant reads a time in seconds, which some providers write as text, and returns it in milliseconds.
func instant(b json.RawMessage) (ms int64, ok bool) {
	seconds, err := strconv.ParseFloat(string(bytes.Trim(b, `"`)), 64)
	if err != nil || !(seconds >= firstSecond && seconds < lastSecond) {
		return 0, false
	}
	return int64(math.Floor(seconds * 1000)), true
}

// eventTime is instant for the time of an event, which Okta and Clerk write in milliseconds.
func eventTime(b json.RawMessage) (ms int64, ok bool) {
	if ms, ok := instant(b); ok {
		return ms, true
	}
	ms, err := strconv.ParseInt(string(bytes.Trim(b, `"`)), 10, 64)
	return ms, err == nil && ms >= firstSecond*1000 && ms < lastSecond*1000
}

func order(scope service.Scope, r revocation.Request) service.Order {
	r.Reason, r.Reported = revocation.ReasonLogout, true
	return service.Order{Request: r, Target: service.ByLogout, Scope: scope}
}

// cutoffAt returns the cutoff for the tokens up to a time, and those of the same second, which may be older. If the
// provider's clock is so far ahead that no node would take that cutoff, it returns the latest possible one.
func cutoffAt(when, now int64) (cutoff int64, ahead bool) {
	cutoff, latest := when/1000*1000+999, now+revocation.MaxAheadReported.Milliseconds()
	return min(cutoff, latest), cutoff > latest
}

// endUntil ends the matching tokens that were issued up to a time.
func endUntil(scope service.Scope, when, now int64, matches ...revocation.Match) (l service.Logout) {
	var r revocation.Request
	r.IssuedBefore, l.Ahead = cutoffAt(when, now)
	for _, r.Match = range matches {
		l.Orders = append(l.Orders, order(scope, r))
	}
	return l
}

// endSession ends the tokens that a session of each issuer got up to a time. Providers give later logins the same id.
func endSession(p *revocation.Policy, id revocation.Value, when, now int64, issuers ...string) (service.Logout, error) {
	l, err := denySession(p, id, issuers...)
	if cutoff, ahead := cutoffAt(when, now); !ahead { // otherwise only a deny ends all these tokens
		for i := range l.Orders {
			l.Orders[i].IssuedBefore = cutoff
		}
	}
	return l, err
}

// denySession ends all tokens of a session of each issuer, also later ones.
func denySession(p *revocation.Policy, id revocation.Value, issuers ...string) (l service.Logout, err error) {
	for _, issuer := range issuers {
		place, err := p.Find(revocation.Who{Session: id, Issuer: issuerValue(p, issuer)})
		if err != nil {
			return l, err
		}
		r := revocation.Request{Match: place.Match, Also: place.Also}
		l.Orders = append(l.Orders, order(service.ScopeSession, r))
	}
	return l, nil
}
