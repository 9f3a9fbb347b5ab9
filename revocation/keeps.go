package revocation

import "github.com/revokd/revokd/internal/faults"

// A keep exempts from its own cutoff only. The record of a match has just the latest cutoff, so each cutoff is also in
// the set pathCutoffs, under the number of its keeps. A token is spared if every cutoff since its issue has kept it.

// appendCutoff appends the parts of a cutoff with these keeps.
func (r *partReader) appendCutoff(list []Revocation, cutoff *Revocation, keeps []Revocation) []Revocation {
	var id uint64
	if len(keeps) > 0 {
		kept := make([]Match, len(keeps))
		for i := range keeps {
			kept[i] = keeps[i].Match
		}
		id = idOf(kept...)
	}
	for i := range keeps {
		list = append(list, keeps[i].partAt(pathMember.to(id), cutoff.Value, true))
	}
	if earlier, ok := r.withoutParts(cutoff, pathCutoffs); ok && !r.keepsAgain(keeps, earlier.Value) {
		list = earlier.appendNumber(list, pathCutoffs, 0, earlier.Value)
	}
	return cutoff.appendNumber(list, pathCutoffs, id, cutoff.Value)
}

// withoutParts returns the record that is held for a revocation, if an earlier release has written it. The first
// revocation with parts must account for that record, whose value a join may replace.
func (r *partReader) withoutParts(rev *Revocation, set path) (earlier Revocation, ok bool) {
	t, now := r.check.table, int64(r.check.now)*1000
	held, ok := t.Get(t.Record(*rev).Fingerprint, now)
	if !ok || r.latest(r.check.view.parents(rev)[held.KeyNumber()&1], set) != noPart {
		return earlier, false
	}
	earlier = *rev
	earlier.Value, earlier.ExpiresAt = held.Value, held.ExpiresAt
	return earlier, true
}

// keepsAgain reports whether one of the keeps is held already for a cutoff.
func (r *partReader) keepsAgain(keeps []Revocation, cutoff int64) bool {
	t, now := r.check.table, int64(r.check.now)*1000
	for _, k := range keeps {
		if held, ok := t.Get(t.Record(k).Fingerprint, now); ok && held.Value >= cutoff {
			return true
		}
	}
	return false
}

// kept reports whether keeps exempt the token from all cutoffs of a record. If an earlier cutoff does not spare the
// token, kept puts that cutoff into r. If sure is false, exempt may be wrong.
func (p *Pending) kept(r *Record, q *asked) (exempt, sure bool) {
	if exempt, sure = p.keptByLatest(q, r.Value); !exempt && sure || p.view.parts == nil || faults.Mutant("wide-keep") {
		return exempt, sure
	}
	reader := partReader{check: p}
	for n := numbersOf(p.parents(q)[q.step.slot], pathCutoffs, p.issued+1); ; {
		id, cutoff, ok := n.next(&reader)
		if !ok {
			break
		}
		if !p.member(&reader, q, id, cutoff) && !reader.vague && !reader.tired() {
			r.Value = cutoff
			return false, true
		}
	}
	if reader.tired() && !reader.vague {
		p.cause = CauseProbes
	}
	return exempt, sure && !reader.vague
}

// keptByLatest reports whether the token has a keep for the latest cutoff. The keep must belong to the same shape and
// the same values, and the cutoff that it was made with must not be lower.
func (p *Pending) keptByLatest(q *asked, threshold int64) (exempt, sure bool) {
	sure = true
	for _, k := range q.step.shape.keeps {
		for i := range k.classes { // one for each key
			e := &k.classes[i]
			if e.class != ClassKeep || e.horizon.Load() < p.now {
				continue
			}
			f, ok := k.fingerprint(e, p.claims, q.elem)
			if !ok {
				continue
			}
			r, holding := p.held(f, k, ClassKeep)
			if r.Class == ClassKeep && (r.Value >= threshold || faults.Mutant("wide-keep")) {
				return true, true
			}
			sure = sure && holding != Doubtful
		}
	}
	return false, sure
}

// member reports whether the token is in a list of keeps that was given with a cutoff.
func (p *Pending) member(r *partReader, q *asked, id uint64, cutoff int64) (found bool) {
	for _, k := range q.step.shape.keeps {
		if e := k.findClass(ClassKeep, q.step.slot); e != nil && id != 0 {
			f, ok := k.fingerprint(e, p.claims, q.elem)
			found = ok && r.time(parent{f.xor(e.tweak), e.tweak.Hi}, pathMember.to(id)) >= cutoff || found
		}
	}
	return found
}

// parents returns the places of the parts of the record that a probe has found.
func (p *Pending) parents(q *asked) parents {
	var room [maxShapeNames]*Value
	s := q.step.shape
	return p.view.parentsOf(&s.starts, s.values(p.claims, q.elem, &room), q.step.tweak)
}
