// Package oracle is a reference model of the manual, and generates seeded histories to test real nodes against it.
//
// The model keeps every request as it was given, and scans all of them for each check. It is written from the
// manual and imports nothing of the product, so it does not share the product's mistakes. If the two differ, correct
// the product or the manual first. TestOracle in test/oracle plays the histories.
package oracle

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Role is the meaning of a claim, such as the user id. Several claim names can have one role.
type Role string

// The roles of docs/api/who.md.
const (
	User    Role = "user"
	Session Role = "session"
	Client  Role = "client"
	Tenant  Role = "tenant"
)

// roleClaims lists the claims of each role that the histories use. The first one that a token has counts.
var roleClaims = map[Role][]string{
	User:    {"sub", "user_id", "userId", "id", "nameid", "userID"},
	Session: {"sid", "session_id", "origin_jti", "sessionId"},
	Client:  {"client_id", "azp", "appid", "clientId"},
	Tenant:  {"tenant_id", "tid", "org_id", "tenantId"},
}

// KeyClaim is the pseudo-claim that stands for the kid in a token's header.
const KeyClaim = "header.kid"

// Claims maps claim names to strings, integers and lists of strings. In a match, an empty "iss" means tokens without
// iss.
type Claims map[string]any

// Span is a point in time that is only known to lie between From and To.
type Span struct{ From, To time.Time }

// At returns the span of an exactly known time.
func At(t time.Time) Span { return Span{t, t} }

// Token is a token as its issuer made it.
type Token struct {
	Name    string // for reports
	Claims  Claims // with KeyClaim, if the header has a kid
	Issued  Span
	Text    string // the raw JWT
	Expired bool
}

// Issuer returns the iss claim, or "".
func (t *Token) Issuer() string {
	iss, _ := t.Claims["iss"].(string)
	return iss
}

// Action is the method of a request.
type Action string

// The actions.
const (
	Revoke   Action = "revoke"
	Block    Action = "block"
	Unblock  Action = "unblock"
	Withdraw Action = "withdraw"
)

// Keep exempts a token or a session from a cutoff. Exactly one field is set.
type Keep struct {
	Token        *Token
	Session, JTI string
}

// Request is a write. It names either a token with a scope, or Who and Match.
type Request struct {
	Action Action
	Grant  Claims // claims to which the writer's credential is scoped; nil if it is not scoped

	Token *Token
	Scope Role // empty means only the token itself
	Who   map[Role]string
	Match Claims

	Before  Span   // explicit cutoff, or zero
	Below   string // claim that is compared with Version, or empty
	Version int64  // threshold; in a withdrawal the threshold that remains, or 0
	Keeps   []Keep

	Made Span // when the write took effect: between the call and its response
}

// Model has the settings of the nodes, and the requests that they have acknowledged.
type Model struct {
	Issuers    []string          // nil if the nodes have a single secret, and treat all tokens as from one issuer
	UserClaims map[string]string // user_claim, by issuer
	Requests   []*Request
}

// ClaimOf returns the name of the claim that has a role in a token, or "".
func (m *Model) ClaimOf(t *Token, role Role) string {
	if name := m.UserClaims[t.Issuer()]; name != "" && role == User {
		return name
	}
	for _, name := range roleClaims[role] {
		if t.Claims[name] != nil {
			return name
		}
	}
	return ""
}

// ID returns the user, session, client or tenant of a token, or "".
func (m *Model) ID(t *Token, role Role) string {
	if value := t.Claims[m.ClaimOf(t, role)]; value != nil {
		return fmt.Sprint(value)
	}
	return ""
}

// canonical returns the canonical form of a claim value: 1 equals "1", and UUIDs ignore case.
func canonical(value any) string {
	text := fmt.Sprint(value)
	if len(text) == 36 && strings.Count(text, "-") == 4 {
		return strings.ToLower(text)
	}
	return text
}

// hasClaims reports whether a token has all claims of a match. A list claim matches each of its elements.
func (m *Model) hasClaims(t *Token, match Claims) bool {
	for name, want := range match {
		value := t.Claims[name]
		for role, names := range roleClaims {
			if value == nil && name == names[0] { // another claim stands in for sub, sid, client_id or tenant_id
				value = t.Claims[m.ClaimOf(t, role)]
			}
		}
		if name == "iss" {
			value = t.Issuer()
		}

		if list, ok := value.([]string); ok {
			if !slices.Contains(list, canonical(want)) {
				return false
			}
		} else if value == nil || canonical(value) != canonical(want) {
			return false
		}
	}
	return true
}

// isToken reports whether t and shown are the same token: by jti if shown has one, and otherwise by the raw JWT.
func isToken(t, shown *Token) bool {
	if jti := shown.Claims["jti"]; jti != nil {
		return t.Claims["jti"] == jti
	}
	return t.Text == shown.Text
}

