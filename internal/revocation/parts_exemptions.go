package revocation

// This file implements exemptions ([ClassKeep]) of a token or session from one cutoff. A merged record has only the
// latest cutoff, so each cutoff is also stored in the trie pathCutoffs (see parts.go), under the id of its list of
// exemptions. A token is exempt only if every cutoff since its issue has an exemption for it.

// appendCutoffParts appends the parts that remember a cutoff and its list of exemptions.
func (r *partReader) appendCutoffParts(list []Revocation, cutoff *Revocation, exemptions []Revocation) []Revocation {
	var listID uint64 // 0 stands for the empty list
	if len(exemptions) > 0 {
		matches := make([]Match, len(exemptions))
		for i := range exemptions {
			matches[i] = exemptions[i].Match
		}
		listID = matchSetID(matches...)
	}
	for i := range exemptions {
		list = append(list, exemptions[i].partAt(pathListMember.to(listID), cutoff.Value, true))
	}

	// If a release without parts wrote the stored cutoff, its list of exemptions is not known. Enter it into the trie
	// with the empty list, so that this write's exemptions do not apply to it. Skip that if it has one of these
	// exemptions already.
	earlier, ok := r.storedWithoutParts(cutoff)
	if ok && !r.hasStoredExemption(exemptions, earlier.Value) {
		list = earlier.appendTrieEntry(list, pathCutoffs, 0, earlier.Value)
	}
	return cutoff.appendTrieEntry(list, pathCutoffs, listID, cutoff.Value)
}

// storedWithoutParts returns the stored record for a cutoff if its trie is empty, which means that a release without
// parts wrote it. The first write with parts must add that record to the trie, because the merge may overwrite its
// value.
func (r *partReader) storedWithoutParts(rev *Revocation) (earlier Revocation, ok bool) {
	t := r.check.table
	now := int64(r.check.now) * 1000
	rec, ok := t.Get(t.Record(*rev).Fingerprint, now)
	if !ok || r.latestInTrie(r.check.snapshot.parents(rev)[rec.KeyNumber()&1], pathCutoffs) != noPart {
		return earlier, false
	}

	earlier = *rev
	earlier.Value, earlier.ExpiresAt = rec.Value, rec.ExpiresAt
	return earlier, true
}

// hasStoredExemption reports whether one of the exemptions is stored already, for this cutoff or a later one.
func (r *partReader) hasStoredExemption(exemptions []Revocation, cutoff int64) bool {
	t := r.check.table
	now := int64(r.check.now) * 1000
	for _, exemption := range exemptions {
		if rec, ok := t.Get(t.Record(exemption).Fingerprint, now); ok && rec.Value >= cutoff {
			return true
		}
	}
	return false
}

// isExempt reports whether the token is exempt from all cutoffs that were merged into r, the record that q has found.
// If an earlier cutoff does not exempt it, isExempt sets r.Value to that cutoff. sure is false if a partial table could
// not confirm a needed record ([Doubtful]); exempt may then be wrong.
func (p *Pending) isExempt(r *Record, q *probe) (exempt, sure bool) {
	exempt, sure = p.isExemptFromLatestCutoff(q, r.Value)
	if !exempt && sure || p.snapshot.partShape == nil {
		return exempt, sure
	}

	// Every other cutoff since the token's issue must exempt it too.
	reader := partReader{check: p}
	for it := iterateTrie(p.parents(q)[q.step.keySlot], pathCutoffs, p.issuedAt+1); ; {
		listID, cutoff, ok := it.next(&reader)
		if !ok {
			break
		}
		if !p.isInExemptionList(&reader, q, listID, cutoff) && !reader.uncertain && !reader.overLookupLimit() {
			r.Value = cutoff
			return false, true
		}
	}

	if reader.overLookupLimit() && !reader.uncertain {
		p.unknownCause = CauseProbes
	}
	return exempt, sure && !reader.uncertain
}

// hasExemptions reports whether cutoff, which is part of the record that q has found, was written with exemptions.
func (p *Pending) hasExemptions(q *probe, cutoff int64) (found bool) {
	reader := partReader{check: p}
	for it := iterateTrie(p.parents(q)[q.step.keySlot], pathCutoffs, cutoff); ; {
		listID, at, ok := it.next(&reader)
		if !ok {
			return found
		}
		if at == cutoff {
			found = listID != 0 // the empty list comes last, and so wins a tie
		}
	}
}

// isExemptFromLatestCutoff reports whether the token has an exemption from the latest cutoff, threshold. The exemption
// must belong to the same shape and values, and its own cutoff must not be lower. If sure is false, there may be an
// exemption that a partial table could not confirm ([Doubtful]).
func (p *Pending) isExemptFromLatestCutoff(q *probe, threshold int64) (exempt, sure bool) {
	sure = true
	for _, exemptionShape := range q.step.shape.exemptionShapes {
		for i := range exemptionShape.classes { // one for each fingerprint key
			e := &exemptionShape.classes[i]
			if e.class != ClassKeep || e.horizon.Load() < p.now {
				continue
			}
			f, ok := exemptionShape.fingerprint(e, p.claims, q.combination)
			if !ok {
				continue
			}

			r, holding := p.lookupRecord(f, exemptionShape, ClassKeep)
			if r.Class == ClassKeep && r.Value >= threshold {
				return true, true
			}
			sure = sure && holding != Doubtful
		}
	}
	return false, sure
}

// isInExemptionList reports whether the list of exemptions with the given id exempts the token from cutoff. It reads
// all candidates even after a hit, so that a client that must fetch records ([Rest]) can fetch them in one round.
func (p *Pending) isInExemptionList(r *partReader, q *probe, id uint64, cutoff int64) (found bool) {
	for _, exemptionShape := range q.step.shape.exemptionShapes {
		if e := exemptionShape.findClass(ClassKeep, q.step.keySlot); e != nil && id != 0 {
			f, ok := exemptionShape.fingerprint(e, p.claims, q.combination)
			found = ok && r.timeAt(parent{f.Xor(e.tweak), e.tweak.Hi}, pathListMember.to(id)) >= cutoff || found
		}
	}
	return found
}
