package revocation

import (
	"time"
)

// Status says whether a token is revoked. The zero Status is Unknown.
type Status uint8

// The values of Status.
const (
	Unknown Status = iota // cannot be decided: answer 503, not 401
	Active                // not revoked, as far as this replica knows
	Revoked               // a live rule rejects the token
)

// String returns "active", "revoked" or "unknown".
func (s Status) String() string {
	switch s {
	case Active:
		return "active"
	case Revoked:
		return "revoked"
	}
	return "unknown"
}

// Rule is a stored record with its shape: all that is known about a revocation, given that claim values are not stored.
type Rule struct {
	Shape  *Shape // the claims that the rule names; shared with the table, so it must not be changed
	Class  Class  // the kind of rule, such as deny or block
	Reason Reason // why the rule was made, as its writer has stated
	// Tagged reports that the deny has an [Attachment], a stored value, that it shares with other denies. The last
	// three digits of Value, the time of the deny in milliseconds, then hold a tag that identifies the attachment, so
	// Value is up to one second early.
	Tagged    bool
	ExpiresAt uint32 // the Unix second until which the rule must be kept, without the slack
	Value     int64  // the threshold of a below rule, and otherwise a time in Unix milliseconds: see [Rule.Since]
}

// Since returns when the rule was made, in Unix milliseconds: the time of a deny, block or unblock, or the cutoff. ok
// is false for a below rule, which has no time.
func (r Rule) Since() (ms int64, ok bool) { return r.Value, r.Class != ClassBelow && r.Class.known() }

// rule returns r, whose shape is s, as a [Rule].
func (r *Record) rule(s *shape) Rule {
	return Rule{
		Shape: &s.Shape, Class: r.Class, Reason: r.Reason, Tagged: r.tagged(), ExpiresAt: r.ExpiresAt, Value: r.Value,
	}
}

// Verdict is the result of a check. The zero Verdict is Unknown.
type Verdict struct {
	Status Status        // Active, Revoked or Unknown
	Cause  Cause         // why the token cannot be decided; set if Status is Unknown
	Rule   Rule          // set if Status is Revoked: one of the matching rules
	Age    time.Duration // upper bound of the replica's staleness, by its own clock
}

// setRevoked sets v to Revoked by the given rule. It assigns field by field, because copying a freshly built [Rule]
// causes a store-forwarding stall that takes a tenth of the time of a check.
func (v *Verdict) setRevoked(s *shape, class Class, reason Reason, expires uint32, value int64) {
	v.Status = Revoked
	v.Rule.Shape = &s.Shape
	v.Rule.Class = class
	v.Rule.Reason = reason
	v.Rule.ExpiresAt = expires
	v.Rule.Value = value
}
