package oracle

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"
)

// addUsers logs two users in, on several devices. Both frameworks of the story have users with these ids.
func (s *story) addUsers() {
	users := pick(s,
		[]string{strconv.Itoa(1000 + 2*s.number), strconv.Itoa(1001 + 2*s.number)},
		[]string{s.uniqueName("ann"), s.uniqueName("Ann")},
		[]string{s.uniqueName("ann") + "@shop.test", s.uniqueName("auth0|bob")},
		[]string{s.uuid(), s.uuid()},
	)

	for _, at := range [][2]int{{0, 0}, {0, 0}, {0, 0}, {0, 1}, {1, 0}, {1, 0}, {1, 1}} {
		d := s.newSession(s.frameworks[at[0]], users[at[1]])
		for range 1 + s.IntN(2) {
			t := s.newToken(d)
			d.issue(t, s.recentTime())
			d.tokens = append(d.tokens, t)
			s.Tokens = append(s.Tokens, t)
		}
		s.devices = append(s.devices, d)
	}
}

// newSession returns a new session of a user.
func (s *story) newSession(f framework, user string) device {
	c := Claims{
		f.user:    user,
		f.session: s.uuid(),
		f.client:  s.uniqueName(pick(s, "web", "app")),
		f.tenant:  s.uniqueName(pick(s, "acme", "acme", "acme", "zeta")),
	}
	delete(c, "")

	if n, err := strconv.ParseInt(user, 10, 64); err == nil && f.numbers {
		c[f.user] = n
	}
	if f.issuer != "" {
		c["iss"] = f.issuer
	}
	if f.issuer == entra {
		c["sub"] = "pairwise-" + user
	}
	if s.oneIn(8) {
		delete(c, pick(s, f.session, f.tenant))
	}

	if f.kid {
		c[KeyClaim] = s.uniqueName(pick(s, "key-a", "key-b"))
	}
	if f.groups {
		c["groups"] = s.listClaim("group", pick(s, 1, 2, 5, 16, 17, 40, 300))
		c["roles"] = s.listClaim("role", pick(s, 1, 3, 20))
	}
	return device{framework: f, claims: c}
}

// listClaim returns a list claim with n elements. Half of the lists include s.uniqueName(kind), the only element that
// requests name.
func (s *story) listClaim(kind string, n int) []string {
	list := make([]string, n)
	for i := range list {
		list[i] = fmt.Sprintf("%c%d", kind[0], i)
	}
	if s.oneIn(2) {
		list[pick(s, 0, n-1, s.IntN(n))] = s.uniqueName(kind)
	}
	return list
}

// newToken returns a new token of a device, without times or signature. [framework.issue] adds those.
func (s *story) newToken(d device) *Token {
	s.tokenCount++
	t := &Token{Name: fmt.Sprintf("T%d.%d", s.number, s.tokenCount), Claims: maps.Clone(d.claims)}
	if d.jti {
		t.Claims["jti"] = pick(s, s.uuid(), fmt.Sprintf("%016x%016x", s.Uint64(), s.Uint64()))
	}
	if d.version && !s.oneIn(8) {
		version := 1 + s.IntN(4)
		t.Claims["ver"] = pick[any](s, int64(version), int64(version), strconv.Itoa(version))
	}
	return t
}

// expiredToken returns a token that a device had an hour ago.
func (s *story) expiredToken(d device) *Token {
	t := s.newToken(d)
	t.Expired = true
	d.issue(t, s.recentTime().Add(-Lifetime-pick(s, 0, 20*time.Minute)))
	return t
}

// login renews the token of a device, or begins a new session.
func (s *story) login(d device, _ *Token, _ Writer) {
	if s.oneIn(2) {
		d = s.newSession(d.framework, fmt.Sprint(d.claims[d.user]))
	}

	t := s.newToken(d)
	way := s.IntN(3)
	s.Steps = append(s.Steps, &Step{Login: func(now time.Time) *Token {
		switch {
		case way == 0 || d.noIat:
			now = now.Truncate(time.Second)
		case way == 1: // the next whole second, as usable_after advises
			now = now.Truncate(time.Second).Add(time.Second)
		}
		d.issue(t, now)
		return t
	}})
}

// exemptions returns the exemptions for a "log out all other devices" by the user of a token.
func (s *story) exemptions(of *Token) (keeps []Keep) {
	mine := slices.DeleteFunc(slices.Clone(s.devices), func(d device) bool {
		t := d.tokens[0]
		return t.Issuer() != of.Issuer() || s.model.ID(t, User) != s.model.ID(of, User) ||
			s.model.ID(t, Tenant) != s.model.ID(of, Tenant)
	})

	for range pick(s, 1, 1, 2, 3) {
		d := pick(s, mine...)
		t := pick(s, d.tokens...)
		jti, _ := t.Claims["jti"].(string)
		session := s.model.ID(t, Session)
		switch way := s.IntN(6); {
		case way == 0 && session != "":
			keeps = append(keeps, Keep{Session: session})
		case way == 1 && jti != "":
			keeps = append(keeps, Keep{JTI: jti})
		case way == 2:
			keeps = append(keeps, Keep{Token: s.expiredToken(d)})
		default:
			keeps = append(keeps, Keep{Token: t})
		}
	}
	return keeps
}
