package oracle

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"
)

// people logs two users in, on several devices. Both frameworks of the story have users with these ids.
func (s *story) people() {
	users := pick(s,
		[]string{strconv.Itoa(1000 + 2*s.number), strconv.Itoa(1001 + 2*s.number)},
		[]string{s.own("ann"), s.own("Ann")},
		[]string{s.own("ann") + "@shop.test", s.own("auth0|bob")},
		[]string{s.uuid(), s.uuid()},
	)

	for _, at := range [][2]int{{0, 0}, {0, 0}, {0, 0}, {0, 1}, {1, 0}, {1, 0}, {1, 1}} {
		d := s.device(s.frameworks[at[0]], users[at[1]])
		for range 1 + s.IntN(2) {
			t := s.token(d)
			d.issue(t, s.date())
			d.tokens, s.Tokens = append(d.tokens, t), append(s.Tokens, t)
		}
		s.devices = append(s.devices, d)
	}
}

// device returns a new session of a user.
func (s *story) device(f framework, user string) device {
	c := Claims{
		f.user:    user,
		f.session: s.uuid(),
		f.client:  s.own(pick(s, "web", "app")),
		f.tenant:  s.own(pick(s, "acme", "acme", "acme", "zeta")),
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
		c[KeyClaim] = s.own(pick(s, "key-a", "key-b"))
	}
	if f.groups {
		c["groups"] = s.list("group", pick(s, 1, 2, 5, 16, 17, 40, 300))
		c["roles"] = s.list("role", pick(s, 1, 3, 20))
	}
	return device{framework: f, claims: c}
}

// list returns a list claim with n elements. Half of the lists include s.own(kind), the only element that requests
// name.
func (s *story) list(kind string, n int) []string {
	list := make([]string, n)
	for i := range list {
		list[i] = fmt.Sprintf("%c%d", kind[0], i)
	}
	if s.oneIn(2) {
		list[pick(s, 0, n-1, s.IntN(n))] = s.own(kind)
	}
	return list
}

// token returns a new token of a device, without times or signature. [framework.issue] adds those.
func (s *story) token(d device) *Token {
	s.made++
	t := &Token{Name: fmt.Sprintf("T%d.%d", s.number, s.made), Claims: maps.Clone(d.claims)}
	if d.jti {
		t.Claims["jti"] = pick(s, s.uuid(), fmt.Sprintf("%016x%016x", s.Uint64(), s.Uint64()))
	}
	if d.version && !s.oneIn(8) {
		version := 1 + s.IntN(4)
		t.Claims["ver"] = pick[any](s, int64(version), int64(version), strconv.Itoa(version))
	}
	return t
}

// expired returns a token that a device had an hour ago.
func (s *story) expired(d device) *Token {
	t := s.token(d)
	t.Expired = true
	d.issue(t, s.date().Add(-Lifetime-pick(s, 0, 20*time.Minute)))
	return t
}

// login renews the token of a device, or begins a new session.
func (s *story) login(d device, _ *Token, _ Writer) {
	if s.oneIn(2) {
		d = s.device(d.framework, fmt.Sprint(d.claims[d.user]))
	}

	t, way := s.token(d), s.IntN(3)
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

// keeps returns the exemptions for a "log out all other devices" by the user of a token.
func (s *story) keeps(of *Token) (keeps []Keep) {
	mine := slices.DeleteFunc(slices.Clone(s.devices), func(d device) bool {
		t := d.tokens[0]
		return t.Issuer() != of.Issuer() || s.model.ID(t, User) != s.model.ID(of, User) ||
			s.model.ID(t, Tenant) != s.model.ID(of, Tenant)
	})

	for range pick(s, 1, 1, 2, 3) {
		d := pick(s, mine...)
		t := pick(s, d.tokens...)
		jti, _ := t.Claims["jti"].(string)
		switch way, session := s.IntN(6), s.model.ID(t, Session); {
		case way == 0 && session != "":
			keeps = append(keeps, Keep{Session: session})
		case way == 1 && jti != "":
			keeps = append(keeps, Keep{JTI: jti})
		case way == 2:
			keeps = append(keeps, Keep{Token: s.expired(d)})
		default:
			keeps = append(keeps, Keep{Token: t})
		}
	}
	return keeps
}
