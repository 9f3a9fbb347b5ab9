package revocation

import "github.com/revokd/revokd/internal/faults"

// result is the effect of a record on the token of a check.
type result uint8

const (
	miss result = iota
	revokes
	mayRevoke // the record may belong to another token
	kept
	notBelow
	lifted
	ended
	unknownClass
	missingClaim // the token lacks a claim, so nothing was looked up
	unusableClaim
	withdrawn
)

// String returns the text for [Step].
func (r result) String() string {
	return [...]string{
		"miss", "revokes", "may_revoke", "kept", "not_below", "lifted", "ended", "unknown_class", "missing_claim",
		"unusable_claim", "withdrawn",
	}[r]
}

// judge decides about a record that a probe has found. If the record leaves the token in doubt, judge notes that in p.
func (p *Pending) judge(r *Record, holding Holding, q *asked) result {
	s := q.step.shape
	if r.Class == 0 {
		p.doubt = p.doubt || holding == Doubtful
		return miss
	}
	does := effect(r, s, p.claims, p.issued, p.now)
	switch does {
	case unknownClass:
		p.cause = CauseClass
		return does
	case revokes:
	default:
		p.doubt = p.doubt || holding == Doubtful
		return does
	}
	passes, certain := p.withdrawn(r, q) // certain: no doubtful record can save the token
	if passes && certain {
		p.doubt = p.doubt || holding == Doubtful
		return withdrawn
	}
	switch r.Class {
	case ClassIssuedBefore:
		exempt, sure := p.kept(r, q)
		if exempt && sure && holding != Doubtful {
			return kept
		}
		certain = certain && sure && !exempt
	case ClassBlock:
		outranked, sure := p.outranked(r, q)
		if outranked {
			return lifted
		}
		certain = sure && holding != Doubtful
	}
	switch {
	case !certain:
		p.doubt = true
		return mayRevoke
	case s.unsure:
		p.cause = CauseText
		return mayRevoke
	}
	return revokes
}

// effect returns the effect of a record whose fingerprint matches, for a token with this time of issue. It ignores keeps and records under the other key.
func effect(r *Record, s *shape, c *Claims, issued int64, now uint32) result {
	switch r.Class {
	case ClassDeny:
		return revokes
	case ClassIssuedBefore:
		if issued >= r.Value || faults.Mutant("late-cutoff") && issued >= r.Value-1000 {
			return notBelow
		}
		return revokes
	case ClassBelow:
		v := c.own(&s.compared) // the version of the user says nothing about an actor
		if n, ok := v.Version(); ok && n >= r.Value {
			return notBelow
		}
		return revokes
	case ClassBlock:
		// After its end a block remains only for comparison with older stamps. A block of a signing key that has ended does not affect later logins that do
		// not name their key.
		if now > r.ExpiresAt {
			return ended
		}
		if s.unsure && issued >= r.Value {
			return notBelow
		}
		return revokes
	case ClassUnblock, ClassKeep:
		return lifted
	}
	if laterDenies(r.Class) {
		return revokes
	}
	return unknownClass
}

// held returns the record under a fingerprint, or the zero Record. holding is Doubtful if rest may have one.
func (p *Pending) held(f Fingerprint, s *shape, class Class) (r Record, holding Holding) {
	t := p.table
	if p.rest == nil {
		if it, ok := t.store.Lookup(f.key(), p.now); ok {
			r = t.unpack(&it, s)
		}
		return r, Absent
	}
	other, holding := p.rest.Held(f)
	if holding == Present && (t.deadline(other.RetainUntil()) < p.now || other.Shape != s.id || other.Class.group() != class.group()) {
		holding = Absent
	}
	if it, ok := t.store.Lookup(f.key(), p.now); ok && (holding != Present || !faults.Mutant("answer-stays")) {
		r = t.unpack(&it, s)
		if holding == Present {
			r = Join(r, other)
		}
		return r, holding
	}
	if holding == Present {
		r = other
	}
	return r, holding
}

// outranked reports whether the other key has a later block or unblock of the same match, which then decides. If sure is false, there may be one.
func (p *Pending) outranked(r *Record, q *asked) (outranked, sure bool) {
	s := q.step.shape
	e := s.otherLive(ClassBlock, q.step.slot, p.now)
	if e == nil {
		return false, true
	}
	f, ok := s.fingerprint(e, p.claims, q.elem)
	if !ok {
		return false, true
	}
	later, holding := p.held(f, s, ClassBlock)
	// A later block in doubt is found by its own probe. Blocks do not compare times.
	does := effect(&later, s, p.claims, unknownTime, p.now)
	return later.Value > r.Value && (does == lifted || does == ended), holding != Doubtful
}

func (r *Record) rule(s *shape) Rule {
	return Rule{
		Shape: &s.Shape, Class: r.Class, Reason: r.Reason, Tagged: r.tagged(), ExpiresAt: r.ExpiresAt, Value: r.Value,
	}
}
