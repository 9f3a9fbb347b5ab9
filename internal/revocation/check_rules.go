package revocation

// lookupResult is the outcome of one lookup of a check: the effect that the record, if there is one, has on the token.
type lookupResult uint8

const (
	miss             lookupResult = iota // there is no record
	revokes                              // the record revokes the token
	mayRevoke                            // it may be for another token, or a [Doubtful] record could override it
	tokenExempt                          // the token has an exemption from the cutoff
	thresholdReached                     // the token's time of issue or version has reached the threshold
	lifted                               // the record is an unblock, an exemption, or an overridden block
	blockEnded                           // the record is a block that has expired
	unknownClass                         // the record has a class that this release does not know
	missingClaim                         // the token lacks a claim, so nothing was looked up
	unusableClaim                        // a claim cannot be compared, so nothing was looked up
	withdrawn                            // the rule has been withdrawn, at least for this token
)

// String returns the value for [Step.Result].
func (r lookupResult) String() string {
	return [...]string{
		miss:             StepMiss,
		revokes:          StepRevokes,
		mayRevoke:        StepMayRevoke,
		tokenExempt:      StepKept,
		thresholdReached: StepNotBelow,
		lifted:           StepLifted,
		blockEnded:       StepEnded,
		unknownClass:     StepUnknownClass,
		missingClaim:     StepMissingClaim,
		unusableClaim:    StepUnusableClaim,
		withdrawn:        StepWithdrawn,
	}[r]
}

// evaluateRecord returns the effect of the record r, found by probe q, on the token. r is the zero Record if there is
// none, and holding says whether p.rest has or may have one. Unlike [ruleEffect], evaluateRecord applies withdrawals,
// exemptions and unblocks. If the outcome is uncertain, it sets p.undecided or p.unknownCause.
func (p *Pending) evaluateRecord(r *Record, holding Holding, q *probe) lookupResult {
	s := q.step.shape
	if r.Class == 0 || p.snapshot.policy.sparedAsNoUser(r, p.claims) {
		p.undecided = p.undecided || holding == Doubtful
		return miss
	}
	if r.Class == ClassDeny && r.Flags&flagReopened != 0 && p.issuedAt != unknownTime {
		return p.evaluateReopened(r, holding, q)
	}

	// Apply the rule itself. If it lets the token pass, a Doubtful record with a stricter rule could still revoke it.
	outcome := ruleEffect(r, s, p.claims, p.issuedAt, p.now)
	switch outcome {
	case unknownClass:
		p.unknownCause = CauseClass
		return outcome
	case revokes: // continue below
	default:
		p.undecided = p.undecided || holding == Doubtful
		return outcome
	}

	// The rule revokes the token, unless it has been withdrawn. From here on, certain is false if the outcome depends
	// on a record that could not be read.
	isWithdrawn, certain := p.isWithdrawn(r, q)
	if isWithdrawn && certain {
		p.undecided = p.undecided || holding == Doubtful
		return withdrawn
	}

	// A cutoff may have an exemption for the token. A block may have been lifted by a write under the other fingerprint
	// key, because two keys are in use during a key rotation.
	switch r.Class {
	case ClassIssuedBefore:
		exempt, sure := p.isExempt(r, q)
		if exempt && sure && holding != Doubtful {
			return tokenExempt
		}
		certain = certain && sure && !exempt
	case ClassBlock:
		overridden, sure := p.blockOverridden(r, q)
		if overridden {
			return lifted
		}
		certain = sure && holding != Doubtful
	}

	switch {
	case !certain:
		p.undecided = true
		return mayRevoke
	case s.mayMatchWrongToken: // the record may have been meant for another token
		p.unknownCause = CauseText
		return mayRevoke
	}
	return revokes
}

// ruleEffect applies the rule of a matching record to a token that was issued at issued (Unix milliseconds). It ignores
// exemptions, withdrawals and records under the other fingerprint key.
func ruleEffect(r *Record, s *shape, c *Claims, issued int64, now uint32) lookupResult {
	switch r.Class {
	case ClassDeny:
		return revokes
	case ClassIssuedBefore:
		if issued >= r.Value {
			return thresholdReached
		}
		return revokes
	case ClassBelow:
		v := c.ownValue(&s.comparedName) // an actor does not inherit the token's version
		if n, ok := v.Version(); ok && n >= r.Value {
			return thresholdReached
		}
		return revokes
	case ClassBlock:
		// An expired block revokes nothing. It is still stored only so that it wins over older writes that arrive late.
		if now > r.ExpiresAt {
			return blockEnded
		}
		// A block of a signing key also matches checks that lack a key id (mayMatchWrongToken). It applies to those
		// only if the token was issued before the block.
		if s.mayMatchWrongToken && issued >= r.Value {
			return thresholdReached
		}
		return revokes
	case ClassUnblock, ClassKeep:
		return lifted
	}

	if isNewDenyClass(r.Class) { // a class that only the next release knows, and that acts as a deny
		return revokes
	}
	return unknownClass
}

// blockOverridden reports whether the block r was lifted during a key rotation, by a later write under the other
// fingerprint key: an unblock, or a block that has ended. If sure is false, p.rest may have such a record.
func (p *Pending) blockOverridden(r *Record, q *probe) (overridden, sure bool) {
	s := q.step.shape
	e := s.liveUnderOtherKey(ClassBlock, q.step.keySlot, p.now)
	if e == nil {
		return false, true
	}
	f, ok := s.fingerprint(e, p.claims, q.combination)
	if !ok {
		return false, true
	}

	later, holding := p.lookupRecord(f, s, ClassBlock)
	// Only an unblock or an expired block matters here, and neither depends on the token's time of issue. If the other
	// key has a block in force, the probe for that key handles it.
	outcome := ruleEffect(&later, s, p.claims, unknownTime, p.now)
	return later.Value > r.Value && (outcome == lifted || outcome == blockEnded), holding != Doubtful
}

// lookupRecord returns the record with fingerprint f, joined from the table and p.rest, or the zero Record if neither
// has one. holding says what p.rest has; it is Absent if p.rest is nil.
func (p *Pending) lookupRecord(f Fingerprint, s *shape, class Class) (r Record, holding Holding) {
	t := p.table
	if p.rest == nil {
		if it, ok := t.store.Lookup(f.storeKey(), p.now); ok {
			r = t.unpack(&it, s)
		}
		return r, Absent
	}

	// Ignore a record of p.rest that has expired, or that has another shape or class than the one looked for.
	other, holding := p.rest.Held(f)
	if holding == Present &&
		(t.deadline(other.RetainUntil()) < p.now || other.Shape != s.id || other.Class.group() != class.group()) {
		holding = Absent
	}

	if it, ok := t.store.Lookup(f.storeKey(), p.now); ok {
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
