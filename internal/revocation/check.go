package revocation

// Without its optimizations, a check is this:
//
//	unknown := iat and exp exceed the issuer's lifetime        // Settings.checkLifetime
//	for the token, and each actor in its act claim:            // Pending.nextActor
//	    for each shape and class that has live records:        // snapshot.stepsFor
//	        f := hash of the claim values that the shape names // step.hash
//	        r := the record with fingerprint f, if any         // Pending.lookupRecord
//	        if the rule of r rejects the token,                // ruleEffect
//	        and no exemption, unblock or withdrawal lifts it:  // Pending.evaluateRecord
//	            return Revoked
//	if unknown, or a lookup was inconclusive:                  // Pending.finish
//	    return Unknown
//	return Active
//
// The loops are in check_pending.go, and the rules in check_rules.go.
//
// A [Shape] says which claims a rule names, such as iss and sub. A [Class] is the kind of rule, such as deny or block.
//
// A claim that is an array is looked up once for each element. An object or a float has no hash, so the check runs
// again with the values that a writer may have used for it: "sub": {"id": 5} is looked up as sub 5 (check_readings.go).
//
// These invariants hold:
//
//  1. A token is Active only if no live record revokes it. Whatever cannot be decided is Unknown.
//  2. Revoked wins over Unknown. A reason for Unknown is noted, and the remaining lookups are still made.
//  3. A check finds every live record whose [Table.Merge] had returned when the check began, because Merge makes checks
//     look up the record's shape and class before it stores the record ([Table.enableLookups]).
//  4. A check uses one [snapshot] of shapes, keys and policy from start to end, and never takes Table.mu.
//
// The rest of the code consists of shortcuts. None of them may change a verdict.
//
//   - Ask the Bloom filter first, because most tokens are not revoked and the filter rules out a record with one cache
//     line ([Pending.finish]).
//   - Compute the low half of a fingerprint only after a hit in the filter, which needs just the high half
//     ([Pending.confirmProbe]).
//   - Prefetch the filter's lines for several lookups before reading any, so that the cache misses overlap
//     ([Pending.startProbes]). With [Table.Begin], they also overlap with the verification of the signature.
//   - Hash the claim names and the issuer once, because they are the same in all tokens of an issuer
//     (check_issuer.go). Cache the hashes of other values that many tokens share, such as a client id ([hashCache]).
//   - Hash jti, sid and sub side by side with SIMD instructions, because these differ from token to token and cannot be
//     cached (check_lanes.go).
//   - Judge iat and exp with two comparisons if the issuer has no special settings, as most have not
//     ([issuerSteps.hasOrdinaryTimes]).
//   - Return Active without setting up a [Pending], which is large, if only jti, sid and sub need lookups and the
//     filter has none of them ([Table.CheckInto]).
//   - Return Revoked straight from the stored item if it is a deny that nothing can lift, which saves decoding and
//     evaluating the most frequent kind of record ([Pending.confirmProbe]).
//   - Repeat the check of a cached token from its hashes alone, so that the token need not be parsed again
//     (check_summary.go).

// Check reports whether a token is revoked. c must hold verified claims, and now is jump-filtered time in Unix
// milliseconds (see Time in the package comment). Check may be called concurrently, and normally takes no lock.
//
// Check allocates only for the first token of an issuer, and if a live record names a claim that is an object, a float
// or an over-long string in the token.
func (t *Table) Check(c *Claims, now int64) (v Verdict) {
	t.CheckInto(c, now, &v)
	return v
}

// CheckInto is like [Table.Check], but writes the verdict to *v. That saves a copy, which would take a fifth as long as
// the check.
func (t *Table) CheckInto(c *Claims, now int64, v *Verdict) {
	snap := t.snapshot.Load()
	filter := t.store.Filter()

	// Get the lookup steps for the token's issuer. firstIssuerSteps is inlined, but knows only the issuer that was seen
	// first, and returns nil for any other.
	steps := snap.firstIssuerSteps(c)
	if steps == nil {
		steps = snap.stepsFor(c)
	}

	// Most lookups hash a single id of the token: its jti, sid or sub. Up to four of these are computed side by side,
	// and each is called a lane (see [lanes]). Hash the ids and ask the Bloom filter about them. Afterwards ids.hashed
	// has a bit for each lane that was hashed and may have a record.
	var ids laneHashes
	l := &steps.lanes
	if id := &c.known[l.places[0]]; l.n == 1 && id.isLongString() {
		// This is the else branch with fewer calls, for a single lane. id is the claim that the lane hashes. It must be
		// a string of at least 8 bytes (isLongString), because highOf reads it in whole words.
		//
		// prefix has hashed what comes before the id, such as the claim names, and highOf adds the id. The tweak
		// turns that hash into the key for one shape and class. tail is kept to finish the fingerprint after a hit.
		var tail sip
		if key := l.steps[0].prefix.highOf(id.s, &tail) ^ l.tweak[0]; filter.MayHave(key) {
			ids.hashed = 1 // the bit of lane 0
			ids.set(0, key, tail)
		}
	} else {
		l.hash(c, &ids)                                       // sets the bit of every lane that it hashes
		ids.hashed &= filter.MayHaveEach(&ids.keys, int(l.n)) // clears those that the filter rules out
	}

	// The token is Active if there is nothing left to look up and its iat and exp raise no doubt. That takes: no lane
	// with a possible record (hashed) or with a claim that lanes cannot hash, such as an array (deferred); no lookups
	// besides the lanes; and no act claim, whose actors (chain) would need lookups of their own.
	*v = Verdict{}
	if (ids.hashed|ids.deferred) == 0 && (l.coversAllSteps || l.coversTokens && c.isWhole()) &&
		c.chain == nil && steps.hasOrdinaryTimes(c, now) {
		v.Status = Active
		return
	}

	// Otherwise run the full check, with the hashes computed so far.
	p := Pending{idHashes: ids}
	t.begin(snap, steps, c, now, &p)
	p.finish(v)
}

// Begin starts a check. It hashes the claims and prefetches the memory that [Pending.End] will read. Call Begin before
// you verify the signature and End afterwards, to hide the cache misses. c must not change in between.
func (t *Table) Begin(c *Claims, now int64, p *Pending) {
	snap := t.snapshot.Load()
	steps := snap.stepsFor(c)
	steps.lanes.hash(c, &p.idHashes)
	t.begin(snap, steps, c, now, p)
}

// End finishes the check. The verdict of a Pending that was never begun is the zero Verdict.
func (p *Pending) End() (v Verdict) {
	if p.table != nil {
		p.finish(&v)
	}
	return v
}