// matches reports whether a token matches a request, regardless of the request's rule.
func (m *Model) matches(r *Request, t *Token) bool {
	switch {
	case !m.hasClaims(t, r.Grant) || !m.hasClaims(t, r.Match):
		return false
	case r.Token == nil:
		for role, id := range r.Who {
			if canonical(m.ID(t, role)) != canonical(id) {
				return false
			}
		}
		return true
	case m.Issuers != nil && t.Issuer() != r.Token.Issuer():
		return false
	case r.Scope == "":
		return isToken(t, r.Token)
	}
	return canonical(m.ID(t, r.Scope)) == canonical(m.ID(r.Token, r.Scope))
}

// Cutoff reports whether a request revokes only the tokens that were issued before some time.
func (r *Request) Cutoff() bool {
	forGood := r.Token != nil && r.Scope != User || r.Who[Session] != "" || r.Match["jti"] != nil ||
		r.Match[KeyClaim] != nil
	return r.Action == Revoke && r.Below == "" && (!forGood || r.Before != Span{})
}

// Keeps reports whether a request asks to exempt a token from its own cutoff.
func (m *Model) Keeps(r *Request, t *Token) bool {
	return slices.ContainsFunc(r.Keeps, func(k Keep) bool { return m.exempts(k, t) })
}

// exempts reports whether the exemption k applies to t.
func (m *Model) exempts(k Keep, t *Token) bool {
	switch {
	case k.JTI != "":
		return t.Claims["jti"] == k.JTI
	case k.Session != "":
		return m.ID(t, Session) == k.Session
	case m.ID(k.Token, Session) != "":
		return m.ID(t, Session) == m.ID(k.Token, Session)
	}
	return isToken(t, k.Token)
}

// exemptedBy reports whether request i exempts a token. An exemption by an expired or revoked token has no effect.
func (m *Model) exemptedBy(i int, t *Token) (kept ternary) {
	r := m.Requests[i]
	for _, k := range r.Keeps {
		switch {
		case !m.exempts(k, t):
		case k.Token == nil:
			return yes
		case !k.Token.Expired:
			kept = max(kept, yes-m.revokedBefore(r, k.Token))
		}
	}
	return kept
}

// revokedBefore reports whether a token was already revoked when a node received the request r.
func (m *Model) revokedBefore(r *Request, t *Token) (ended ternary) {
	then := *m
	then.Requests = slices.DeleteFunc(slices.Clone(m.Requests), func(other *Request) bool {
		return other == r || earlier(other.Made, r.Made) == no
	})
	for i, other := range then.Requests {
		ended = max(ended, min(then.revokes(i, t), earlier(other.Made, r.Made)))
	}
	return ended
}

// sameMatch reports whether two requests name the same tokens in the same way.
func sameMatch(a, b *Request) bool {
	return maps.EqualFunc(a.Who, b.Who, func(x, y string) bool { return canonical(x) == canonical(y) }) &&
		maps.EqualFunc(a.Match, b.Match, func(x, y any) bool { return canonical(x) == canonical(y) })
}

// ternary is three-valued logic. It is maybe if the answer depends on an exact time that only the node knows.
type ternary int

const (
	no ternary = iota
	maybe
	yes
)

// earlier reports whether a lies before b. It returns maybe if the spans overlap.
func earlier(a, b Span) ternary {
	switch {
	case a.To.Before(b.From):
		return yes
	case a.From.Before(b.To):
		return maybe
	}
	return no
}

// revokes reports whether request i revokes a token. Requests are independent of each other, except that a later
// unblock or withdrawal of the same match undoes one.
func (m *Model) revokes(i int, t *Token) ternary {
	r := m.Requests[i]
	if r.Action == Unblock || r.Action == Withdraw || !m.matches(r, t) {
		return no
	}

	threshold := r.Version
	for _, later := range m.Requests[i+1:] {
		undoes := r.Action == Block && later.Action == Unblock || r.Action == Revoke && later.Action == Withdraw
		if undoes && later.Below == r.Below && sameMatch(r, later) {
			if later.Version == 0 {
				return no
			}
			threshold = min(threshold, later.Version)
		}
	}

	switch version, err := strconv.ParseInt(fmt.Sprint(t.Claims[r.Below]), 10, 64); {
	case r.Below != "" && err == nil && version >= threshold:
		return no
	case r.Cutoff() && r.Before != Span{}:
		return min(earlier(t.Issued, r.Before), yes-m.exemptedBy(i, t))
	case r.Cutoff():
		return min(earlier(t.Issued, r.Made), yes-m.exemptedBy(i, t))
	}
	return yes
}

// Withdraws reports whether a withdrawal has anything to take back.
func (m *Model) Withdraws(w *Request) (found bool) {
	for _, r := range m.Requests {
		switch above := w.Below == "" || r.Version > w.Version; {
		case r.Below != w.Below || !sameMatch(r, w):
		case r.Action == Revoke:
			found = found || above
		case r.Action == Withdraw:
			found = found && w.Below != "" && above
		}
	}
	return found
}

// Granted reports whether the writer's credential allows a request.
func (m *Model) Granted(r *Request) bool {
	if r.Token != nil {
		return m.hasClaims(r.Token, r.Grant)
	}
	named := maps.Clone(r.Match)
	for role, id := range r.Who {
		named[roleClaims[role][0]] = id
	}
	return m.hasClaims(&Token{Claims: named}, r.Grant)
}
