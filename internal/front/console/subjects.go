package console

import (
	"cmp"
	"html/template"
	"slices"

	"github.com/revokd/revokd/internal/audit"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/admission"
	"github.com/revokd/revokd/internal/shared/wire"
	"github.com/revokd/revokd/internal/token"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// claimNameFor returns the name of the claim that holds an issuer's user, session or other id. issuer may be nil.
func (v *request) claimNameFor(role string, issuer *string) string {
	s := v.cfg.Checker.Policy().Settings(*cmp.Or(issuer, new(string)))
	return map[string]string{
		kindUser: cmp.Or(s.UserClaim, "sub"), kindSession: cmp.Or(s.SessionClaim, "sid"), kindKey: revocation.HeaderKID,
		kindClient: cmp.Or(s.ClientClaim, "client_id"), kindTenant: cmp.Or(s.TenantClaim, "tenant_id"),
	}[role]
}

// subjectOf converts a rule's claim values into a subject. For example, sub=42 and tenant_id=acme become user 42 of the
// tenant acme.
func (v *request) subjectOf(m revocation.Match) subject {
	s := subject{Kind: kindEverybody}
	rest := claimValuesOf(m)
	if iss, ok := rest["iss"]; ok {
		s.Issuer = new(admission.Text(iss))
		delete(rest, "iss")
	}

	// The first id found, in this order, becomes the subject. A tenant narrows it, and all other claims go to s.More.
	for _, role := range []string{kindUser, kindSession, kindClient, kindTenant, kindKey} {
		claim := v.claimNameFor(role, s.Issuer)
		value, ok := rest[claim]
		switch {
		case !ok || value.Kind() == revocation.KindBool:
			continue
		case s.Kind == kindEverybody:
			s.Kind = role
			s.Text = admission.Text(value)
		case role == kindTenant:
			s.Tenant = admission.Text(value)
		default:
			continue
		}
		delete(rest, claim)
	}

	s.More, _ = revocation.NewMatch(rest) // a subset of a valid match is valid
	return s
}

func claimValuesOf(m revocation.Match) map[string]revocation.Value {
	values := map[string]revocation.Value{}
	for _, name := range m.Names() {
		values[name], _ = m.Get(name)
	}
	return values
}

// matchOrWho converts m into one of the two ways in which an API request can select tokens; the other result is nil. A
// Match names claims, such as sub. A Who names kinds of ids, such as the user, and is preferred: the node then also
// covers the other claims in which the issuer puts that id.
func (v *request) matchOrWho(m revocation.Match) (*revokdv1.Match, *revokdv1.Who) {
	s := v.subjectOf(m)
	if w := s.who(); w != nil {
		who, err := wire.Who(w)
		place, unfit := v.cfg.Checker.Policy().Find(who)
		if err == nil && unfit == nil && slices.Equal(place.Match.Names(), m.Names()) {
			return nil, w
		}
	}
	return wire.MatchMessage(m), nil
}

// Whom describes a subject other than a token, as in "user 42 of tenant acme from https://login.example.com".
func (s subject) Whom() template.HTML {
	return template.HTML(s.describe(func(before, id string) string {
		return string(escapeHTML(before) + ` <b class="id">` + escapeHTML(id) + `</b>`)
	}))
}

// plainText is Whom as plain text.
func (s subject) plainText() string {
	return s.describe(func(before, id string) string { return before + " " + id })
}

// describe builds the text for Whom and plainText. The function format joins each value, such as "acme", to the words
// that precede it, such as " of tenant".
func (s subject) describe(format func(before, id string) string) string {
	id := func(before, id string) string { return format(before, withoutToken(id)) }
	text := id(s.Kind, s.Text)
	if s.Kind == kindEverybody {
		text = kindEverybody
	}
	if s.Tenant != "" {
		text += id(" of tenant", s.Tenant)
	}
	for _, name := range s.More.Names() {
		value, _ := s.More.Get(name)
		text += id(" with "+name, admission.Text(value))
	}
	if s.Issuer != nil {
		text += id(" from", cmp.Or(*s.Issuer, noIssuer))
	}
	return text
}

// withoutToken returns text from the audit log, unless it looks like a token. Older releases have logged such text.
func withoutToken(text string) string {
	if token.Resembles(text) {
		return audit.Withheld
	}
	return text
}

// grants returns the tenants, issuers or other subjects that the signed-in person's credential is limited to, or nil if
// it is unlimited.
func (v *request) grants() (all []subject) {
	if v.credential != nil {
		for _, g := range v.credential.Grants {
			all = append(all, v.subjectOf(g))
		}
	}
	return all
}

// narrowToGrant adds to s the claim values that a credential's grant requires, such as its tenant. ok is false if s
// already has a different value for one of them.
func (v *request) narrowToGrant(s subject, grant revocation.Match) (_ subject, ok bool) {
	rest := claimValuesOf(grant)
	if iss, named := rest["iss"]; named {
		if s.Issuer != nil {
			if known, _ := v.cfg.Checker.Policy().KnownIssuer(*s.Issuer); known != admission.Text(iss) {
				return s, false
			}
		}
		s.Issuer = new(admission.Text(iss))
		delete(rest, "iss")
	}

	// The grant may require a value for the subject's own id or for its tenant. Copy that value into s if the field is
	// empty, and otherwise check that the two agree.
	for claim, value := range rest {
		id := &s.Text
		if claim != v.claimNameFor(s.Kind, s.Issuer) {
			id = &s.Tenant
			if claim != v.claimNameFor(kindTenant, s.Issuer) || s.who() == nil {
				continue
			}
		}
		*id = cmp.Or(*id, admission.Text(value))
		if !admission.Alike(claim, value, revocation.String(*id)) {
			return s, false
		}
		delete(rest, claim)
	}

	s.More, _ = revocation.NewMatch(rest) // a subset of a valid match is valid
	return s, true
}

// fittingGrants returns s narrowed to each of the person's grants that fits it, or only to one that adds nothing to it.
func (v *request) fittingGrants(s subject) (fits []subject) {
	if v.credential == nil {
		return nil
	}
	for _, grant := range v.credential.Grants {
		if one, ok := v.narrowToGrant(s, grant); ok && one.plainText() == s.plainText() {
			return []subject{one}
		} else if ok {
			fits = append(fits, one)
		}
	}
	return fits
}

// narrowToCredential adds to s the tenant or issuer that the signed-in person's credential is limited to. The pages
// then show that limit, so nobody assumes that an action reaches other tenants. If several tenants or issuers fit, the
// error asks the person to choose. If none fits, s is returned unchanged, and its lookup is refused.
func (v *request) narrowToCredential(s subject) (subject, error) {
	fits := v.fittingGrants(s)

	// If the fitting grants differ in tenant or issuer, the person has to choose.
	var tenants, issuers []string
	for _, one := range fits {
		tenants = append(tenants, one.Tenant)
		issuers = append(issuers, *cmp.Or(one.Issuer, new(string)))
	}
	slices.Sort(tenants)
	slices.Sort(issuers)
	tenants = slices.Compact(tenants)
	issuers = slices.Compact(issuers)
	switch {
	case len(tenants) > 1 && tenants[0] != "":
		return s, fieldError{"tenant", "Name the tenant. Yours are " + joinWithAnd(tenants) + "."}
	case len(issuers) > 1 && issuers[0] != "":
		return s, fieldError{"issuer", "Name the issuer. Yours are " + joinWithAnd(issuers) + "."}
	case len(fits) == 1:
		return fits[0], nil
	}
	return s, nil
}
