package revocation

import (
	"slices"
	"time"
)

// This file has the state of refresh token rotation. The refresh tokens that descend from one login are a family,
// identified by the session claim. A family has one record, its [Mark], which holds the newest generation. The mark is
// a below rule on a reserved claim, so every release stores and merges it, and no check finds it.

// markShape is the shape of all records that store a [Mark], the rotation state of a family of refresh tokens.
var (
	markShape   = Shape{Names: []string{"iss", tokenFamily}, Compared: "gen"}
	markShapeID = markShape.ID()
)

// IsMark reports whether the record stores a [Mark], the rotation state of a session.
func (r Record) IsMark() bool { return r.Shape == markShapeID }

// HasMarks reports whether the table may hold the live rotation state ([Mark]) of any refresh token. now is the
// jump-filtered time in Unix milliseconds.
func (t *Table) HasMarks(now int64) bool {
	s := t.snapshot.Load().byID[markShapeID]
	return s != nil && s.horizon.Load() >= unixSeconds(now)
}

// Mark is the rotation state of a family of refresh tokens: the newest generation, and the Unix second in which that
// was first issued.
type Mark struct {
	Generation int32  // of the newest refresh token; each rotation raises it
	Second     uint32 // when that generation was first issued, in Unix seconds
}

// Value encodes m as a [Record] value. A join keeps the larger one: the later generation, and then the earlier time.
func (m Mark) Value() int64 { return int64(m.Generation)<<32 | int64(^m.Second) }

// MarkOf decodes the Value of a record that stores a [Mark]. It is the reverse of [Mark.Value].
func MarkOf(value int64) Mark { return Mark{int32(value >> 32), ^uint32(value)} }

// EndSession returns the request that revokes the session of a reused refresh token. It names the session by sid, which
// the successor token has, and also by the issuer's configured session claim.
func (p *Policy) EndSession(r *Refresh) Request {
	sessionMatch := func(name string) Match {
		m := Match{claims: []claim{{name, String(r.Session)}}}
		if p.Together {
			return m
		}
		return m.merged(Match{claims: r.markMatch.claims[:1]}) // adds iss, the first claim of markMatch
	}

	end := Request{Match: sessionMatch(DefaultSessionClaim), Reason: ReasonTokenReused}
	if name := p.settings(r.Claims.Issuer()).roleClaims()[1]; name != DefaultSessionClaim { // [1] is the session claim
		end.Also = []Match{sessionMatch(name)}
	}
	return end
}

// EndSuccessors returns the request that revokes the tokens that refresh token rotation has issued in exchange for c, a
// token without a session. ok is false if there can be none.
//
// Normally a stored [Mark], the rotation state, shows that c was exchanged. If refresh is set, c is known to be a
// refresh token, and counts as exchanged even without one: that record may not have been replicated yet, or may have
// been evicted.
func (t *Table) EndSuccessors(c *Claims, payload func() []byte, refresh bool, now int64) (end Request, ok bool) {
	p := t.Policy()
	r, err := p.Refresh(c, payload)
	if err != nil || !r.sessionDerived {
		return end, false
	}

	mark, _ := t.HeldMark(&r, now)
	end = p.EndSession(&r)
	user, userErr := p.User(c)
	if id := c.known[placeJTI]; id.isID() && p.uniqueness(c, id).repeats() && userErr == nil {
		// The session id of the successors is derived from the jti, and this issuer reuses jtis. A deny would hit other
		// users and later logins, so use a cutoff for this user alone.
		return Request{Match: end.Match.merged(user), Cutoff: true}, mark.Class != 0
	}
	return end, refresh || mark.Class != 0
}

// claimsWithSession returns a copy of the token's claims with r.Session in sid and in the issuer's configured session
// claim, so that a revocation by either matches.
func (r *Refresh) claimsWithSession(s *Settings) *Claims {
	c := *r.Claims
	name := s.roleClaims()[1] // the session claim
	c.setKnown(placeSession, String(r.Session))
	if name != DefaultSessionClaim && !c.value(new(newClaimName(name))).isID() {
		c.others = append([]claim(nil), c.others...)
		c.set(name, String(r.Session))
	}
	return &c
}

// checkWithLoginTime is like [Table.Check], but a cutoff also revokes the token if its login was before the cutoff.
// login is in Unix seconds, or -1 if it is unknown.
func (t *Table) checkWithLoginTime(c *Claims, login, now int64) (v Verdict) {
	var p Pending
	t.Begin(c, now, &p)
	if login >= 0 {
		p.issuedAt = min(p.issuedAt, login*1000+p.snapshot.policy.settings(c.Issuer()).Backdated.Milliseconds())
	}
	p.finish(&v)
	return v
}

// CheckRefresh is [Table.Check] for a refresh token. Cutoffs are compared with auth_time too, so a refresh that races
// with a logout does not save its session. A token without a session claim is revoked with the family that it started.
func (t *Table) CheckRefresh(r *Refresh, now int64) Verdict {
	// Without auth_time, leave the login time unknown. The check then compares iat, which is more precise than the
	// whole seconds of r.loginTime.
	login := int64(-1)
	if r.Claims.Lookup(authTime).kind != KindMissing {
		login = r.loginTime
	}
	v := t.checkWithLoginTime(r.Claims, login, now)

	// Check again with the id of the family as the session, in case the token does not have it in sid.
	s := t.Policy().settings(r.Claims.Issuer())
	if v.Status != Revoked && (r.sessionDerived || s.roleClaims()[1] != DefaultSessionClaim) {
		if family := t.checkWithLoginTime(r.claimsWithSession(s), login, now); family.Status == Revoked {
			return family
		}
	}
	return v
}

