package revocation

// This file implements keeps: exemptions of a token or session from one cutoff. A merged record has only the latest
// cutoff, so each cutoff is also stored in the trie pathCutoffs (see parts.go), under the id of its list of keeps. A
// token is exempt only if every cutoff since its issue has a keep for it.

// appendCutoff appends the parts (auxiliary records) that remember a cutoff and its list of keeps.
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
	if earlier, ok := r.withoutParts(cutoff); ok && !r.keepsAgain(keeps, earlier.Value) {
		list = earlier.appendNumber(list, pathCutoffs, 0, earlier.Value)
	}
	return cutoff.appendNumber(list, pathCutoffs, id, cutoff.Value)
}

// withoutParts returns the stored record for a cutoff if its trie is empty, which means that a release without parts
// wrote it. The first write with parts must add that record to the trie, because the merge may overwrite its value.
func (r *partReader) withoutParts(rev *Revocation) (earlier Revocation, ok bool) {
	t, now := r.check.table, int64(r.check.now)*1000
	held, ok := t.Get(t.Record(*rev).Fingerprint, now)
	if !ok || r.latest(r.check.snapshot.parents(rev)[held.KeyNumber()&1], pathCutoffs) != noPart {
		return earlier, false
	}
	earlier = *rev
	earlier.Value, earlier.ExpiresAt = held.Value, held.ExpiresAt
	return earlier, true
}

// keepsAgain reports whether one of the keeps (exemptions) is stored already, for this cutoff or a later one.
func (r *partReader) keepsAgain(keeps []Revocation, cutoff int64) bool {
	t, now := r.check.table, int64(r.check.now)*1000
	for _, k := range keeps {
		if held, ok := t.Get(t.Record(k).Fingerprint, now); ok && held.Value >= cutoff {
			return true
		}
	}
	return false
}

// kept reports whether the token is exempt from all cutoffs that were merged into r. If an earlier cutoff does not
// exempt it, kept sets r.Value to that cutoff. If sure is false, exempt may be wrong.
func (p *Pending) kept(r *Record, q *probe) (exempt, sure bool) {
	exempt, sure = p.keptByLatest(q, r.Value)
	if !exempt && sure || p.snapshot.parts == nil {
		return exempt, sure
	}
	reader := partReader{check: p}
	for n := iterateTrie(p.parents(q)[q.step.slot], pathCutoffs, p.issued+1); ; {
		id, cutoff, ok := n.next(&reader)
		if !ok {
			break
		}
		if !p.member(&reader, q, id, cutoff) && !reader.uncertain && !reader.exhausted() {
			r.Value = cutoff
			return false, true
		}
	}
	if reader.exhausted() && !reader.uncertain {
		p.cause = CauseProbes
	}
	return exempt, sure && !reader.uncertain
}

// keptByLatest reports whether the token has a keep (exemption) for the latest cutoff, threshold. The keep must belong
// to the same shape and values, and its own cutoff must not be lower.
func (p *Pending) keptByLatest(q *probe, threshold int64) (exempt, sure bool) {
	sure = true
	for _, k := range q.step.shape.keeps {
		for i := range k.classes { // one for each fingerprint key
			e := &k.classes[i]
			if e.class != ClassKeep || e.horizon.Load() < p.now {
				continue
			}
			f, ok := k.fingerprint(e, p.claims, q.elem)
			if !ok {
				continue
			}
			r, holding := p.lookupRecord(f, k, ClassKeep)
			if r.Class == ClassKeep && r.Value >= threshold {
				return true, true
			}
			sure = sure && holding != Doubtful
		}
	}
	return false, sure
}

// member reports whether the list of keeps (exemptions) with the given id exempts the token from cutoff.
func (p *Pending) member(r *partReader, q *probe, id uint64, cutoff int64) (found bool) {
	for _, k := range q.step.shape.keeps {
		if e := k.findClass(ClassKeep, q.step.slot); e != nil && id != 0 {
			f, ok := k.fingerprint(e, p.claims, q.elem)
			found = ok && r.time(parent{f.xor(e.tweak), e.tweak.Hi}, pathMember.to(id)) >= cutoff || found
		}
	}
	return found
}

// parents returns the hashes that locate the parts (auxiliary records) of the record that q has found.
func (p *Pending) parents(q *probe) parents {
	var room [maxShapeNames]*Value
	s := q.step.shape
	return p.snapshot.parentsOf(&s.starts, s.values(p.claims, q.elem, &room), q.step.tweak)
}
