package provider

import (
	"bytes"
	"encoding/json"
	"math"
	"slices"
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

// instant reads a time in seconds, which some providers write as text, and returns it in milliseconds.
func instant(b json.RawMessage) (ms int64, ok bool) {
	seconds, err := strconv.ParseFloat(string(bytes.Trim(b, `"`)), 64)
	const from, to = 946_684_800, 100_000_000_000 // the years 2000 and 5138; other numbers are not seconds
	if err != nil || !(seconds >= from && seconds < to) {
		return 0, false
	}
	return int64(math.Floor(seconds * 1000)), true
}

func order(scope service.Scope, r revocation.Request) service.Order {
	r.Reason = revocation.ReasonLogout
	return service.Order{Request: r, Target: service.ByLogout, Scope: scope}
}

// endUser ends the tokens that a user got up to a time, and those of the same second, which may be older.
func endUser(when, now int64, matches ...revocation.Match) service.Logout {
	cutoff, latest := when+999, now+revocation.MaxAhead.Milliseconds()
	l := service.Logout{Ahead: cutoff > latest}
	for _, m := range matches {
		r := revocation.Request{Match: m, IssuedBefore: min(cutoff, latest)}
		l.Orders = append(l.Orders, order(service.ScopeUser, r))
	}
	return l
}

// endSession denies a session of each issuer for as long as the session can have tokens.
func endSession(p *revocation.Policy, id revocation.Value, when int64, issuers ...string) (service.Logout, error) {
	var l service.Logout
	for _, issuer := range issuers {
		place, err := p.Find(revocation.Who{Session: id, Issuer: issuerValue(p, issuer)})
		if err != nil {
			return l, err
		}
		ends := when + p.Settings(issuer).MaxSessionLifetime.Milliseconds()
		r := revocation.Request{Match: place.Match, Also: place.Also, ExpiresAt: ends}
		l.Orders = append(l.Orders, order(service.ScopeSession, r))
	}
	return l, nil
}

// issuerValue returns the iss for a match. It is missing if all tokens belong together.
func issuerValue(p *revocation.Policy, issuer string) revocation.Value {
	if p.Together {
		return revocation.Value{}
	}
	return revocation.String(issuer)
}

// matchOf returns the match for one claim of an issuer's tokens.
func matchOf(p *revocation.Policy, issuer, claim, value string) (revocation.Match, error) {
	values := map[string]revocation.Value{claim: revocation.String(value)}
	if !p.Together {
		values["iss"] = revocation.String(issuer)
	}
	return revocation.NewMatch(values)
}

// speaksFor returns the issuers whose users the sender may log out.
func speaksFor(t *token.Report, p *revocation.Policy) []string {
	if len(t.Entry.LogoutFor) == 0 || p.Together {
		return []string{t.Issuer}
	}
	return t.Entry.LogoutFor
}

// subject names a user (RFC 9493), or a session or a token (Shared Signals 1.0).
type subject struct {
	Format, Email, Iss, Sub, ID, JTI string
	User, Session                    *subject
}

var errSubject = refusal.Bad("sub_id", "not_allowed", "", "the user is named in a way that no access token has")

var errUnseen = refusal.Bad("sub_id", "not_allowed", "",
	"the user is named in a way that no access token has which this node has seen; the logout is stored anyway")

// findUser returns all matches that may mean a user, with each issuer that the sender may speak for.
func findUser(t *token.Report, s subject, p *revocation.Policy) (matches []revocation.Match, err error) {
	issuers, user := speaksFor(t, p), ""
	switch s.Format {
	case "email":
		user = s.Email
	case "opaque":
		user = s.ID
	case "iss_sub":
		if user = s.Sub; slices.Contains(issuers, s.Iss) {
			issuers = []string{s.Iss}
		} else if s.Iss != t.Issuer {
			return nil, errSubject
		}
	case "":
		return nil, refusal.Bad("sub_id", "missing", "", "an object with format")
	default:
		return nil, errSubject
	}
	for _, issuer := range issuers {
		place, err := p.Find(revocation.Who{User: revocation.String(user), Issuer: issuerValue(p, issuer)})
		if err != nil {
			return nil, err
		}
		matches = append(matches, place.Match)
		if _, there := place.Match.Get("email"); s.Format == "email" && !there {
			byEmail, err := matchOf(p, issuer, "email", user)
			if err != nil {
				return nil, err
			}
			matches = append(matches, byEmail)
		}
	}
	return matches, nil
}
