package revocation

import "github.com/revokd/revokd/ttlstore"

// maxPending is the number of probes that a check keeps in flight. Further probes wait for the next round.
const maxPending = 8

// maxCombinations limits the lookups for a rule that names several array claims, one for each combination of their
// elements. A single array never reaches the limit, because a token is too small.
const maxCombinations = 1 << 16

// Pending is a check in progress: it has hashed the claims and prefetched the Bloom filter's cache lines. It belongs to
// one goroutine. The zero value is ready for [Table.Begin], and a Pending may be reused.
type Pending struct {
	// Mark is for the caller. Begin does not change it.
	Mark any

	table     *Table
	snapshot  *snapshot
	filter    *ttlstore.Filter
	issuer    *issuerSteps // the lookup steps for the token's issuer
	claims    *Claims
	issued    int64  // when the token was issued, in Unix milliseconds; unknownTime if that cannot be told
	now       uint32 // time of the check in Unix seconds
	cause     Cause  // why the token cannot be Active
	undecided bool   // the verdict depends on a record that rest may or may not have
	fastPath  bool   // fast path: claims is the token itself, not a party in act, and explained is nil
	done      bool   // all steps have been walked; only the probes in flight are left
	n         uint8  // probes in flight
	tailOf    uint8  // index + 1 of the probe that tail belongs to; 0: none

	aged     Cause // the cause that follows from the token's times alone
	repeated bool  // this is the second pass of [Pending.reread]

	// fill resumes at step next, and at combination elem of that step's array elements.
	next int32
	elem int32

	ids    laneHashes // of the token itself, so valid only with plain; a lane that is in neither mask cannot match
	probes [maxPending]probe
	tail   sip // SipHash state that yields the low half of the fingerprint of probe tailOf-1

	rest      Rest         // records that are not in the table; nil if there are none
	explained *explanation // set by [Table.Explain], which logs every step and does not stop at a hit
}

// probe is one lookup in flight. It has only the high half of the fingerprint: the Bloom filter needs no more, and most
// probes end there.
type probe struct {
	hi   uint64
	step *step
	elem int32
}

// begin is the part of Begin after p.ids is set.
func (t *Table) begin(v *snapshot, r *issuerSteps, c *Claims, now int64, p *Pending) {
	p.table, p.snapshot, p.filter, p.issuer, p.claims, p.now = t, v, t.store.Filter(), r, c, unixSeconds(now)
	p.issued, p.cause = r.checkLifetime(v, c, now, int64(t.slack)*1000, t.wall)
	p.aged, p.undecided, p.fastPath, p.next, p.elem = p.cause, false, p.explained == nil, 0, 0
	p.fill()
}

// fill hashes the claims for the next steps and prefetches their Bloom filter lines, until maxPending probes are in
// flight or no step is left.
func (p *Pending) fill() {
	p.n, p.tailOf, p.done = 0, 0, false
	steps := p.issuer.steps
	for i := uint(p.next); i < uint(len(steps)); i++ {
		s := &steps[i]
		if s.horizon.Load() < p.now {
			continue
		}
		if only := uint8(s.only); only < knownNames && p.fastPath && p.n < maxPending {
			switch v := &p.claims.known[only]; {
			case s.lane&p.ids.hashed != 0:
				p.filter.Request(p.addProbe(s, p.ids.high(s)))
				continue
			case s.lane&^p.ids.others != 0:
				continue
			case v.kind != KindString:
			case s.shared != nil:
				if h := s.shared.slot(v.s).Load(); h != nil && h.value == v.s {
					p.filter.Request(p.addProbe(s, h.hi))
					continue
				}
			case v.long():
				p.filter.Request(p.addProbe(s, s.prefix.highOf(v.s, &p.tail)))
				p.tailOf = p.n
				continue
			}
		}
		if !p.addProbes(s) {
			p.next = int32(i)
			return
		}
	}
	p.done = true
}

// addProbe adds a probe for the hash hi to those in flight, and returns its key for the Bloom filter.
func (p *Pending) addProbe(s *step, hi uint64) uint64 {
	hi ^= s.tweak.Hi
	p.probes[p.n%maxPending] = probe{hi, s, p.elem}
	p.n++
	return hi
}

