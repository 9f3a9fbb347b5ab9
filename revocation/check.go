package revocation

import "github.com/revokd/revokd/ttlstore"

// maxPending is the number of probes that a check keeps in flight. Further probes wait for the next round.
const maxPending = 8

// maxCombinations limits the probes of a shape that names several lists. One list in a token is always shorter.
const maxCombinations = 1 << 16

// Pending is a check that has begun: it has made its fingerprints and requested the memory that they need. It belongs to one goroutine. The zero value is ready
// for [Table.Begin], and a Pending may be used again.
type Pending struct {
	// Mark is for the caller. Begin does not change it.
	Mark any

	table  *Table
	view   *view
	filter *ttlstore.Filter
	route  *route // of the token's issuer
	claims *Claims
	issued int64  // when the token was issued, in Unix milliseconds; unknownTime if that cannot be told
	now    uint32 // seconds
	cause  Cause  // why the token cannot be Active
	doubt  bool   // the answer depends on a record that may or may not exist in rest
	plain  bool   // the claims are those of a token, not of an actor, and nothing is explained
	done   bool   // all steps have been walked; only the probes in flight are left
	n      uint8  // probes in flight
	tailOf uint8  // number of the probe in flight that tail belongs to, from 1; 0: none

	// The walk continues with this step, and with this combination of the elements of its lists.
	next int32
	elem int32

	asked [maxPending]asked
	tail  sip // state that yields the low half of a fingerprint

	rest      Rest         // records that are not in the table; nil if there are none
	explained *explanation // records all steps for [Table.Explain]; the walk then goes on after a record that revokes
}

// asked is a probe. It has only the high half of the fingerprint: the filter needs no more, and most probes end there.
type asked struct {
	hi   uint64
	step *step
	elem int32
}

// Check reports whether a token is revoked. c must hold verified claims, and now is guarded time in Unix milliseconds. Check never blocks. It allocates only
// for the first token of an issuer.
func (t *Table) Check(c *Claims, now int64) (v Verdict) {
	var p Pending
	t.Begin(c, now, &p)
	p.end(&v)
	return v
}

// CheckInto is [Table.Check] for a caller that goes on to change the verdict. A copy of a verdict that was just written takes a fifth as long as the check.
func (t *Table) CheckInto(c *Claims, now int64, v *Verdict) {
	var p Pending
	t.Begin(c, now, &p)
	*v = Verdict{}
	p.end(v)
}

// Begin starts a check. It hashes the claims and requests memory, so that [Pending.End] finds it in the cache. Call Begin before you verify the signature and
// End afterwards. c must not change in between.
func (t *Table) Begin(c *Claims, now int64, p *Pending) {
	v := t.view.Load()
	r := v.route(c)
	p.table, p.view, p.filter, p.route, p.claims, p.now = t, v, t.store.Filter(), r, c, unixSeconds(now)
	p.issued, p.cause = r.judge(v, c, now, int64(t.slack)*1000)
	p.doubt, p.plain, p.next, p.elem = false, p.explained == nil, 0, 0
	p.fill()
}

// fill makes the next fingerprints and requests the filter's memory for them, until there is no room for more or all steps are done.
func (p *Pending) fill() {
	p.n, p.tailOf, p.done = 0, 0, false
	steps := p.route.steps
	for i := uint(p.next); i < uint(len(steps)); i++ {
		s := &steps[i]
		if s.horizon.Load() < p.now {
			continue
		}
		if only := uint8(s.only); only < knownNames && p.plain && p.n < maxPending {
			switch v := &p.claims.known[only]; {
			case v.kind != KindString:
			case s.shared != nil:
				if h := s.shared.slot(v.s).Load(); h != nil && h.value == v.s {
					p.filter.Request(p.ask(s, h.hi))
					continue
				}
			case len(v.s) >= 8:
				p.filter.Request(p.ask(s, s.prefix.highOf(v.s, &p.tail)))
				p.tailOf = p.n
				continue
			}
		}
		if !p.spread(s) {
			p.next = int32(i)
			return
		}
	}
	p.done = true
}

