package revocation

import (
	"encoding/binary"
	"fmt"
)

// RecordSize is the length of an encoded [Record] in bytes.
const RecordSize = 40

// Class is the type of a record's rule, such as a deny, a cutoff or a block. It says what the record does to the tokens
// that it matches, and how two records merge.
//
// The numbers are stored and sent, so they may be added to but never changed. A node stores and forwards classes that
// it does not know, and answers Unknown for tokens that match them.
type Class uint8

// The classes. The zero Class is invalid.
const (
	ClassDeny         Class = 1 // revokes every matching token
	ClassIssuedBefore Class = 2 // a cutoff: revokes matching tokens whose iat is below the threshold
	ClassBelow        Class = 3 // revokes matching tokens whose compared integer claim is below the threshold
	ClassBlock        Class = 4 // revokes every matching token, until an unblock lifts it
	ClassUnblock      Class = 5 // lifts blocks with an older timestamp

	// ClassKeep is an exemption: one token or session stays valid in spite of the cutoff that was written with it. An
	// example is the current device in "log out my other devices". It does not exempt from any other revocation.
	ClassKeep Class = 6
)

// String returns the name of the class, such as "issued_before".
func (c Class) String() string {
	switch c {
	case ClassDeny:
		return "deny"
	case ClassIssuedBefore:
		return "issued_before"
	case ClassBelow:
		return "below"
	case ClassBlock:
		return "block"
	case ClassUnblock:
		return "unblock"
	case ClassKeep:
		return "keep"
	}
	return fmt.Sprintf("class %d", uint8(c))
}

// known reports whether c is one of the classes listed above.
func (c Class) known() bool { return c >= ClassDeny && c <= ClassKeep }

// group returns the class under whose fingerprint c is stored. Block and unblock share one, so that they overwrite each
// other; every other class has its own.
func (c Class) group() Class {
	if c == ClassUnblock {
		return ClassBlock
	}
	return c
}

// Reason is the reason for a revocation. Numbers may be added but never changed. A merge keeps the larger one.
type Reason uint8

// The reasons.
const (
	ReasonUnspecified Reason = iota
	ReasonLogout
	ReasonPasswordChanged
	ReasonUserDeleted
	ReasonUserSuspended
	ReasonTokenReused
	ReasonCredentialStolen
	ReasonClientDisabled
	ReasonTenantDisabled
	ReasonKeyCompromised
	ReasonIssuerCompromised
	ReasonPrivilegesChanged
	ReasonAdministrative
	ReasonReinstated
	reasonCount
)

var reasonNames = [reasonCount]string{
	"unspecified", "logout", "password-changed", "user-deleted", "user-suspended", "token-reused",
	"credential-stolen", "client-disabled", "tenant-disabled", "key-compromised", "issuer-compromised",
	"privileges-changed", "administrative", "reinstated",
}

// String returns the name of the reason, such as "password-changed".
func (r Reason) String() string {
	if r < reasonCount {
		return reasonNames[r]
	}
	return fmt.Sprintf("reason %d", uint8(r))
}

// ParseReason returns the reason with a name such as "password-changed". "" means unspecified. Errors are *FieldError.
func ParseReason(s string) (Reason, error) {
	if s == "" {
		return ReasonUnspecified, nil
	}
	for i, n := range reasonNames {
		if n == s {
			return Reason(i), nil
		}
	}
	const limit = "one of the reasons listed by --help"
	return 0, &FieldError{Field: "reason", Kind: "malformed", ValueKind: "string", Limit: limit}
}

// Reasons returns the names that [ParseReason] accepts.
func Reasons() []string { return append([]string(nil), reasonNames[:]...) }

// Record is a revocation in the form in which it is stored and sent. It has a fixed size and contains no identifier.
// Its encoding has these fields, each shown with its offset before and its size in bytes after the name:
//
//	0 fingerprint 16 | 16 value 8 | 24 shape 8 | 32 ExpiresAt 4 | 36 class 1 | 37 reason 1 | 38 flags 2
//
// All numbers are big-endian.
type Record struct {
	Fingerprint Fingerprint // the key of the record: a hash of its match, shape and class
	// Value depends on the class: the time when a deny was made, a threshold, the timestamp of a block or unblock, or
	// the cutoff that an exemption belongs to. Times are Unix milliseconds.
	Value     int64
	Shape     ShapeID // says which claims of a token a check must hash to find the record
	ExpiresAt uint32  // the last Unix second in which a matching token can be valid or a block is in force
	Class     Class   // the type of the rule, such as a deny or a cutoff
	Reason    Reason  // why the tokens were revoked
	Flags     uint16  // low byte: number of the key in the [Ring]; high byte: flags, unknown ones preserved
}

// AppendBinary appends the [RecordSize] bytes of r. The error is always nil.
func (r Record) AppendBinary(b []byte) ([]byte, error) {
	b = binary.BigEndian.AppendUint64(b, r.Fingerprint.Hi)
	b = binary.BigEndian.AppendUint64(b, r.Fingerprint.Lo)
	b = binary.BigEndian.AppendUint64(b, uint64(r.Value))
	b = binary.BigEndian.AppendUint64(b, uint64(r.Shape))
	b = binary.BigEndian.AppendUint32(b, r.ExpiresAt)
	b = append(b, byte(r.Class), byte(r.Reason))
	return binary.BigEndian.AppendUint16(b, r.Flags), nil
}

