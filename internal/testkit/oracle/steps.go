package oracle

import (
	"slices"
	"strings"
	"time"
)

// stepKind adds a step about a token of a device, unless the token or the story lacks what the step needs.
type stepKind func(device, *Token, Writer)

// kinds returns the kinds of steps to draw from: all of them, with extra weight on one group of related kinds.
func (s *story) kinds() []stepKind {
	return append(slices.Repeat(pick(s,
		[]stepKind{s.otherDevices, s.otherDevices, s.user, s.event},
		[]stepKind{s.oneToken, s.session, s.otherDevices, s.login},
		[]stepKind{s.below, s.key, s.withdraw, s.withdraw},
		[]stepKind{s.block, s.unblock, s.unblock, s.many},
	), 4),
		s.oneToken, s.oneToken, s.session, s.user, s.otherDevices, s.many, s.below, s.key, s.withdraw, s.block, s.unblock,
		s.event, s.event, s.again, s.again, s.everybody, s.everybody, s.login, s.login,
	)
}

// step adds a step of one of the kinds. Occasionally a scoped writer attempts a write outside its grant.
func (s *story) step(kinds []stepKind) {
	for n := len(s.Steps); len(s.Steps) == n; {
		d := pick(s, s.devices...)
		t := pick(s, d.tokens...)
		w := pick(s, Admin, Application)
		if limited := pick(s, s.limited...); s.model.has(t, limited.Grant) && s.oneIn(2) || s.oneIn(30) {
			w = limited
		}
		pick(s, kinds...)(d, t, w)
	}
}

func (s *story) add(w Writer, r *Request) {
	r.Grant = w.Grant
	s.Steps = append(s.Steps, &Step{Request: r, Writer: w})
}

