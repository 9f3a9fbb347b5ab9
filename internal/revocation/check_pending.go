package revocation

import "github.com/revokd/revokd/ttlstore"

// Pending is a check in progress: it has hashed the claims and prefetched the Bloom filter's cache lines. It belongs to
// one goroutine. The zero value is ready for [Table.Begin], and a Pending may be reused.
type Pending struct {
	// table is the table that is checked. It is nil until the first Begin.
	table *Table
	// snapshot has the shapes, keys and policy that were current when the check began. It stays the same to the end.
	snapshot *snapshot
	// filter is the table's Bloom filter, loaded once when the check began.
	filter *ttlstore.Filter
	// issuerSteps has the lookup steps for the issuer of claims. It belongs to snapshot, and changes along with claims.
	issuerSteps *issuerSteps
	// claims are the claims that are being looked up: first those of the token, then those of each actor in turn.
	claims *Claims
	// issuedAt is when the token was issued, in Unix milliseconds, or unknownTime. It also applies to the actors.
	issuedAt int64
	// now is the time of the check, in Unix seconds.
	now uint32
	// unknownCause says why the token cannot be Active, or is CauseNone. It may change to another cause during the
	// check, but never back to CauseNone.
	unknownCause Cause
	// undecided reports that the verdict depends on a record that could not be read, usually because the [Rest]
	// returned Doubtful. Once it is set, it stays set during the check.
	undecided bool
	// mayUseCachedHashes reports that precomputed hashes may be used: those in idHashes and in step.hashCache. It is
	// false while an actor is looked up, and in [Table.Explain] and [Pending.recheck].
	mayUseCachedHashes bool
	// allStepsStarted reports that all steps for claims have been started, so that only the probes in flight are left.
	allStepsStarted bool
	// probeCount is the number of valid entries in probes. It is at most maxProbes.
	probeCount uint8
	// savedHashOwner is 1 + the index of the probe that savedHashState belongs to, or 0 if there is none. It is at most
	// probeCount.
	savedHashOwner uint8

	// lifetimeCause is the cause that follows from the token's times alone. [Pending.recheck] starts from it.
	lifetimeCause Cause
	// isRecheck reports that this check is the repeat that [Pending.recheckWithReadings] makes for a claim without a
	// hash, such as an object. A repeat is not repeated again.
	isRecheck bool

	// nextStep is the index in issuerSteps.steps at which startProbes resumes. It has no meaning once allStepsStarted
	// is set.
	nextStep int32
	// combination says where startProbes resumes within that step, which needs one lookup for each combination of the
	// elements of its array claims. It is 0 between steps.
	combination int32

	// idHashes has the hashes of the token's own jti, sid and sub. It is valid only while mayUseCachedHashes is set.
	idHashes laneHashes
	// probes[:probeCount] are the lookups that have been started and not yet resolved, in the order of their steps. A
	// check works in rounds: it fills probes, resolves them all, and fills it again if steps are left.
	probes [maxProbes]probe
	// savedHashState is the SipHash state that yields the low half of the fingerprint of one probe, so that a hit need
	// not hash the claims again. It is valid only if savedHashOwner is not 0.
	savedHashState sip

	// rest has the older records that a partial table lacks. It is nil except in [Table.CheckWith].
	rest Rest
	// explanation is nil except in [Table.Explain]. If it is set, the check logs every step and does not stop at a hit.
	explanation *explanation
}

// maxProbes is the number of lookups that a check starts before it resolves any, so that their cache misses overlap.
// Further lookups wait for the next round.
const maxProbes = 8

// maxCombinations limits the lookups for a rule that names several array claims, which needs one lookup for each
// combination of their elements. A single array never reaches the limit, because no token is that large.
const maxCombinations = 1 << 16

// probe is a lookup that has been started: its key is hashed, and its line of the Bloom filter is being prefetched. It
// has only the high half of the fingerprint, because the filter needs no more and rules out most probes.
type probe struct {
	hi          uint64 // high half of the fingerprint, which is the key for the Bloom filter
	step        *step  // the shape, class and key that are looked up
	combination int32  // which combination of array elements was hashed; 0 if no claim is an array
}

