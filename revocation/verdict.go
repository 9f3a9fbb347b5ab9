package revocation

import "time"

// Status is the answer of a check. The zero Status is Unknown.
type Status uint8

// The answers.
const (
	Unknown Status = iota // cannot be judged: answer 503, not 401
	Active                // not revoked, as far as this view shows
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
	CauseNotReady       // the view is not complete yet
	CauseStale          // the view is older than the caller allows
	CauseLifetime       // exp - iat exceeds the issuer's max_token_lifetime, or is unknown
	CauseExpired        // the token expired so long ago that its revocation may be forgotten
	CauseClaim          // a claim that a live shape names cannot be compared
	CauseClass          // a matching record has a class that this version does not know
	CauseProbes         // too many combinations of several lists, or too many cutoffs with keeps
	// CauseUnanswered: the filter cannot exclude that the token is revoked, and no node has answered.
	CauseUnanswered
	// CauseText: the claims do not identify the token exactly enough. The check needs the token itself, or its key id.
	CauseText
	// CauseAfter: the caller knows of a revocation that this view does not have yet.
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

// Rule is a stored record with its shape: everything that is known about a revocation without its values.
type Rule struct {
	Shape     *Shape // shared; not to be changed
	Class     Class
	Reason    Reason
	Tagged    bool   // Value, the time of a deny, also names its [Attachment], and is up to a second early
	ExpiresAt uint32 // Unix seconds
	Value     int64  // see [Record]
}

// Since returns when the rule was made, in Unix milliseconds: the time of a deny, the cutoff, or the stamp. ok is false for a below rule, which has no time.
func (r Rule) Since() (ms int64, ok bool) { return r.Value, r.Class != ClassBelow && r.Class.known() }

// Verdict is the answer of a check. The zero Verdict is Unknown.
type Verdict struct {
	Status Status
	Cause  Cause         // set if Status is Unknown
	Rule   Rule          // set if Status is Revoked: one of the matching rules
	Age    time.Duration // the largest possible age of the view, by the clock of the replica
}
