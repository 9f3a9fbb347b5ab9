package console

import (
	"cmp"
	"html/template"
	"slices"

	"github.com/revokd/revokd/internal/admission"
	"github.com/revokd/revokd/internal/wire"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/revocation"
)

// claimOf returns the claim by which writes name a role for an issuer, which may be nil.
func (v *visit) claimOf(role string, issuer *string) string {
	s := v.cfg.Checker.Policy().Settings(*cmp.Or(issuer, new(string)))
	return map[string]string{
		aUser: cmp.Or(s.UserClaim, "sub"), aSession: cmp.Or(s.SessionClaim, "sid"), aKey: revocation.HeaderKID,
		aClient: cmp.Or(s.ClientClaim, "client_id"), aTenant: cmp.Or(s.TenantClaim, "tenant_id"),
	}[role]
}

// subjectOf returns the subject that a match stands for.
func (v *visit) subjectOf(m revocation.Match) subject {
	s, rest := subject{Kind: everybody}, valuesOf(m)
	if iss, ok := rest["iss"]; ok {
		s.Issuer = new(admission.Text(iss))
		delete(rest, "iss")
	}
	for _, role := range []string{aUser, aSession, aClient, aTenant, aKey} {
		claim := v.claimOf(role, s.Issuer)
		value, ok := rest[claim]
		switch {
		case !ok || value.Kind() == revocation.KindBool:
			continue
		case s.Kind == everybody:
			s.Kind, s.Text = role, admission.Text(value)
		case role == aTenant:
			s.Tenant = admission.Text(value)
		default:
			continue
		}
		delete(rest, claim)
	}
	s.More, _ = revocation.NewMatch(rest) // a part of a match is a match
	return s
}

func valuesOf(m revocation.Match) map[string]revocation.Value {
	values := map[string]revocation.Value{}
	for _, name := range m.Names() {
		values[name], _ = m.Get(name)
	}
	return values
}

// target returns a match as a request names it. It prefers ids, with which the node also writes the other claims that
// an issuer has for them.
func (v *visit) target(m revocation.Match) (*revokdv1.Match, *revokdv1.Who) {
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

// Whom names a subject that is no token: "user 42 of tenant acme from https://login.example.com".
func (s subject) Whom() template.HTML {
	return template.HTML(s.name(func(before, id string) string {
		return string(plain(before) + ` <b class="id">` + plain(id) + `</b>`)
	}))
}

// words is Whom as plain text.
func (s subject) words() string {
	return s.name(func(before, id string) string { return before + " " + id })
}

func (s subject) name(id func(before, id string) string) string {
	text := id(s.Kind, s.Text)
	if s.Kind == everybody {
		text = everybody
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

// grants returns what the person is limited to.
func (v *visit) grants() (all []subject) {
	if v.credential != nil {
		for _, g := range v.credential.Grants {
			all = append(all, v.subjectOf(g))
		}
	}
	return all
}

// within returns a subject with what a grant adds to it. ok is false if they contradict each other.
func (v *visit) within(s subject, grant revocation.Match) (_ subject, ok bool) {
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
	for claim, value := range rest {
		id := &s.Text
		if claim != v.claimOf(s.Kind, s.Issuer) {
			if id = &s.Tenant; claim != v.claimOf(aTenant, s.Issuer) || s.who() == nil {
				continue
			}
		}
		if *id = cmp.Or(*id, admission.Text(value)); !admission.Alike(claim, value, revocation.String(*id)) {
			return s, false
		}
		delete(rest, claim)
	}
	s.More, _ = revocation.NewMatch(rest) // a part of a match is a match
	return s, true
}

// narrow limits typed ids to the one grant of the person that fits them. All pages then name the tenant, so nobody
// takes an act on a user of one tenant for more. Ids that no grant fits can only be looked up.
func (v *visit) narrow(s subject) (subject, error) {
	if v.credential == nil || !v.caller.Writes {
		return s, nil
	}
	var fits []subject
	for _, grant := range v.credential.Grants {
		if one, ok := v.within(s, grant); ok && one.words() == s.words() {
			return one, nil
		} else if ok {
			fits = append(fits, one)
		}
	}
	var tenants, issuers []string
	for _, one := range fits {
		tenants, issuers = append(tenants, one.Tenant), append(issuers, *cmp.Or(one.Issuer, new(string)))
	}
	slices.Sort(tenants)
	slices.Sort(issuers)
	switch tenants, issuers = slices.Compact(tenants), slices.Compact(issuers); {
	case len(tenants) > 1 && tenants[0] != "":
		return s, wrong{"tenant", "Name the tenant. Yours are " + list(tenants) + "."}
	case len(issuers) > 1 && issuers[0] != "":
		return s, wrong{"issuer", "Name the issuer. Yours are " + list(issuers) + "."}
	case len(fits) == 1:
		return fits[0], nil
	}
	return s, nil
}
