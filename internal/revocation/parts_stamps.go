package revocation

import "time"

// This file maintains the trie pathStamps, which remembers when each threshold or signing key was revoked, so that a
// withdrawal can lift exactly the writes that it has seen. parts_withdraw.go explains the scheme.

// appendStampParts appends the parts that record the time, stamp, of this write of a threshold or signing key deny, so
// that a later withdrawal can lift exactly this write.
func (r *partReader) appendStampParts(list []Revocation, rule *Revocation, stamp int64) []Revocation {
	of := r.check.snapshot.parents(rule)
	// This write extends the TTL of the merged record, so extend that of any earlier withdrawal too.
	if lifted := r.withdrawnAt(&of, 0); lifted != noPart {
		list = append(list, rule.tombstone(r.check.table, 0, lifted, stamp))
		// If an older release has written the rule since, only its later expiry shows that. This write would hide the
		// sign, so give that write a timestamp too.
		if earlier, ok := r.storedByOlderRelease(rule); ok {
			list = earlier.appendTrieEntry(list, pathStamps, earlier.trieNumber(), stamp)
		}
	}
	return rule.appendTrieEntry(list, pathStamps, rule.trieNumber(), stamp)
}

// appendNoKIDParts appends the parts of rule, the token.nokid rule that req writes for checks without a key id. All
// signing keys share that rule, so the parts record which key was revoked. Revocations that cannot be withdrawn, such
// as cutoffs, get the number 0 in place of the key's.
func (r *partReader) appendNoKIDParts(list []Revocation, rule *Revocation, req *Request, stamp int64) []Revocation {
	if earlier, ok := r.storedByOlderRelease(rule); ok {
		list = earlier.appendTrieEntry(list, pathStamps, 0, stamp)
	}
	if req.IssuedBefore != 0 || req.Cutoff || len(req.Keep) > 0 {
		return rule.appendTrieEntry(list, pathStamps, 0, stamp)
	}
	return rule.appendTrieEntry(list, pathStamps, signingKeyTrieNumber(req.Match), stamp)
}

// nextStamp returns the timestamp for a new write of the rules. It is no earlier than their last withdrawal, which
// would otherwise lift it. It is also later than their known writes, which another node may be withdrawing right now.
//
// The timestamp is at most [MaxAheadAbsolute] ahead of wall. A known write beyond that limit is tolerated, but a
// withdrawal beyond it is an error.
func (r *partReader) nextStamp(rules []Revocation, wall int64) (int64, error) {
	latest, lifted := r.latestStamps(rules)
	limit := wall + MaxAheadAbsolute.Milliseconds()
	if lifted > limit {
		return 0, errStampTooFarAhead()
	}
	return max(wall, lifted, min(latest+1, limit)), nil
}

// latestStamps returns the timestamps of the latest write and of the latest withdrawal of the rules. Each may be
// noPart.
func (r *partReader) latestStamps(rules []Revocation) (latest, lifted int64) {
	latest, lifted = noPart, noPart
	for i := range rules {
		if rule := &rules[i]; rule.withdrawable() && !rule.isNoKIDRule() {
			of := r.check.snapshot.parents(rule)
			latest = max(latest, r.latestInTrie(of[0], pathStamps), r.latestInTrie(of[1], pathStamps))
			lifted = max(lifted, r.withdrawnAt(&of, 0))
		}
	}
	return latest, lifted
}

// trieNumber returns the number of r in its pathStamps trie: the threshold, or 0 for other rules.
func (r *Revocation) trieNumber() uint64 {
	if r.Class != ClassBelow {
		return 0
	}
	return uint64(max(r.Value, 0))
}

// signingKeyTrieNumber returns the number that stands for m's signing key among the parts of the rule that all revoked
// keys share ([Revocation.isNoKIDRule]). It is a hash of the key id.
func signingKeyTrieNumber(m Match) uint64 {
	kid, _ := m.Get(HeaderKID)
	return matchSetID(Match{claims: []claim{{HeaderKID, kid}}})
}

// tombstone returns the part that withdraws the writes of number before stamp. It outlives those writes: it lasts for
// [MaxCeiling], and at least as long as r and as the stamps that t has for r.
func (r *Revocation) tombstone(t *Table, number uint64, stamp, wall int64) Revocation {
	reader := t.newPartReader(wall)
	of := reader.check.snapshot.parents(r)
	p := r.partAt(pathWithdrawn.to(number), stamp, false)
	p.ExpiresAt = max(r.ExpiresAt, ceilSeconds(wall+MaxCeiling.Milliseconds()),
		reader.latestKnownExpiry(&of, 0), reader.latestKnownExpiry(&of, 1))
	return p
}

// hasWriteByOlderRelease reports whether a release without parts has written rec, and no withdrawal has seen that
// write. Such a write leaves no timestamp in pathStamps, and shows only in a later expiry. keySlot is where the key
// ring has rec's fingerprint key.
func (r *partReader) hasWriteByOlderRelease(rec *Record, of *parents, keySlot uint8) bool {
	until := r.latestKnownExpiry(of, keySlot)
	if until == 0 && r.withdrawnAt(of, 0) == 0 {
		// A tombstone with the time 0 comes from release 0.3, which did not record the rule's expiry in
		// pathExpiryAtWithdrawal. Estimate it: the withdrawal was made MaxCeiling before the tombstone
		// expires, and a record written before then expires at most one token lifetime later.
		_, first := r.read(of[0], pathWithdrawn.to(0))
		_, second := r.read(of[1], pathWithdrawn.to(0))
		until = max(first, second) -
			uint32(max(0, MaxCeiling-r.check.snapshot.policy.shortestLifetime())/time.Second)
	}
	return rec.ExpiresAt > until
}

// latestKnownExpiry returns the latest expiry of the record's known writes and withdrawals under the key in keySlot, or
// 0.
func (r *partReader) latestKnownExpiry(of *parents, keySlot uint8) (until uint32) {
	for digits := range uint64(maxTrieDigits + 1) {
		_, expires := r.read(of[keySlot], pathStamps.to(digits))
		until = max(until, expires)
	}
	for _, underKey := range of {
		_, expires := r.read(underKey, pathExpiryAtWithdrawal)
		until = max(until, expires)
	}
	return until
}

// storedByOlderRelease returns the stored record for rule, if a release without parts has written it and no withdrawal
// has seen that write ([partReader.hasWriteByOlderRelease]).
func (r *partReader) storedByOlderRelease(rule *Revocation) (earlier Revocation, ok bool) {
	t := r.check.table
	of := r.check.snapshot.parents(rule)
	rec, ok := t.Get(t.Record(*rule).Fingerprint, int64(r.check.now)*1000)
	if !ok || !r.hasWriteByOlderRelease(&rec, &of, rec.KeyNumber()&1) {
		return earlier, false
	}

	earlier = *rule
	earlier.Value, earlier.ExpiresAt = rec.Value, rec.ExpiresAt
	return earlier, true
}
