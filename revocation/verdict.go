package revocation

import "github.com/revokd/revokd/internal/revocation"

// Verdict is the result of a check. The zero Verdict is Unknown. Its fields are:
//
//	Status Status           Active, Revoked or Unknown
//	Cause  Cause            why the status is Unknown
//	Rule   Rule             one of the matching rules, if the status is Revoked
//	Age    time.Duration    an upper bound of the replica's staleness
type Verdict = revocation.Verdict

// Status says whether a token is revoked.
type Status = revocation.Status

// The values of Status.
const (
	Unknown = revocation.Unknown // cannot be decided: answer 503, not 401
	Active  = revocation.Active  // not revoked, as far as this replica knows
	Revoked = revocation.Revoked // a live rule rejects the token
)

// Cause says why a verdict is Unknown.
type Cause = revocation.Cause

// The causes.
const (
	CauseNone       = revocation.CauseNone       // the verdict is Active, Revoked or zero
	CauseNotReady   = revocation.CauseNotReady   // the replica has not finished its first sync
	CauseStale      = revocation.CauseStale      // the replica is staler than the caller allows
	CauseLifetime   = revocation.CauseLifetime   // exp - iat exceeds the issuer's token lifetime, or is unknown
	CauseExpired    = revocation.CauseExpired    // the token expired so long ago that its revocation may be evicted
	CauseClaim      = revocation.CauseClaim      // a revocation may match an object, a float or a long string
	CauseClass      = revocation.CauseClass      // a matching record has a class that this version does not know
	CauseProbes     = revocation.CauseProbes     // array claims or exemptions need too many lookups
	CauseUnanswered = revocation.CauseUnanswered // the check had to ask a node, and none has answered in time
	CauseText       = revocation.CauseText       // the check needs the token itself, or its key id
	CauseAfter      = revocation.CauseAfter      // the replica lacks the write that a consistency token names
)

// Unlimited is the token lifetime of tokens that are valid until they are revoked. They need neither exp nor iat.
const Unlimited = revocation.Unlimited