// begin sets up p for a new check and starts the first probes. The caller has set p.idHashes.
func (t *Table) begin(snap *snapshot, issuer *issuerSteps, c *Claims, now int64, p *Pending) {
	// With no load between them, the stores of pointers share one test for the write barrier.
	filter, seconds := t.store.Filter(), unixSeconds(now)
	p.table = t
	p.snapshot = snap
	p.filter = filter
	p.issuerSteps = issuer
	p.claims = c
	p.now = seconds

	p.issuedAt, p.unknownCause = issuer.checkLifetime(snap, c, now, int64(t.slack)*1000, t.wall)
	p.lifetimeCause = p.unknownCause

	// p may have been used before.
	p.undecided = false
	p.mayUseCachedHashes = p.explanation == nil
	p.nextStep = 0
	p.combination = 0

	p.startProbes()
}

// startProbes begins a new round of probes. It hashes the claims for the next steps and prefetches their Bloom filter
// lines, until maxProbes probes are in flight or no step is left.
func (p *Pending) startProbes() {
	p.probeCount = 0
	p.savedHashOwner = 0
	p.allStepsStarted = false

	steps := p.issuerSteps.steps
	for i := uint(p.nextStep); i < uint(len(steps)); i++ {
		s := &steps[i]
		if s.horizon.Load() < p.now {
			continue // all records of this step have expired
		}

		// Take a fast path if the step hashes just one well-known claim. Otherwise soleClaimPlace is -1, which converts
		// to 255 and fails the comparison.
		if only := uint8(s.soleClaimPlace); only < numPlaces && p.mayUseCachedHashes && p.probeCount < maxProbes {
			switch v := &p.claims.known[only]; {
			case s.laneBit&p.idHashes.hashed != 0: // p.idHashes has the hash already
				p.filter.Request(p.addProbe(s, p.idHashes.high(s)))
				continue
			case s.laneBit&^p.idHashes.deferred != 0: // the id is missing, or the Bloom filter has ruled it out
				continue
			case v.kind != KindString: // take the general path
			case s.hashCache != nil:
				if h := s.hashCache.slot(v.s).Load(); h != nil && h.value == v.s {
					p.filter.Request(p.addProbe(s, h.hi))
					continue
				}
			case v.isLongString():
				p.filter.Request(p.addProbe(s, s.prefix.highOf(v.s, &p.savedHashState)))
				p.savedHashOwner = p.probeCount
				continue
			}
		}

		if !p.addProbes(s) {
			p.nextStep = int32(i)
			return
		}
	}

	p.allStepsStarted = true
}

// addProbe adds a probe for the hash hi to those in flight, and returns its key for the Bloom filter.
func (p *Pending) addProbe(s *step, hi uint64) uint64 {
	hi ^= s.tweak.Hi
	p.probes[p.probeCount%maxProbes] = probe{hi, s, p.combination}
	p.probeCount++
	return hi
}

// addProbes is the general path of startProbes. It adds one probe for a step, or one for each combination of array
// elements. It skips a step whose claim is missing, and notes a claim that has no hash, such as an object. It returns
// false if p.probes filled up before the step was finished; p.combination then says where to resume.
func (p *Pending) addProbes(s *step) bool {
	if p.claims.enclosingToken() != nil && !p.claims.needsActorLookup(s.shape.names) {
		return true // p.claims is an actor, to which records of this shape do not apply
	}

	for p.probeCount < maxProbes {
		state, elems, outcome := s.hash(p.claims, p.combination)
		switch {
		case outcome == KindMissing || elems == 0 || elems > maxCombinations:
			if elems > maxCombinations {
				p.unknownCause = CauseProbes
				outcome = KindUnusable
			}
			if p.explanation != nil {
				p.explanation.addSkipped(s, outcome)
			}
			return true
		case outcome == KindUnusable:
			p.handleUncomparableClaim(s)
			if p.explanation != nil {
				p.explanation.addSkipped(s, outcome)
			}
		default:
			if p.explanation != nil {
				p.explanation.addLookup(int(p.probeCount), s)
			}
			var hi uint64
			hi, p.savedHashState = state.high()
			p.filter.Request(p.addProbe(s, hi))
			p.savedHashOwner = p.probeCount
			if s.hashCache != nil && p.mayUseCachedHashes {
				s.hashCache.add(&p.claims.known[s.soleClaimPlace], hi)
			}
		}

		// Go on to the next combination. elems is -1 if no claim is an array.
		p.combination++
		if p.combination >= elems {
			p.combination = 0
			return true
		}
	}
	return false
}

