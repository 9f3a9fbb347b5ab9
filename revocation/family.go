package revocation

import (
	"crypto/sha256"
	"encoding/base64"
	"math"
	"strconv"
	"time"

	"github.com/revokd/revokd/internal/faults"
)

// The refresh tokens that come from one login are a family, and the session claim names it. A family has one record,
// its mark. The mark is a threshold for a reserved claim, so every release stores and joins it, and no check finds it.

// tokenFamily is the reserved claim of marks.
const tokenFamily = "token.family"

var (
	markShape   = Shape{Names: []string{"iss", tokenFamily}, Compared: "gen"}
	markShapeID = markShape.ID()
)

// IsMark reports whether the record is the mark of a family of refresh tokens.
func (r Record) IsMark() bool { return r.Shape == markShapeID }

// HasMarks reports whether the table may hold live marks. now is guarded time in milliseconds.
func (t *Table) HasMarks(now int64) bool {
	s := t.view.Load().byID[markShapeID]
	return s != nil && s.horizon.Load() >= unixSeconds(now)
}

// MaxGeneration is the largest gen of a token that can be rotated.
const MaxGeneration = math.MaxInt32 - 1

// Mark has the newest generation of a family, and the Unix second in which that was first handed out.
type Mark struct {
	Generation int32
	Second     uint32
}

// Value returns the value of the record. A join keeps the larger one: the later generation, and then the earlier time.
func (m Mark) Value() int64 { return int64(m.Generation)<<32 | int64(^m.Second) }

// MarkOf is the reverse of [Mark.Value].
func MarkOf(value int64) Mark { return Mark{int32(value >> 32), ^uint32(value)} }

// Refresh is a refresh token that is to be exchanged. [Policy.Refresh] makes it.
type Refresh struct {
	Claims     *Claims
	Session    string // the name of its family
	Generation int32

	mark     Match
	login    int64 // auth_time, or else iat, in Unix seconds; -1: the token tells neither
	nameless bool  // the token has no session claim
}

// Refresh reads the claims of a refresh token. payload returns its exact JSON, or nil if that is not known. It is
// called only for a token without session and jti. Errors are *FieldError.
func (p *Policy) Refresh(c *Claims, payload func() []byte) (r Refresh, err error) {
	r = Refresh{Claims: c, login: -1}
	if v := c.Lookup("gen"); v.kind != KindMissing {
		if v.kind != KindInt || v.n < 0 || v.n > MaxGeneration {
			return r, badInteger("gen", v, "an integer from 0 to 2147483646")
		}
		r.Generation = int32(v.n)
	}
	s := p.settings(c.Issuer())
	if v := c.Lookup("auth_time"); v.kind != KindMissing {
		if r.login = v.n; v.kind != KindInt || v.n < 0 || v.n > math.MaxUint32 {
			return r, badInteger("auth_time", v, "whole seconds since 1970")
		}
	} else if issued := s.issued(c); issued != unknownTime {
		r.login = min(max(issued-s.Backdated.Milliseconds(), 0)/1000, math.MaxUint32)
	}
	name := s.roles()[1]
	session := c.Find(name)
	if !session.names() { // as in Policy.Session
		name, session = DefaultSessionClaim, c.known[placeSession]
	}
	switch {
	case session.names():
		r.Session = textOf(session)
	case session.kind != KindMissing && !session.empty():
		return r, &FieldError{Field: name, Kind: "malformed", ValueKind: session.kind.String(), Limit: "a text or an integer"}
	default:
		if r.Session, err = newFamily(c, payload); err != nil {
			return r, err
		}
		r.nameless = true
	}
	iss := c.at(placeIssuer)
	if iss.kind != KindString {
		return r, &FieldError{Field: "iss", Kind: "malformed", ValueKind: iss.kind.String(), Limit: "a text"}
	}
	r.mark = Match{claims: []claim{{"iss", *iss}, {tokenFamily, String(r.Session)}}}
	return r, nil
}

func badInteger(field string, v Value, limit string) error {
	if v.kind == KindInt {
		return &FieldError{Field: field, Kind: "out_of_range", ValueKind: v.kind.String(), Limit: limit}
	}
	return &FieldError{Field: field, Kind: "malformed", ValueKind: v.kind.String(), Limit: limit}
}

func textOf(v Value) string {
	if v.kind == KindInt {
		return strconv.FormatInt(v.n, 10)
	}
	return v.s
}

// newFamily returns the session of a token that has none. The result must never change: a token that is shown again
// must find its mark, on every node and in every release.
func newFamily(c *Claims, payload func() []byte) (string, error) {
	by, text := "jti", ""
	if id := c.known[placeID]; id.names() {
		text = textOf(id)
	} else if by, text = "payload", string(payload()); text == "" {
		const limit = "a session claim or a jti: without them, send the token or its payload"
		return "", &FieldError{Field: "claims", Kind: "missing", Limit: limit}
	}
	iss := c.Issuer()
	sum := sha256.Sum256([]byte("revokd family\x00" + strconv.Itoa(len(iss)) + ":" + iss + by + ":" + text))
	return base64.RawURLEncoding.EncodeToString(sum[:16]), nil
}

