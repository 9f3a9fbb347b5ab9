package console

import (
	"cmp"
	"html/template"
	"slices"

	"github.com/revokd/revokd/internal/shared/admission"
	"github.com/revokd/revokd/internal/shared/wire"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/revocation"
)

// claimOf returns the name of the claim that holds an issuer's user, session or other id. issuer may be nil.
func (v *request) claimOf(role string, issuer *string) string {
	s := v.cfg.Checker.Policy().Settings(*cmp.Or(issuer, new(string)))
	return map[string]string{
		kindUser: cmp.Or(s.UserClaim, "sub"), kindSession: cmp.Or(s.SessionClaim, "sid"), kindKey: revocation.HeaderKID,
		kindClient: cmp.Or(s.ClientClaim, "client_id"), kindTenant: cmp.Or(s.TenantClaim, "tenant_id"),
	}[role]
}

// subjectOf returns the subject that a match stands for.
func (v *request) subjectOf(m revocation.Match) subject {
	s := subject{Kind: kindEverybody}
	rest := valuesOf(m)
	if iss, ok := rest["iss"]; ok {
		s.Issuer = new(admission.Text(iss))
		delete(rest, "iss")
	}

	// The first id found, in this order, becomes the subject. A tenant narrows it, and all other claims go to s.More.
	for _, role := range []string{kindUser, kindSession, kindClient, kindTenant, kindKey} {
		claim := v.claimOf(role, s.Issuer)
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

func valuesOf(m revocation.Match) map[string]revocation.Value {
	values := map[string]revocation.Value{}
	for _, name := range m.Names() {
		values[name], _ = m.Get(name)
	}
	return values
}

// target converts a match into the target of a request; one result is nil. It prefers a Who (ids by role, not by claim
// name), because the node then also covers the other claims in which the issuer puts the same id.
func (v *request) target(m revocation.Match) (*revokdv1.Match, *revokdv1.Who) {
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

// describe describes the subject. It calls id to format each value together with the words before it.
func (s subject) describe(id func(before, id string) string) string {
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

// grants returns the scopes that the person's credential is limited to.
func (v *request) grants() (all []subject) {
	if v.credential != nil {
		for _, g := range v.credential.Grants {
			all = append(all, v.subjectOf(g))
		}
	}
	return all
}

// narrowToGrant narrows a subject to one scope of the credential. ok is false if the two contradict each other.
func (v *request) narrowToGrant(s subject, grant revocation.Match) (_ subject, ok bool) {
	rest := valuesOf(grant)
	if iss, named := rest["iss"]; named {
		if s.Issuer != nil {
			if known, _ := v.cfg.Checker.Policy().KnownIssuer(*s.Issuer); known != admission.Text(iss) {
				return s, false
			}
		}
		s.Issuer = new(admission.Text(iss))
		delete(rest, "iss")
	}

	// If the grant names the subject's own id or its tenant, that value fills an empty field and must equal a set one.
	for claim, value := range rest {
		id := &s.Text
		if claim != v.claimOf(s.Kind, s.Issuer) {
			id = &s.Tenant
			if claim != v.claimOf(kindTenant, s.Issuer) || s.who() == nil {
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

// narrowToCredential restricts a typed id to the one scope of the person's credential that fits it. All pages then name
// the tenant, so nobody assumes that an action reaches the user in other tenants. An id that no scope fits can only be
// looked up.
func (v *request) narrowToCredential(s subject) (subject, error) {
	if v.credential == nil || !v.caller.Writes {
		return s, nil
	}

	var fits []subject
	for _, grant := range v.credential.Grants {
		if one, ok := v.narrowToGrant(s, grant); ok && one.plainText() == s.plainText() {
			return one, nil
		} else if ok {
			fits = append(fits, one)
		}
	}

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
