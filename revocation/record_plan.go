package revocation

// Plan lists the revocations that must be written to carry out a [Request]. It is the result of [Table.Plan].
type Plan struct {
	// Revocations are in writing order: parts (see [Record.IsPart]) come first, and exemptions before their cutoff.
	Revocations []Revocation
	// AlreadyExpired is set if the tokens have expired beyond any verifier's leeway, so there is nothing to store.
	AlreadyExpired bool
	// UsableAfter is the first iat, in Unix milliseconds, that the cutoff accepts, or 0 without a cutoff.
	UsableAfter int64
	Notes       []Note // warnings for the caller
	Effect      string // for a withdrawal: a sentence that says which tokens are accepted again
}

// Main returns the revocation that was requested. The others are its parts, its exemptions, and copies for equivalent
// forms of its values, such as 1 and "1". Main must not be called on a plan that is AlreadyExpired.
func (p Plan) Main() Revocation { return p.Revocations[len(p.Revocations)-1] }

// Revocation is a match, a rule and a deadline. [Table.Plan] makes it and [Key.Record] encodes it.
type Revocation struct {
	Match     Match
	Shape     Shape
	Class     Class
	Value     int64 // see [Record]
	ExpiresAt uint32
	Reason    Reason

	part            partRef    // zero unless the revocation is a part
	hasIndexEntries bool       // the plan has its entries in the wildcard index: see flagWildcardIndexed
	stored          *storedRef // replaces Match when only the record's fingerprint is known
	tagged          bool       // Value also identifies a shared attachment value: see flagTagged
}

// partRef locates a [Revocation] that is a part, relative to its parent record.
type partRef struct {
	parentShape Shape    // the shape of the parent
	parentClass Class    // the [Class.group] of the parent
	path        partPath // 0: the revocation is not a part
	unbounded   bool     // the parent can have any number of such parts: see [Revocation.Incidental]

	fingerprint Fingerprint // for a part of an attachment: its fingerprint under the primary key
}

// partPath identifies a part among those of one parent record. It is XORed into the high half of the parent's
// fingerprint.
type partPath uint64

// storedRef identifies an existing record by its hash, for a revocation whose claim values are not known.
type storedRef struct {
	base  Fingerprint // the hash of the match
	flags uint16      // as in [Record]: the number of the key, and flags to set
}
