package revocation

import "github.com/revokd/revokd/internal/shared/stepresult"

// result is the effect of a record on the token of a check.
type result uint8

const (
	miss result = iota
	revokes
	mayRevoke // the record may be for another token, or a [Doubtful] record could override it
	kept
	notBelow
	lifted
	ended
	unknownClass
	missingClaim // the token lacks a claim, so nothing was looked up
	unusableClaim
	withdrawn
)

// String returns the value for [Step.Result].
func (r result) String() string {
	return [...]string{
		miss:          stepresult.Miss,
		revokes:       stepresult.Revokes,
		mayRevoke:     stepresult.MayRevoke,
		kept:          stepresult.Kept,
		notBelow:      stepresult.NotBelow,
		lifted:        stepresult.Lifted,
		ended:         stepresult.Ended,
		unknownClass:  stepresult.UnknownClass,
		missingClaim:  stepresult.MissingClaim,
		unusableClaim: stepresult.UnusableClaim,
		withdrawn:     stepresult.Withdrawn,
	}[r]
}

// evaluate returns the effect of the record r, found by probe q, on the token. Unlike effect, it applies withdrawals,
// exemptions and unblocks. If the outcome is uncertain, it sets p.doubt or p.cause.
func (p *Pending) evaluate(r *Record, holding Holding, q *probe) result {
	s := q.step.shape
	if r.Class == 0 {
		p.undecided = p.undecided || holding == Doubtful
		return miss
	}
	if r.Class == ClassDeny && r.Flags&flagReopened != 0 && p.issued != unknownTime {
		return p.evaluateReopened(r, holding, q)
	}
	does := effect(r, s, p.claims, p.issued, p.now)
	switch does {
	case unknownClass:
		p.cause = CauseClass
		return does
	case revokes:
	default:
		p.undecided = p.undecided || holding == Doubtful
		return does
	}
	passes, certain := p.withdrawn(r, q) // certain: no Doubtful record could change the outcome
	if passes && certain {
		p.undecided = p.undecided || holding == Doubtful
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
		p.undecided = true
		return mayRevoke
	case s.ambiguous:
		p.cause = CauseText
		return mayRevoke
	}
	return revokes
}

// effect applies the rule of a matching record to a token that was issued at issued (Unix milliseconds). It ignores
// exemptions, withdrawals and records under the other fingerprint key.
func effect(r *Record, s *shape, c *Claims, issued int64, now uint32) result {
	switch r.Class {
	case ClassDeny:
		return revokes
	case ClassIssuedBefore:
		if issued >= r.Value {
			return notBelow
		}
		return revokes
	case ClassBelow:
		v := c.own(&s.compared) // a party in the act claim does not inherit the user's token version
		if n, ok := v.Version(); ok && n >= r.Value {
			return notBelow
		}
		return revokes
	case ClassBlock:
		// An expired block is kept only so that it wins over older writes that arrive late. A block of a signing key
		// also applies to checks without a key id (an ambiguous shape), but only to tokens that were issued before the
		// block.
		if now > r.ExpiresAt {
			return ended
		}
		if s.ambiguous && issued >= r.Value {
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

// lookupRecord returns the record with fingerprint f, joined from the table and p.rest, or the zero Record. holding is Doubtful
// if p.rest may have one.
func (p *Pending) lookupRecord(f Fingerprint, s *shape, class Class) (r Record, holding Holding) {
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
	if it, ok := t.store.Lookup(f.key(), p.now); ok {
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

// outranked reports whether the block r is overridden by a later unblock, or a later block that has ended, under the
// other fingerprint key. If sure is false, there may be one.
func (p *Pending) outranked(r *Record, q *probe) (outranked, sure bool) {
	s := q.step.shape
	e := s.otherLive(ClassBlock, q.step.slot, p.now)
	if e == nil {
		return false, true
	}
	f, ok := s.fingerprint(e, p.claims, q.elem)
	if !ok {
		return false, true
	}
	later, holding := p.lookupRecord(f, s, ClassBlock)
	// Only an unblock or an expired block matters here, and neither depends on the token's time of issue. If the other
	// key has a block in force, the probe for that key handles it.
	does := effect(&later, s, p.claims, unknownTime, p.now)
	return later.Value > r.Value && (does == lifted || does == ended), holding != Doubtful
}
