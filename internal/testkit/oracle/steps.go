package oracle

import (
	"slices"
	"strings"
	"time"
)

// stepKind adds a step about a token of a device, unless the token or the story lacks what the step needs.
type stepKind func(device, *Token, Writer)

// stepKinds returns the kinds of steps to draw from: all of them, with extra weight on one group of related kinds.
func (s *story) stepKinds() []stepKind {
	return append(slices.Repeat(pick(s,
		[]stepKind{s.revokeOtherDevices, s.revokeOtherDevices, s.revokeUser, s.providerEvent},
		[]stepKind{s.revokeToken, s.revokeSession, s.revokeOtherDevices, s.login},
		[]stepKind{s.revokeBelowVersion, s.revokeKey, s.withdraw, s.withdraw},
		[]stepKind{s.block, s.unblock, s.unblock, s.revokeGroup},
	), 4),
		s.revokeToken, s.revokeToken, s.revokeSession, s.revokeUser, s.revokeOtherDevices, s.revokeGroup,
		s.revokeBelowVersion, s.revokeKey, s.withdraw, s.block, s.unblock,
		s.providerEvent, s.providerEvent, s.repeatEvent, s.repeatEvent, s.revokeEverybody, s.revokeEverybody,
		s.login, s.login,
	)
}

// addStep adds a step of one of the kinds. Occasionally a scoped writer attempts a write outside its grant.
func (s *story) addStep(kinds []stepKind) {
	for n := len(s.Steps); len(s.Steps) == n; {
		d := pick(s, s.devices...)
		t := pick(s, d.tokens...)
		w := pick(s, Admin, Application)
		if limited := pick(s, s.scopedWriters...); s.model.hasClaims(t, limited.Grant) && s.oneIn(2) || s.oneIn(30) {
			w = limited
		}
		pick(s, kinds...)(d, t, w)
	}
}

func (s *story) add(w Writer, r *Request) {
	r.Grant = w.Grant
	s.Steps = append(s.Steps, &Step{Request: r, Writer: w})
}

// requestByRoles returns a revocation that names the given roles of a token, plus its issuer and tenant if the writer's
// grant requires them. It returns nil if the token lacks one of the roles.
func (s *story) requestByRoles(t *Token, w Writer, roles ...Role) *Request {
	r := &Request{Action: Revoke, Who: map[Role]string{}, Match: Claims{}}
	if w.Grant["tenant_id"] != nil {
		roles = append(roles, Tenant)
	}
	for _, role := range roles {
		id := s.model.ID(t, role)
		if id == "" {
			return nil
		}
		if role == User && canonical(strings.ToUpper(id)) == id && s.oneIn(3) {
			id = strings.ToUpper(id)
		}
		r.Who[role] = id
	}

	switch {
	case w.Grant != nil, s.model.Issuers != nil && (w.Name != Admin.Name || !s.oneIn(3)), s.oneIn(10):
		r.Match["iss"] = t.Issuer()
	}
	return r
}

// requestByToken returns a revocation that carries a token of a device. For a session or a user, the token is sometimes
// an expired one.
func (s *story) requestByToken(d device, t *Token, scope Role) *Request {
	if scope != "" && s.oneIn(6) {
		t = s.expiredToken(d)
	}
	return &Request{Action: Revoke, Token: t, Scope: scope}
}

func (s *story) revokeToken(d device, t *Token, w Writer) {
	if r := s.requestByRoles(t, w); r != nil && d.jti && s.oneIn(2) {
		r.Match["jti"] = t.Claims["jti"]
		s.add(w, r)
	} else {
		s.add(w, s.requestByToken(d, t, ""))
	}
}

func (s *story) revokeSession(d device, t *Token, w Writer) {
	if r := s.requestByRoles(t, w, Session); r != nil {
		s.add(w, pick(s, r, s.requestByToken(d, t, Session)))
	}
}

// userCutoff returns a cutoff for the user of a token, or nil.
func (s *story) userCutoff(d device, t *Token, w Writer) *Request {
	r := s.requestByRoles(t, w, User)
	switch way := s.IntN(5); {
	case r == nil:
		return nil
	case way < 2:
		r = s.requestByToken(d, t, User)
	case way == 2:
		name := s.model.ClaimOf(t, User)
		r.Match[name] = t.Claims[name]
		delete(r.Who, User)
	}

	if !s.oneIn(3) {
		r.Before = At(s.recentTime())
	}
	return r
}

func (s *story) revokeUser(d device, t *Token, w Writer) {
	if r := s.userCutoff(d, t, w); r != nil {
		s.add(w, r)
	}
}

func (s *story) revokeOtherDevices(d device, t *Token, w Writer) {
	if r := s.userCutoff(d, t, w); r != nil {
		r.Keeps = s.exemptions(t)
		s.add(w, r)
		if s.oneIn(2) { // another logout of the user arrives afterwards, often with an earlier date
			pick[stepKind](s, s.providerEvent, s.revokeUser)(d, t, w)
		}
	}
}

