package revocation

// Plan lists the revocations that must be written to carry out a [Request]. It is the result of [Table.Plan].
type Plan struct {
	// Revocations are in writing order: auxiliary records ([Record.IsPart]) come first, exemptions before their cutoff,
	// and the requested revocation last.
	Revocations []Revocation
	// AlreadyExpired is set if the tokens have expired beyond any verifier's leeway, so there is nothing to store.
	AlreadyExpired bool
	// UsableAfter is the first iat, in Unix milliseconds, that the cutoff accepts, or 0 without a cutoff.
	UsableAfter int64
	Notes       []Note // warnings for the caller
	Effect      string // set only for a [Withdraw]: a sentence that says which tokens are accepted again

	keepsStamps bool // the revocations repeat stored blocks, so [Table.StampPlan] must not change them
}

// Main returns the revocation that was requested. The others in the plan are its auxiliary records, its exemptions, and
// copies for equivalent forms of its values, such as 1 and "1". Main must not be called on a plan that is
// AlreadyExpired.
func (p Plan) Main() Revocation { return p.Revocations[len(p.Revocations)-1] }

// Revocation is a match, a rule and a deadline. [Table.Plan] makes it and [Key.Record] encodes it.
type Revocation struct {
	Match     Match  // the claims, with their values, that select the tokens
	Shape     Shape  // the names of those claims, and the claim that the rule compares
	Class     Class  // the type of the rule, such as a deny or a cutoff
	Value     int64  // a time or a threshold, depending on Class, as in [Record.Value]
	ExpiresAt uint32 // Unix seconds
	Reason    Reason // why the tokens are revoked

	// part is zero unless the revocation is an auxiliary record of another one ([Record.IsPart]).
	part partRef
	// hasIndexEntries is set if the plan also writes the index entries by which a check notices this revocation when
	// the token's claim is an object, a float or too long. The record then gets flagWildcardIndexed.
	hasIndexEntries bool
	// stored replaces Match when the claim values are unknown, and only the fingerprint of the record is known.
	stored *storedRecordRef
	// tagged is set if the time in Value also encodes which of the shared values of an [Attachment] belongs to this
	// deny. The record then gets flagTagged.
	tagged bool
	// extraFlags has flagLong and the round of a block, which depend on the time and on the stored record.
	extraFlags uint16
}

// partRef says where a part is stored. A part is an auxiliary record that belongs to another record, its parent: see
// [Record.IsPart].
type partRef struct {
	parentShape    Shape    // the shape of the parent
	parentClass    Class    // the [Class.group] of the parent
	path           partPath // which of the parent's parts this is; 0: the revocation is not a part
	unboundedCount bool     // repeated writes can pile up any number of such parts for one parent

	fingerprint Fingerprint // set only if the part stores an [Attachment]: its fingerprint under the primary key
}

// partPath tells apart the auxiliary records ([Record.IsPart]) of one parent record. It is XORed into the high half of
// the parent's fingerprint.
type partPath uint64

// storedRecordRef identifies an existing record by its hash, for a revocation whose claim values are not known.
type storedRecordRef struct {
	base  Fingerprint // the hash of the match, before the [tweak] for shape and class
	flags uint16      // as in [Record]: the number of the key, and flags to set
}