// ParseRecord reads the first [RecordSize] bytes of b. It checks the structure only. Limits that depend on the time do
// not apply, because peers or the journal have accepted the record already. Errors match [ErrRecord].
func ParseRecord(b []byte) (Record, error) {
	if len(b) < RecordSize {
		return Record{}, fmt.Errorf("%w: %d bytes of %d", ErrRecord, len(b), RecordSize)
	}

	r := Record{
		Fingerprint: Fingerprint{binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:])},
		Value:       int64(binary.BigEndian.Uint64(b[16:])),
		Shape:       ShapeID(binary.BigEndian.Uint64(b[24:])),
		ExpiresAt:   binary.BigEndian.Uint32(b[32:]),
		Class:       Class(b[36]),
		Reason:      Reason(b[37]),
		Flags:       binary.BigEndian.Uint16(b[38:]),
	}
	if err := r.validate(); err != nil {
		return Record{}, err
	}
	return r, nil
}

// Plausible returns a *FieldError if the time in the Value of a new record, or its ExpiresAt, is too far ahead of wall,
// a trusted clock in Unix milliseconds. The limits apply to every writer.
func (r Record) Plausible(wall int64) error {
	ahead := wall + MaxAheadAbsolute.Milliseconds()
	switch {
	case r.Class.known() && r.Class != ClassBelow && r.Value > ahead:
		return &FieldError{Field: "value", Kind: "out_of_range", ValueKind: "time", Limit: "at most 60 s ahead"}
	case int64(r.ExpiresAt)*1000 > ahead+(ceilingForFlags(r.Flags)+MaxAheadAbsolute).Milliseconds():
		const limit = "at most 400 days ahead"
		return &FieldError{Field: "expires_at", Kind: "out_of_range", ValueKind: "time", Limit: limit}
	}
	return nil
}

// RetainUntil returns the last Unix second for which a record is kept, not counting [TableConfig.Slack]. For most
// records it is ExpiresAt. Blocks and unblocks are kept longer than they are in force, because older ones may still
// arrive and must be compared with them.
func (r Record) RetainUntil() uint32 {
	if r.Class.group() == ClassBlock {
		return ceilSeconds(r.Value + r.blockRetention())
	}
	return r.ExpiresAt
}

// Stamped reports whether the record is a block or an unblock. These merge by last-write-wins on the timestamp in
// Value.
func (r Record) Stamped() bool { return r.Class.group() == ClassBlock }

// KeyNumber returns the number, in the [Ring], of the record's key.
func (r Record) KeyNumber() uint8 { return uint8(r.Flags) }

// validate returns an error that matches [ErrRecord] if the fields of r are out of range or contradict each other.
func (r Record) validate() error {
	switch {
	case r.Class == 0:
		return fmt.Errorf("%w: class 0", ErrRecord)
	case r.ExpiresAt == 0 || r.ExpiresAt > maxExpiresAt:
		return fmt.Errorf("%w: ExpiresAt is out of range", ErrRecord)
	case r.Class.known() && r.Class != ClassBelow && !inTimeRange(r.Value):
		return fmt.Errorf("%w: the value of a %s is not a time", ErrRecord, r.Class)
	case r.Stamped() && (r.Value+r.blockRetention() > int64(maxExpiresAt)*1000 || r.ExpiresAt > r.RetainUntil()):
		return fmt.Errorf("%w: the stamp and ExpiresAt of a %s do not fit together", ErrRecord, r.Class)
	}
	return nil
}

// Join merges two records with the same fingerprint. They have the same class, or are a block and an unblock. Join is
// the join of a semilattice, as in a CRDT: commutative, associative and idempotent. The result denies at least as much
// as each of the two, and for at least as long. The exception is an unblock, which wins over blocks with an older
// timestamp.
//
//	deny                 earlier time made, later ExpiresAt
//	thresholds           larger threshold, later ExpiresAt
//	block, unblock       the later timestamp with its ExpiresAt; at a tie block, then the later ExpiresAt
//	exemption, unknown   larger value, later ExpiresAt
//
// The larger reason wins and flags are combined. For blocks both come from the record with the winning timestamp.
func Join(a, b Record) Record {
	if a.Class.group() == ClassBlock && b.Class.group() == ClassBlock {
		return joinBlock(a, b)
	}

	r := a
	if a.Class == ClassDeny {
		r.Value = min(a.Value, b.Value)
	} else {
		r.Value = max(a.Value, b.Value)
	}
	r.ExpiresAt = max(a.ExpiresAt, b.ExpiresAt)
	r.Reason = max(a.Reason, b.Reason)
	r.Flags = a.Flags | b.Flags
	return r
}

// joinBlock is [Join] for blocks and unblocks.
func joinBlock(a, b Record) Record {
	switch {
	case a.Value > b.Value:
		return a
	case b.Value > a.Value:
		return b
	case a.Class != b.Class:
		if a.Class == ClassBlock {
			return a
		}
		return b
	}

	// Timestamp and class are equal.
	a.ExpiresAt = max(a.ExpiresAt, b.ExpiresAt)
	a.Reason = max(a.Reason, b.Reason)
	a.Flags |= b.Flags
	return a
}

// Covers reports whether held, a stored record, already says all that r says, so that merging r into it would change
// nothing.
func Covers(held, r Record) bool { return Join(held, r) == held }

// ceilSeconds converts Unix milliseconds to Unix seconds, rounding up so that nothing expires early.
func ceilSeconds(ms int64) uint32 { return uint32((ms + 999) / 1000) }
