package revocation

import "time"

// Status is the answer of a check. The zero Status is Unknown.
type Status uint8

// The answers.
const (
	Unknown Status = iota // cannot be decided: answer 503, not 401
	Active                // not revoked, as far as this replica knows
	Revoked
)

func (s Status) String() string {
	switch s {
	case Active:
		return "active"
	case Revoked:
		return "revoked"
	}
	return "unknown"
}

// Cause says why a verdict is Unknown.
type Cause uint8

// The causes. CauseNone belongs to Active, to Revoked and to the zero Verdict.
const (
	CauseNone     Cause = iota
	CauseNotReady       // the replica has not finished its first sync
	CauseStale          // the replica is staler than the caller allows
	CauseLifetime       // exp - iat exceeds the issuer's max_token_lifetime, or is unknown
	CauseExpired        // the token expired so long ago that its revocation may have been evicted
	CauseClaim          // a revocation may match a claim that is an object, a float or too long
	CauseClass          // a matching record has a class that this version does not know
	CauseProbes         // too many combinations of array claims, or too many cutoffs with exemptions
	// CauseUnanswered: a partial replica's Bloom filter says that the token may be revoked, and no node has answered
	// the lookup.
	CauseUnanswered
	// CauseText: the claims do not identify the token exactly enough. The check needs the token itself, or its key id.
	CauseText
	// CauseAfter: the request's consistency token (Revokd-After) names a write that this replica does not have yet.
	CauseAfter
)

func (c Cause) String() string {
	switch c {
	case CauseNotReady:
		return "not_ready"
	case CauseStale:
		return "stale"
	case CauseLifetime:
		return "lifetime"
	case CauseExpired:
		return "expired"
	case CauseClaim:
		return "claim"
	case CauseClass:
		return "class"
	case CauseProbes:
		return "probes"
	case CauseUnanswered:
		return "unanswered"
	case CauseText:
		return "text"
	case CauseAfter:
		return "after"
	}
	return ""
}

// Rule is a stored record with its shape: all that is known about a revocation, given that claim values are not stored.
type Rule struct {
	Shape     *Shape // shared; not to be changed
	Class     Class
	Reason    Reason
	Tagged    bool   // Value, a deny's time, is up to 1 s early: its milliseconds select an [Attachment]
	ExpiresAt uint32 // Unix seconds
	Value     int64  // see [Record]
}

// Since returns when the rule was made, in Unix milliseconds: the time of a deny, block or unblock, or the cutoff. ok
// is false for a below rule, which has no time.
func (r Rule) Since() (ms int64, ok bool) { return r.Value, r.Class != ClassBelow && r.Class.known() }

// Verdict is the answer of a check. The zero Verdict is Unknown.
type Verdict struct {
	Status Status
	Cause  Cause         // set if Status is Unknown
	Rule   Rule          // set if Status is Revoked: one of the matching rules
	Age    time.Duration // upper bound of the replica's staleness, by its own clock
}