// about returns a revocation that names the given roles of a token, plus its issuer and tenant if the writer's grant
// requires them. It returns nil if the token lacks one of the roles.
func (s *story) about(t *Token, w Writer, roles ...Role) *Request {
	r := &Request{Action: Revoke, Who: map[Role]string{}, Match: Claims{}}
	if w.Grant["tenant_id"] != nil {
		roles = append(roles, Tenant)
	}
	for _, role := range roles {
		id := s.model.ID(t, role)
		if id == "" {
			return nil
		}
		if role == User && spelled(strings.ToUpper(id)) == id && s.oneIn(3) {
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

// shown returns a revocation that carries a token of a device. For a session or a user, the token is sometimes an
// expired one.
func (s *story) shown(d device, t *Token, scope Role) *Request {
	if scope != "" && s.oneIn(6) {
		t = s.expired(d)
	}
	return &Request{Action: Revoke, Token: t, Scope: scope}
}

func (s *story) oneToken(d device, t *Token, w Writer) {
	if r := s.about(t, w); r != nil && d.jti && s.oneIn(2) {
		r.Match["jti"] = t.Claims["jti"]
		s.add(w, r)
	} else {
		s.add(w, s.shown(d, t, ""))
	}
}

func (s *story) session(d device, t *Token, w Writer) {
	if r := s.about(t, w, Session); r != nil {
		s.add(w, pick(s, r, s.shown(d, t, Session)))
	}
}

// logout returns a cutoff for the user of a token, or nil.
func (s *story) logout(d device, t *Token, w Writer) *Request {
	r := s.about(t, w, User)
	switch way := s.IntN(5); {
	case r == nil:
		return nil
	case way < 2:
		r = s.shown(d, t, User)
	case way == 2:
		name := s.model.ClaimOf(t, User)
		r.Match[name] = t.Claims[name]
		delete(r.Who, User)
	}

	if !s.oneIn(3) {
		r.Before = At(s.date())
	}
	return r
}

func (s *story) user(d device, t *Token, w Writer) {
	if r := s.logout(d, t, w); r != nil {
		s.add(w, r)
	}
}

func (s *story) otherDevices(d device, t *Token, w Writer) {
	if r := s.logout(d, t, w); r != nil {
		r.Keeps = s.keeps(t)
		s.add(w, r)
		if s.oneIn(2) { // another logout of the user arrives afterwards, often with an earlier date
			pick[stepKind](s, s.event, s.user)(d, t, w)
		}
	}
}

// group returns a request for a client, a tenant or members of a group, or nil.
func (s *story) group(d device, t *Token, w Writer) *Request {
	if !d.groups || s.oneIn(3) {
		return s.about(t, w, pick(s, Client, Tenant))
	}
	r := s.about(t, w)
	if r != nil {
		r.Match["groups"] = s.own("group")
		if s.oneIn(3) {
			r.Match["roles"] = s.own("role")
		}
	}
	return r
}

func (s *story) many(d device, t *Token, w Writer) {
	if r := s.group(d, t, w); r != nil {
		r.Before = At(s.date())
		s.add(w, r)
	}
}

func (s *story) below(d device, t *Token, w Writer) {
	if r := s.about(t, w, User); r != nil && d.version {
		r.Below, r.Version = "ver", int64(2+s.IntN(3))
		s.add(w, r)
	}
}

// key revokes a signing key. That makes checks without a key id Unknown in later stories too, so only the last third of
// the stories do it.
func (s *story) key(d device, t *Token, w Writer) {
	if r := s.about(t, w); r != nil && d.kid && s.left < s.number/2 {
		r.Match[KeyClaim] = t.Claims[KeyClaim]
		s.add(w, r)
	}
}

// everybody revokes the tokens of an issuer, or all. Only the last story does that.
func (s *story) everybody(_ device, t *Token, _ Writer) {
	if s.left == 0 {
		s.add(Admin, &Request{Action: Revoke, Match: pick(s, Claims{}, Claims{"iss": t.Issuer()}), Before: At(s.date())})
	}
}

func (s *story) block(d device, t *Token, w Writer) {
	if r := pick(s, s.about(t, w, User), s.group(d, t, w)); r != nil {
		r.Action = Block
		s.add(w, r)
	}
}

// earlier returns a random earlier write of the story for which fits is true, or nil.
func (s *story) earlier(fits func(*Step) bool) *Step {
	steps := slices.DeleteFunc(slices.Clone(s.Steps), func(step *Step) bool { return step.Request == nil || !fits(step) })
	if len(steps) == 0 {
		return nil
	}
	return pick(s, steps...)
}

// unblock lifts a block, or blocks again.
func (s *story) unblock(device, *Token, Writer) {
	if step := s.earlier(func(step *Step) bool { return step.Request.Action == Block }); step != nil {
		r := &Request{Action: pick(s, Unblock, Unblock, Block), Who: step.Request.Who, Match: step.Request.Match}
		s.add(pick(s, step.Writer, Admin), r)
	}
}

// withdraw takes back a threshold or the revocation of a key, or makes it once more.
func (s *story) withdraw(device, *Token, Writer) {
	step := s.earlier(func(step *Step) bool {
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
	r.Action, r.Version = Withdraw, s.Int64N(max(r.Version, 1))
	s.add(Admin, &r)
}

// event adds a delayed event from the token's issuer. It revokes the token, or the tokens of its session or user up to
// the time of the event.
func (s *story) event(d device, t *Token, _ Writer) {
	r := &Request{Action: Revoke, Who: map[Role]string{}, Match: Claims{}}
	if s.model.Issuers != nil {
		r.Match["iss"] = t.Issuer()
	}

	switch way, session := s.IntN(5), s.model.ID(t, Session); {
	case d.issuer == "":
		return
	case way == 0 && d.jti:
		r.Match["jti"] = t.Claims["jti"]
	case way == 1 && session != "":
		r.Who[Session] = session
	default:
		r.Who[User] = s.model.ID(t, User)
	}

	if at := s.date(); len(r.Who) > 0 { // the cutoff includes tokens of the event's own second
		r.Before = Span{at.Add(time.Millisecond), at.Add(time.Second)}
	}
	s.Steps = append(s.Steps, &Step{Request: r, Provider: d.issuer})
}

// again repeats an event.
func (s *story) again(device, *Token, Writer) {
	if step := s.earlier(func(step *Step) bool { return step.Provider != "" && step.Repeats == nil }); step != nil {
		r := *step.Request
		s.Steps = append(s.Steps, &Step{Request: &r, Provider: step.Provider, Repeats: step})
	}
}