// ask adds a probe to those in flight, and returns its key for the filter.
func (p *Pending) ask(s *step, hi uint64) uint64 {
	hi ^= s.tweak.Hi
	p.asked[p.n%maxPending] = asked{hi, s, p.elem}
	p.n++
	return hi
}

// spread adds the probes of any step: one, or one for each element of an array. If a claim is missing or unusable, spread notes that instead. It returns false
// if there was no room for all elements.
func (p *Pending) spread(s *step) bool {
	if p.claims.token() != nil && !p.claims.concerned(s.shape.names) {
		return true
	}
	for p.n < maxPending {
		behind, elems, outcome := s.hash(p.claims, p.elem)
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
			if p.unclear(s); p.explained != nil {
				p.explained.skips(s, outcome)
			}
		default:
			if p.explained != nil {
				p.explained.asks(int(p.n), s)
			}
			var hi uint64
			hi, p.tail = behind.high()
			p.filter.Request(p.ask(s, hi))
			p.tailOf = p.n
			if s.shared != nil && p.plain {
				s.shared.learn(&p.claims.known[s.only], hi)
			}
		}
		if p.elem++; p.elem >= elems {
			p.elem = 0
			return true
		}
	}
	return false
}

// End finishes the check. The verdict of a Pending that was never begun is the zero Verdict.
func (p *Pending) End() (v Verdict) {
	if p.table != nil {
		p.end(&v)
	}
	return v
}

// end looks at all probes. It writes the answer into *v, which must be zero.
func (p *Pending) end(v *Verdict) {
	for {
		for i := 0; i < int(p.n); i++ {
			if !p.filter.MayHave(p.asked[i].hi) && p.rest == nil {
				continue
			}
			if p.look(i, v) {
				return
			}
		}
		if p.done {
			if p.claims.chain != nil && p.follow() {
				continue
			}
			break
		}
		p.fill()
	}
	switch {
	case p.doubt:
		v.Cause = CauseUnanswered
	case p.cause != CauseNone:
		v.Cause = p.cause
	default:
		v.Status = Active
	}
}

// look searches the record for a probe, and reports whether it revokes the token.
func (p *Pending) look(i int, v *Verdict) bool {
	q := &p.asked[i]
	p.table.store.Approach(q.hi)
	s := q.step
	f := Fingerprint{Hi: q.hi}
	if i+1 == int(p.tailOf) {
		f.Lo = p.tail.low()
	} else {
		behind, _, _ := s.hash(p.claims, q.elem)
		f.Lo = behind.fingerprint().Lo
	}
	f.Lo ^= s.tweak.Lo
	if p.rest != nil || p.explained != nil {
		r, holding := p.held(f, s.shape, s.class)
		return p.found(i, &r, holding, v)
	}
	var it ttlstore.Item
	if !p.table.store.Read(f.key(), p.now, &it) {
		return false
	}
	if class := Class(it.Data[2] >> 24); class == ClassDeny && !s.shape.careful { // most records need no judgement
		v.revoked(s.shape, class, Reason(it.Data[2]>>16), it.Deadline-p.table.slack, int64(it.Data[0]))
		v.Rule.Tagged = it.Data[2]&flagTagged != 0
		return true
	}
	r := p.table.unpack(&it, s.shape)
	return p.found(i, &r, Absent, v)
}

// revoked makes v the answer for a record that revokes the token. It sets each field by itself. A copy of a whole [Rule] would wait until the processor has
// written the fields to its cache, which takes a tenth of a check.
func (v *Verdict) revoked(s *shape, class Class, reason Reason, expires uint32, value int64) {
	v.Status = Revoked
	v.Rule.Shape, v.Rule.Class, v.Rule.Reason, v.Rule.ExpiresAt, v.Rule.Value = &s.Shape, class, reason, expires, value
}

// found judges the record for a probe. It reports whether the record revokes the token and the check can end.
func (p *Pending) found(i int, r *Record, holding Holding, v *Verdict) bool {
	q := &p.asked[i]
	result := p.judge(r, holding, q)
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
