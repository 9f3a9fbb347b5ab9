// Package stepresult names the values of revocation.Step.Result, which the API passes on in its explanations. Each says
// what one lookup of a check has found.
package stepresult

// The results of a lookup.
const (
	Miss          = "miss"           // there is no record
	Revokes       = "revokes"        // the record revokes the token
	MayRevoke     = "may_revoke"     // the check cannot tell whether the record applies to this token
	Kept          = "kept"           // the token was exempted from a "log out everywhere"
	NotBelow      = "not_below"      // the record revokes claim values below a threshold, and the token's is not
	Lifted        = "lifted"         // an unblock has ended the block
	Ended         = "ended"          // the block has expired
	Withdrawn     = "withdrawn"      // an admin has undone the revocation
	UnknownClass  = "unknown_class"  // a later release wrote a type of rule that this one cannot apply
	MissingClaim  = "missing_claim"  // the token lacks a claim, so nothing was looked up
	UnusableClaim = "unusable_claim" // a claim cannot be compared, such as an object
)

// SkippedMissingClaim is what the API calls [MissingClaim].
const SkippedMissingClaim = "skipped_missing_claim"
