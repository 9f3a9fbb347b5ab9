package revocation

import "math"

// partReader reads the parts ([Record.IsPart]) of one record, and counts the lookups so that a check stays bounded.
type partReader struct {
	check       *Pending // supplies the table, the snapshot, the filter and the time
	lookupCount int      // how many parts were looked up so far; limited by maxPartLookups
	uncertain   bool     // a partial table could not tell whether some part exists ([Doubtful])
}

// maxPartLookups limits the lookups for the parts of one record. It is enough to walk a trie of about 250 numbers.
const maxPartLookups = 1 << 14

// noPart is the time of a part that does not exist.
const noPart = -1

// newPartReader returns a partReader for use outside a check. now is in Unix milliseconds.
func (t *Table) newPartReader(now int64) *partReader {
	return &partReader{
		check: &Pending{table: t, snapshot: t.snapshot.Load(), filter: t.store.Filter(), now: unixSeconds(now)},
	}
}

// overLookupLimit reports whether the reader has exceeded maxPartLookups, so that it may have missed parts.
func (r *partReader) overLookupLimit() bool { return r.lookupCount > maxPartLookups }

// timeAt returns the time in the part at a path, or noPart. If a partial table cannot tell whether the part exists
// ([Doubtful]), it returns math.MaxInt64 and sets r.uncertain.
func (r *partReader) timeAt(of parent, at partPath) int64 {
	time, _ := r.read(of, at)
	return time
}

// read is like timeAt, and also returns the part's ExpiresAt, or 0 if there is no such part.
func (r *partReader) read(of parent, at partPath) (time int64, expires uint32) {
	p := r.check
	f := of.partFingerprint(at)
	r.lookupCount++
	if p.snapshot.partShape == nil || of == (parent{}) || r.overLookupLimit() ||
		p.rest == nil && !p.filter.MayHave(f.Hi) {
		return noPart, 0
	}

	switch rec, holding := p.lookupRecord(f, p.snapshot.partShape, ClassKeep); {
	case holding == Doubtful:
		r.uncertain = true
		return math.MaxInt64, math.MaxUint32
	case rec.Class == 0:
		return noPart, 0
	default:
		return rec.Value, rec.ExpiresAt
	}
}

// withdrawnAt returns when number, such as a threshold, was last withdrawn under either fingerprint key, or noPart.
// Writes of number before that time do not count.
func (r *partReader) withdrawnAt(of *parents, number uint64) int64 {
	at := pathWithdrawn.to(number)
	return max(r.timeAt(of[0], at), r.timeAt(of[1], at))
}

// latestInTrie returns the latest time in a trie, or noPart. Only the top level is read, since each node has the
// maximum of its subtree.
func (r *partReader) latestInTrie(of parent, trie partPath) (time int64) {
	time = noPart
	for digits := range uint64(maxTrieDigits + 1) {
		time = max(time, r.timeAt(of, trie.to(digits)))
	}
	return time
}

// trieIterator walks a trie of parts depth first, from the largest number down. It skips subtrees whose time is before
// since.
type trieIterator struct {
	owner parent                      // the record that the trie belongs to
	since int64                       // never negative, so that missing parts (noPart) are skipped too
	depth int                         // current index into paths and steps; -1 at the end
	paths [maxTrieDigits + 1]partPath // from the root to the current part
	steps [maxTrieDigits + 1]int8     // the child last visited at each depth
}

// iterateTrie returns an iterator over the numbers in a trie whose time is since or later.
func iterateTrie(of parent, trie partPath, since int64) (it trieIterator) {
	it.owner = of
	it.since = max(since, 0)
	it.paths[0] = trie
	it.steps[0] = maxTrieDigits + 1
	return it
}

// next returns the next number and its time. ok is false at the end.
func (it *trieIterator) next(r *partReader) (number uint64, time int64, ok bool) {
	for it.depth >= 0 && !r.overLookupLimit() {
		// Go to the next smaller child, or back up if there is none.
		it.steps[it.depth]--
		if it.steps[it.depth] < 0 {
			it.depth--
			continue
		}

		at := it.paths[it.depth].to(uint64(it.steps[it.depth]))
		time = r.timeAt(it.owner, at)
		if time < it.since {
			continue
		}

		// steps[0] is the count of digits, and hence the depth of the leaves. Descend until there.
		if it.depth < int(it.steps[0]) {
			it.depth++
			it.paths[it.depth], it.steps[it.depth] = at, 1<<trieDigitBits
			continue
		}

		// The steps to a leaf are the digits of its number.
		for _, digit := range it.steps[1 : it.depth+1] {
			number = number<<trieDigitBits | uint64(digit)
		}
		return number, time, true
	}
	return 0, 0, false
}

// allWithdrawn reports whether every recorded write of a rule has been withdrawn: its pathStamps trie, under the key in
// keySlot, is not empty and has only withdrawn numbers.
func (r *partReader) allWithdrawn(of *parents, keySlot uint8) (all bool) {
	for it := iterateTrie(of[keySlot], pathStamps, 0); ; all = true {
		number, time, ok := it.next(r)
		if !ok {
			return all && !r.overLookupLimit()
		}
		// If the result is uncertain anyway, keep walking, so that a client that must fetch records ([Rest]) can fetch
		// them in one round.
		if time >= r.withdrawnAt(of, number) && !r.uncertain {
			return false
		}
	}
}

// parents returns the hashes that locate the parts of the record that q has found.
func (p *Pending) parents(q *probe) parents {
	var buf [maxShapeNames]*Value
	s := q.step.shape
	return p.snapshot.parentsOf(&s.statesAfterNames, s.values(p.claims, q.combination, &buf), q.step.tweak)
}