// finish resolves all probes, first for the token and then for its actors, and writes the verdict to *v, which must be
// zero.
func (p *Pending) finish(v *Verdict) {
	for {
		// The Bloom filter knows only the records of the table, so it cannot rule out those of p.rest.
		for i := 0; i < int(p.probeCount); i++ {
			if !p.filter.MayHave(p.probes[i].hi) && p.rest == nil {
				continue
			}
			if p.confirmProbe(i, v) {
				return
			}
		}

		// Start the next round, with the remaining steps or with the next actor.
		if p.allStepsStarted {
			if p.claims.chain != nil && p.nextActor() {
				continue
			}
			break
		}
		p.startProbes()
	}

	// No record revokes the token. Unless a case sets v.Status, it stays Unknown.
	switch {
	case p.unknownCause == CauseNone && !p.undecided:
		v.Status = Active
	case p.unknownCause == CauseClaim && !p.isRecheck:
		*v = p.recheckWithReadings()
	case p.undecided:
		v.Cause = CauseUnanswered
	default:
		v.Cause = p.unknownCause
	}
}

// confirmProbe reads the record for probe i, and reports whether it revokes the token. If so, it sets *v.
func (p *Pending) confirmProbe(i int, v *Verdict) bool {
	q := &p.probes[i]
	p.table.store.Approach(q.hi) // prefetch the record while the rest of its fingerprint is computed

	// Compute the low half of the fingerprint, from a saved SipHash state if there is one.
	s := q.step
	f := Fingerprint{Hi: q.hi}
	switch {
	case i+1 == int(p.savedHashOwner):
		f.Lo = p.savedHashState.low()
	case p.mayUseCachedHashes && s.laneBit&p.idHashes.hashed != 0:
		f.Lo = p.idHashes.low(s)
	default:
		state, _, _ := s.hash(p.claims, q.combination)
		f.Lo = state.fingerprint().Lo
	}
	f.Lo ^= s.tweak.Lo

	// CheckWith must also ask p.rest, and Explain must log the record, so neither can use the fast path below.
	if p.rest != nil || p.explanation != nil {
		r, holding := p.lookupRecord(f, s.shape, s.class)
		return p.applyRecord(i, &r, holding, v)
	}

	var it ttlstore.Item
	if !p.table.store.Read(f.storeKey(), p.now, &it) {
		return false
	}

	// Fast path: a plain deny always revokes, so the item need not be decoded. It is plain if its shape allows no doubt
	// and it has never been withdrawn or provisional. [Table.pack] describes the layout of it.Data.
	class := Class(it.Data[2] >> 24)
	if class == ClassDeny && !s.shape.denyMayNotRevoke && it.Data[2]&(flagReopened|flagProvisional) == 0 {
		v.setRevoked(s.shape, class, Reason(it.Data[2]>>16), it.Deadline-p.table.slack, int64(it.Data[0]))
		v.Rule.Tagged = it.Data[2]&flagTagged != 0
		return true
	}

	r := p.table.unpack(&it, s.shape)
	return p.applyRecord(i, &r, Absent, v)
}

// applyRecord evaluates the record r that probe i has found. If r revokes the token, it sets *v and returns true, which
// ends the check. For [Table.Explain] it only logs the result, and returns false.
func (p *Pending) applyRecord(i int, r *Record, holding Holding, v *Verdict) bool {
	q := &p.probes[i]
	result := p.evaluateRecord(r, holding, q)
	r.ExpiresAt = p.table.shownExpiry(r, int64(p.now)*1000)
	if p.explanation != nil {
		p.explanation.setResult(p, i, r, result)
		return false
	}

	if result != revokes {
		return false
	}
	v.setRevoked(q.step.shape, r.Class, r.Reason, r.ExpiresAt, r.Value)
	v.Rule.Tagged = r.tagged()
	return true
}