// AuthTime chooses the auth_time claim, in Unix seconds, for the refresh token that replaces r. m is the rotation state
// of r's family, whose time is used if r does not tell when the login was.
//
// The result is normally the login time of r. It is raised past any cutoff that accepts r but would revoke the
// successor: one that has exempted r by its jti or its times, or that lies in the second of the login. The result is
// valid only if [Table.CheckRefresh] finds r active afterwards.
func (t *Table) AuthTime(r *Refresh, m Mark, now int64) uint32 {
	s := t.Policy().settings(r.Claims.Issuer())
	login := r.loginTime
	if login < 0 {
		login = int64(m.Second)
	}

	// Each round moves the login past one cutoff.
	for range MaxLiveShapes {
		v := t.Check(t.Policy().Successor(r, uint32(login)), now)
		if v.Status != Revoked || v.Rule.Class != ClassIssuedBefore {
			break
		}
		login = max(login+1, UsableAfter(v.Rule.Value-s.Backdated.Milliseconds())/1000)
	}
	return uint32(login)
}

// Successor returns the claims that decide whether the refresh token which replaces r is revoked. login is its
// auth_time, and stands in for iat.
func (p *Policy) Successor(r *Refresh, login uint32) *Claims {
	// The successor will have its own id and times, so remove those of r, which an exemption may name.
	next := r.claimsWithSession(p.settings(r.Claims.Issuer()))
	next.known[placeJTI], next.known[placeSHA256], next.packedTimes = Value{}, Value{}, Value{}
	next.iat, next.hasIAT, next.usesOrigIAT = int64(login)*1000, true, false
	next.others = slices.DeleteFunc(slices.Clone(next.others), func(c claim) bool {
		return c.name == IAT || c.name == origIAT || c.name == "exp"
	})
	next.setOther(authTime, Int(int64(login)))
	return next
}

// Spent reports whether c is a refresh token of a family with a [Mark], and can no longer be exchanged: its grace
// period is over, its successor is spent, or its login is revoked. payload is its exact JSON.
func (t *Table) Spent(c *Claims, payload []byte, now int64) bool {
	p := t.Policy()
	r, err := p.Refresh(c, func() []byte { return payload })
	// An access token has the session of its refresh token, and looks like generation 0. A derived session belongs to
	// one token.
	id := c.known[placeJTI]
	if err != nil || !IsRefresh(c) && (!r.sessionDerived || id.isID() && p.uniqueness(c, id).repeats()) {
		return false
	}
	stored, _ := t.HeldMark(&r, now)
	if stored.Class == 0 {
		return false
	}

	// The mark outlasts the token that it has spent by the grace period.
	mark := MarkOf(stored.Value)
	spentAt := int64(mark.Second) * 1000
	grace := int64(stored.ExpiresAt)*1000 - t.refreshEnd(c, spentAt)
	return r.Generation < mark.Generation-1 || r.Generation < mark.Generation && now/1000*1000 > spentAt+grace ||
		t.CheckRefresh(&r, now).Status == Revoked
}

// refreshEnd returns when the refresh token c, which is valid at now, ends at the latest.
func (t *Table) refreshEnd(c *Claims, now int64) int64 {
	if c.hasExp && c.exp <= now+ceilingForFlags(t.newRecordFlags()).Milliseconds() {
		return c.exp
	}
	return now + t.Policy().settings(c.Issuer()).Retained().MaxTokenLifetime.Milliseconds()
}

// HeldMark returns the record with the rotation state ([Mark]) of r's family, under either fingerprint key, and the dot
// by which replication identifies it. The record is zero if there is none.
func (t *Table) HeldMark(r *Refresh, now int64) (mark Record, dot uint64) {
	rev := Revocation{Match: r.markMatch, Shape: markShape, Class: ClassBelow}
	mark, dot, _ = t.Held(t.Record(rev), now)
	if twin, ok := t.twin(rev, now); ok {
		if other, otherDot, ok := t.Held(twin, now); ok && other.Value > mark.Value {
			return other, otherDot
		}
	}
	return mark, dot
}

// PlanMark returns the plan that stores m as the rotation state of r's family, in place of the stored record current.
// The new record lasts until the token expires, plus grace.
func (t *Table) PlanMark(r *Refresh, m Mark, current Record, grace time.Duration, now int64) Plan {
	latest := now + ceilingForFlags(t.newRecordFlags()).Milliseconds()
	end := t.refreshEnd(r.Claims, now)

	// Expire no earlier than current. Otherwise merging the two would yield a third record that must be written too.
	expires := max(ceilSeconds(min(end+grace.Milliseconds(), latest)), current.ExpiresAt)
	return Plan{Revocations: []Revocation{{
		Match: r.markMatch, Shape: markShape, Class: ClassBelow, Value: m.Value(), ExpiresAt: expires,
	}}}
}