// groupRequest returns a request for a client, a tenant or members of a group, or nil.
func (s *story) groupRequest(d device, t *Token, w Writer) *Request {
	if !d.groups || s.oneIn(3) {
		return s.requestByRoles(t, w, pick(s, Client, Tenant))
	}
	r := s.requestByRoles(t, w)
	if r != nil {
		r.Match["groups"] = s.uniqueName("group")
		if s.oneIn(3) {
			r.Match["roles"] = s.uniqueName("role")
		}
	}
	return r
}

func (s *story) revokeGroup(d device, t *Token, w Writer) {
	if r := s.groupRequest(d, t, w); r != nil {
		r.Before = At(s.recentTime())
		s.add(w, r)
	}
}

func (s *story) revokeBelowVersion(d device, t *Token, w Writer) {
	if r := s.requestByRoles(t, w, User); r != nil && d.version {
		r.Below, r.Version = "ver", int64(2+s.IntN(3))
		s.add(w, r)
	}
}

// revokeKey revokes a signing key. That makes checks without a key id Unknown in later stories too, so only the last
// third of the stories do it.
func (s *story) revokeKey(d device, t *Token, w Writer) {
	if r := s.requestByRoles(t, w); r != nil && d.kid && s.remaining < s.number/2 {
		r.Match[KeyClaim] = t.Claims[KeyClaim]
		s.add(w, r)
	}
}

// revokeEverybody revokes the tokens of an issuer, or all. Only the last story does that.
func (s *story) revokeEverybody(_ device, t *Token, _ Writer) {
	if s.remaining == 0 {
		s.add(Admin, &Request{
			Action: Revoke, Match: pick(s, Claims{}, Claims{"iss": t.Issuer()}), Before: At(s.recentTime()),
		})
	}
}

func (s *story) block(d device, t *Token, w Writer) {
	if r := pick(s, s.requestByRoles(t, w, User), s.groupRequest(d, t, w)); r != nil {
		r.Action = Block
		s.add(w, r)
	}
}

// earlierStep returns a random earlier write of the story for which fits is true, or nil.
func (s *story) earlierStep(fits func(*Step) bool) *Step {
	steps := slices.DeleteFunc(slices.Clone(s.Steps), func(step *Step) bool { return step.Request == nil || !fits(step) })
	if len(steps) == 0 {
		return nil
	}
	return pick(s, steps...)
}

// unblock lifts a block, or blocks again.
func (s *story) unblock(device, *Token, Writer) {
	if step := s.earlierStep(func(step *Step) bool { return step.Request.Action == Block }); step != nil {
		r := &Request{Action: pick(s, Unblock, Unblock, Block), Who: step.Request.Who, Match: step.Request.Match}
		s.add(pick(s, step.Writer, Admin), r)
	}
}

// withdraw takes back a threshold or the revocation of a key, or makes it once more.
func (s *story) withdraw(device, *Token, Writer) {
	step := s.earlierStep(func(step *Step) bool {
		return step.revokes() && (step.Request.Below != "" || step.Request.Match[KeyClaim] != nil)
	})
	if step == nil {
		return
	}

	r := *step.Request
	if s.oneIn(3) {
		s.add(step.Writer, &r)
		return
	}
	r.Action = Withdraw
	r.Version = s.Int64N(max(r.Version, 1))
	s.add(Admin, &r)
}

// providerEvent adds a delayed event from the token's issuer. It revokes the token, or the tokens of its session or
// user up to the time of the event.
func (s *story) providerEvent(d device, t *Token, _ Writer) {
	r := &Request{Action: Revoke, Who: map[Role]string{}, Match: Claims{}}
	if s.model.Issuers != nil {
		r.Match["iss"] = t.Issuer()
	}

	session := s.model.ID(t, Session)
	switch way := s.IntN(5); {
	case d.issuer == "":
		return
	case way == 0 && d.jti:
		r.Match["jti"] = t.Claims["jti"]
	case way == 1 && session != "":
		r.Who[Session] = session
	default:
		r.Who[User] = s.model.ID(t, User)
	}

	if at := s.recentTime(); len(r.Who) > 0 { // the cutoff includes tokens of the event's own second
		r.Before = Span{at.Add(time.Millisecond), at.Add(time.Second)}
	}
	s.Steps = append(s.Steps, &Step{Request: r, Provider: d.issuer})
}

// repeatEvent repeats an event.
func (s *story) repeatEvent(device, *Token, Writer) {
	if step := s.earlierStep(func(step *Step) bool { return step.Provider != "" && step.Repeats == nil }); step != nil {
		r := *step.Request
		s.Steps = append(s.Steps, &Step{Request: &r, Provider: step.Provider, Repeats: step})
	}
}
