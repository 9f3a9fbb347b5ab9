package oracle

import (
	"cmp"
	"maps"
	"slices"
)

// Question is a check of a token. By default the caller sends the raw JWT; the other fields make it send less.
type Question struct {
	Token  *Token
	NoText bool // the caller sends only the claims or the payload
	NoKey  bool // the caller also omits the key id
	IDs    *IDs // the caller sends only these ids
}

// IDs describes a lookup by ids instead of by token, as with REVOKD.CHECK or a Redis key that holds a jti.
type IDs struct {
	JTI, Issuer bool
	Roles       []Role
	Issued      Span
}

// Answers has the verdicts that the manual allows, and the requests that forbid Active.
type Answers struct {
	Active, Revoked, Unknown bool
	Because                  []*Request
}

// Ask returns the verdicts that the manual allows for a check.
func (m *Model) Ask(q Question) Answers {
	a := Answers{Active: true}
	sure := false
	told := m.tokensAsSeen(q)
	for i, r := range m.Requests {
		ended, open := no, no
		for _, t := range told {
			ended = max(ended, m.revokes(i, t))
			open = max(open, m.mayBeUnknown(i, q, t))
		}
		if q.NoText && m.revokesTwin(r, q.Token) {
			ended = max(ended, maybe)
		} else if q.NoText && m.keepsTwin(r, q.Token) {
			ended = min(ended, maybe)
		}

		// If the check omits a value, the real token decides: a revoked token must never be Active.
		hidden := min(open, m.revokes(i, q.Token))
		a.Revoked = a.Revoked || ended != no || hidden != no
		a.Unknown = a.Unknown || open != no
		sure = sure || ended == yes
		if ended == yes || hidden == yes {
			a.Active = false
			a.Because = append(a.Because, r)
		}
	}

	a.Unknown = a.Unknown && (!sure || len(told) > 1)
	return a
}

// tokensAsSeen returns the tokens as the node sees them in a check. A lookup without an issuer stands for one token of
// each issuer.
func (m *Model) tokensAsSeen(q Question) (all []*Token) {
	if q.IDs == nil {
		t := *q.Token
		if q.NoKey {
			t.Claims = maps.Clone(t.Claims)
			delete(t.Claims, KeyClaim)
		}
		return []*Token{&t}
	}

	issuers := m.Issuers
	if q.IDs.Issuer {
		issuers = []string{q.Token.Issuer()}
	} else if issuers == nil {
		issuers = []string{""}
	}

	for _, iss := range issuers {
		t := &Token{Claims: Claims{"iss": iss}, Issued: q.IDs.Issued}
		if q.IDs.JTI {
			t.Claims["jti"] = q.Token.Claims["jti"]
		}
		for _, role := range q.IDs.Roles {
			t.Claims[cmp.Or(m.ClaimOf(t, role), roleClaims[role][0])] = m.ID(q.Token, role)
		}
		all = append(all, t)
	}
	return all
}

// mayBeUnknown reports whether request i would revoke t if t had a value that the check omits: the key id, or a claim
// of the writer's grant. Only then may the verdict be Unknown.
func (m *Model) mayBeUnknown(i int, q Question, t *Token) ternary {
	r := m.Requests[i]
	omitted := Claims{}
	limit := yes

	// With an issuers file, a key that is revoked for all issuers affects only checks that name it.
	forAll := m.Issuers != nil && r.Match["iss"] == nil && r.Grant["iss"] == nil
	if kid := r.Match[KeyClaim]; kid != nil && !forAll && (q.NoKey || q.IDs != nil) && m.anyKeyRevoked() {
		omitted[KeyClaim] = kid
		limit = earlier(t.Issued, r.Made)
		if q.IDs != nil {
			limit = min(limit, maybe) // ids need not be those of a signed token
		}
	}

	// Without an issuers file, iss is a claim like any other, so it narrows the revocation of a tenant.
	byIssuer := q.IDs != nil && q.IDs.Issuer && m.Issuers == nil && (r.Match["iss"] != nil || r.Grant["iss"] != nil)
	if byIssuer || q.IDs != nil && r.narrow() {
		if tenant := r.Grant["tenant_id"]; tenant != nil && !slices.Contains(q.IDs.Roles, Tenant) {
			omitted["tenant_id"] = tenant
		}
		for _, named := range []Claims{r.Match, r.Grant} {
			if iss := named["iss"]; iss != nil && m.Issuers == nil && !q.IDs.Issuer {
				omitted["iss"] = iss
			}
		}
	}
	if len(omitted) == 0 {
		return no
	}

	// Add the omitted values to a copy of the token, and see whether the request revokes that.
	whole := *t
	whole.Claims = maps.Clone(t.Claims)
	maps.Copy(whole.Claims, omitted)
	if r.Action == Revoke { // Unknown stays allowed despite exemptions and withdrawals
		bare := *r
		bare.Keeps = nil
		m, i = &Model{m.Issuers, m.UserClaims, []*Request{&bare}}, 0
	}
	return min(limit, m.revokes(i, &whole))
}

func (m *Model) anyKeyRevoked() bool {
	return slices.ContainsFunc(m.Requests, func(r *Request) bool { return r.Match[KeyClaim] != nil && m.Withdraws(r) })
}

// narrow reports whether a request names more than an issuer and a tenant.
func (r *Request) narrow() bool {
	names := len(r.Who) + len(r.Match)
	for _, wide := range []bool{r.Who[Tenant] != "", r.Match["iss"] != nil} {
		if wide {
			names--
		}
	}
	return names > 0 || r.Token != nil
}

// twins reports whether only the raw JWTs can tell two tokens apart: both lack a jti, belong to one user, and were
// issued in the same second.
func (m *Model) twins(a, b *Token) bool {
	return a != nil && a.Claims["jti"] == nil && b.Claims["jti"] == nil && a.Issued.From.Unix() == b.Issued.From.Unix() &&
		(m.Issuers == nil || a.Issuer() == b.Issuer()) && canonical(m.ID(a, User)) == canonical(m.ID(b, User))
}

func (m *Model) revokesTwin(r *Request, t *Token) bool { return r.Scope == "" && m.twins(r.Token, t) }

func (m *Model) keepsTwin(r *Request, t *Token) bool {
	return slices.ContainsFunc(r.Keeps, func(k Keep) bool { return m.twins(k.Token, t) && m.ID(k.Token, Session) == "" })
}

// Concerning returns the requests that are relevant to a check, for the report of a failure.
func (m *Model) Concerning(q Question) (all []*Request) {
	told := append(m.tokensAsSeen(q), q.Token)
	for i, r := range m.Requests {
		if m.revokesTwin(r, q.Token) ||
			slices.ContainsFunc(told, func(t *Token) bool { return m.matches(r, t) || m.mayBeUnknown(i, q, t) != no }) {
			all = append(all, r)
		}
	}
	return all
}