// EndSession returns the request that denies the session of a token that was used again. It names the session by sid,
// which the next token has, and also by the claim that the issuer's settings name.
func (p *Policy) EndSession(r *Refresh) Request {
	by := func(name string) Match {
		m := Match{claims: []claim{{name, String(r.Session)}}}
		if p.Together {
			return m
		}
		return m.with(Match{claims: r.mark.claims[:1]})
	}
	end := Request{Match: by(DefaultSessionClaim), Reason: ReasonTokenReused}
	if name := p.settings(r.Claims.Issuer()).roles()[1]; name != DefaultSessionClaim {
		end.Also = []Match{by(name)}
	}
	return end
}

// inSession returns the claims of the token with the name of its family in each claim that a revocation may name.
func (r *Refresh) inSession(s *Settings) *Claims {
	c, name := *r.Claims, s.roles()[1]
	c.place(placeSession, String(r.Session))
	if name != DefaultSessionClaim && !c.value(new(newClaimName(name))).names() {
		c.others = append([]claim(nil), c.others...)
		c.set(name, String(r.Session))
	}
	return &c
}

// checkSince is [Table.Check] in which cutoffs also end a token whose login, in Unix seconds, was before them.
func (t *Table) checkSince(c *Claims, login, now int64) (v Verdict) {
	var p Pending
	t.Begin(c, now, &p)
	if login >= 0 && !faults.Mutant("rotate-no-auth-time") {
		p.issued = min(p.issued, login*1000+p.view.policy.settings(c.Issuer()).Backdated.Milliseconds())
	}
	p.end(&v)
	return v
}

// CheckRefresh is [Table.Check] for a refresh token. Cutoffs are compared with auth_time too, so a renewal that has
// overtaken a logout does not save its session. A token that begins a family ends with that family.
func (t *Table) CheckRefresh(r *Refresh, now int64) Verdict {
	login := int64(-1) // iat is compared anyway, with its fraction
	if r.Claims.Lookup("auth_time").kind != KindMissing {
		login = r.login
	}
	v := t.checkSince(r.Claims, login, now)
	s := t.Policy().settings(r.Claims.Issuer())
	if v.Status != Revoked && (r.nameless || s.roles()[1] != DefaultSessionClaim) {
		if family := t.checkSince(r.inSession(s), login, now); family.Status == Revoked {
			return family
		}
	}
	return v
}

// AuthTime returns the auth_time for the successor of a token, whose mark is m. It is that of the token, unless a
// cutoff would then end the successor. That happens if the cutoff has kept the token by its jti, or lies in the second
// of its login. The result counts only if [Table.CheckRefresh] finds the token active afterwards.
func (t *Table) AuthTime(r *Refresh, m Mark, now int64) uint32 {
	s, login := t.Policy().settings(r.Claims.Issuer()), r.login
	if login < 0 {
		login = int64(m.Second)
	}
	next := r.inSession(s)
	next.known[placeID], next.known[placeText], next.times = Value{}, Value{}, Value{}
	next.iat, next.hasIAT = math.MaxInt64/2, true
	for range MaxLiveShapes {
		v := t.checkSince(next, login, now)
		if v.Status != Revoked || v.Rule.Class != ClassIssuedBefore {
			break
		}
		login = max(login+1, UsableAfter(v.Rule.Value-s.Backdated.Milliseconds())/1000)
	}
	return uint32(login)
}

// HeldMark returns the mark of a family, under any key, and its dot. The record is zero if there is none.
func (t *Table) HeldMark(r *Refresh, now int64) (held Record, dot uint64) {
	rev := Revocation{Match: r.mark, Shape: markShape, Class: ClassBelow}
	held, dot, _ = t.Held(t.Record(rev), now)
	if twin, ok := t.Twin(rev, now); ok {
		if other, otherDot, ok := t.Held(twin, now); ok && other.Value > held.Value {
			return other, otherDot
		}
	}
	return held, dot
}

// PlanMark returns the plan for a mark that replaces held. It lasts as long as the token can be shown, and grace.
func (t *Table) PlanMark(r *Refresh, m Mark, held Record, grace time.Duration, now int64) Plan {
	c, latest := r.Claims, now+MaxCeiling.Milliseconds()
	end := c.exp
	if !c.hasExp || end > latest { // the token ends by its age
		end = now + t.Policy().settings(c.Issuer()).MaxTokenLifetime.Milliseconds()
	}
	// The record covers the one that it replaces. Otherwise their join would have to be written too.
	expires := max(seconds(min(end+grace.Milliseconds(), latest)), held.ExpiresAt)
	return Plan{Revocations: []Revocation{{
		Match: r.mark, Shape: markShape, Class: ClassBelow, Value: m.Value(), ExpiresAt: expires,
	}}}
}