// addProbes is the general path of fill. It adds one probe for a step, or one for each array element. It skips a step
// whose claim is missing, and notes one that has no hash, such as an object. It returns false if p.probes is full.
func (p *Pending) addProbes(s *step) bool {
	if p.claims.token() != nil && !p.claims.canMatchActor(s.shape.names) {
		return true
	}
	for p.n < maxPending {
		state, elems, outcome := s.hash(p.claims, p.elem)
		switch {
		case outcome == KindMissing || elems == 0 || elems > maxCombinations:
			if elems > maxCombinations {
				p.cause, outcome = CauseProbes, KindUnusable
			}
			if p.explained != nil {
				p.explained.skips(s, outcome)
			}
			return true
		case outcome == KindUnusable:
			p.noteUncomparable(s)
			if p.explained != nil {
				p.explained.skips(s, outcome)
			}
		default:
			if p.explained != nil {
				p.explained.asks(int(p.n), s)
			}
			var hi uint64
			hi, p.tail = state.high()
			p.filter.Request(p.addProbe(s, hi))
			p.tailOf = p.n
			if s.shared != nil && p.fastPath {
				s.shared.learn(&p.claims.known[s.only], hi)
			}
		}
		p.elem++
		if p.elem >= elems {
			p.elem = 0
			return true
		}
	}
	return false
}

// end resolves all probes, also for the parties in the act claim, and writes the verdict to *v, which must be zero.
func (p *Pending) end(v *Verdict) {
	for {
		for i := 0; i < int(p.n); i++ {
			if !p.filter.MayHave(p.probes[i].hi) && p.rest == nil {
				continue
			}
			if p.lookup(i, v) {
				return
			}
		}
		if p.done {
			if p.claims.chain != nil && p.nextActor() {
				continue
			}
			break
		}
		p.fill()
	}
	switch {
	case p.cause == CauseNone && !p.undecided:
		v.Status = Active
	case p.cause == CauseClaim && !p.repeated:
		*v = p.reread()
	case p.undecided:
		v.Cause = CauseUnanswered
	default:
		v.Cause = p.cause
	}
}

// lookup reads the record for probe i, and reports whether it revokes the token. If so, it sets *v.
func (p *Pending) lookup(i int, v *Verdict) bool {
	q := &p.probes[i]
	p.table.store.Approach(q.hi)
	s := q.step
	f := Fingerprint{Hi: q.hi}
	switch {
	case i+1 == int(p.tailOf):
		f.Lo = p.tail.low()
	case p.fastPath && s.lane&p.ids.hashed != 0:
		f.Lo = p.ids.low(s)
	default:
		state, _, _ := s.hash(p.claims, q.elem)
		f.Lo = state.fingerprint().Lo
	}
	f.Lo ^= s.tweak.Lo
	if p.rest != nil || p.explained != nil {
		r, holding := p.lookupRecord(f, s.shape, s.class)
		return p.found(i, &r, holding, v)
	}
	var it ttlstore.Item
	if !p.table.store.Read(f.key(), p.now, &it) {
		return false
	}
	// fast path: a plain deny always revokes
	if class := Class(it.Data[2] >> 24); class == ClassDeny && !s.shape.slowDeny && it.Data[2]&flagReopened == 0 {
		v.revoked(s.shape, class, Reason(it.Data[2]>>16), it.Deadline-p.table.slack, int64(it.Data[0]))
		v.Rule.Tagged = it.Data[2]&flagTagged != 0
		return true
	}
	r := p.table.unpack(&it, s.shape)
	return p.found(i, &r, Absent, v)
}

// found evaluates the record r that probe i has found. It reports whether r revokes the token and the check can end.
func (p *Pending) found(i int, r *Record, holding Holding, v *Verdict) bool {
	q := &p.probes[i]
	result := p.evaluate(r, holding, q)
	if p.explained != nil {
		p.explained.found(p, i, r, result)
		return false
	}
	if result != revokes {
		return false
	}
	v.revoked(q.step.shape, r.Class, r.Reason, r.ExpiresAt, r.Value)
	v.Rule.Tagged = r.tagged()
	return true
}
