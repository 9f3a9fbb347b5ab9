package revocation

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
	CauseProbes         // the check needs too many lookups, for array claims or for cutoffs with exemptions
	// CauseUnanswered: the replica has had to ask other nodes, and they have not answered in time. It is starting, has
	// neither a lease nor evidence of an outage, or has only a Bloom filter, which says that the token may be revoked.
	CauseUnanswered
	// CauseText: the claims do not identify the token exactly enough. The check needs the token itself, or its key id.
	CauseText
	// CauseAfter: the request's consistency token (Revokd-After) names a write that this replica does not have yet.
	CauseAfter
)

// String returns the name of the cause, such as "not_ready", or "" for CauseNone.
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
