package revocation

import (
	"slices"
	"strings"
)

// Note is advice or a warning about a write. It contains no claim values, except the names of configured issuers.
type Note struct {
	Kind    string // for programs: one of the Note constants, such as NoteMayMiss
	Message string // for people: the advice or warning in words
}

// Void reports whether the note warns that the write matches no token, and so has no effect although it was stored. The
// kinds of such notes begin with "void_", so that a caller also recognizes those of later releases.
func (n Note) Void() bool { return strings.HasPrefix(n.Kind, "void_") }

// MayMiss reports whether the note says that tokens which the write was meant to revoke may stay valid.
func (n Note) MayMiss() bool {
	return slices.Contains([]string{
		NoteMayMiss, NoteFormNotSeen, NoteClaimNotSeen, NoteNeedsRefreshToken, NoteRepeatedSession, NoteOtherIssuer,
		"clock_wrong", // from package node, and named after the condition
	}, n.Kind)
}

// The kinds of notes for which [Note.Void] is true.
const (
	// NoteVoidClaim: the match names a user, session, client or tenant, and no token that the node has seen names one.
	// It is also used if all user ids seen are numbers, UUIDs or e-mail addresses, and the id is another of these.
	NoteVoidClaim = "void_claim"
	// NoteVoidKey: the key id is in none of the node's key sets.
	NoteVoidKey = "void_key"
	// NoteVoidNumber: an id is a floating-point number that may have lost digits, such as 1e+21. It is also used
	// if the user ids in tokens are such numbers, and the id in the match is not.
	NoteVoidNumber = "void_number"
	// NoteVoidIssuer: the match names a pattern with * as its issuer. Matches compare iss literally, so no token has
	// it.
	NoteVoidIssuer = "void_issuer"
)

// The other kinds of notes.
const (
	// NoteIssuerTaken: the issuer in the request was replaced by a configured one that differs only in a trailing
	// slash.
	NoteIssuerTaken = "issuer_taken"
	// NoteIssuerNamed: the match names an issuer and so misses tokens with another iss, although the node treats all
	// issuers as one ([Policy.Together]).
	NoteIssuerNamed = "issuer_named"
	// NoteIssuerUnknown: the match names an issuer that is not configured.
	NoteIssuerUnknown = "issuer_unknown"
	// NoteNotBlocked: there was no block to lift.
	NoteNotBlocked = "not_blocked"
	// NoteStillBlocked: new tokens will still be refused. Either an unblock for one issuer has left a block for all
	// issuers in force, or a cutoff was written while another revocation also refuses the later logins.
	NoteStillBlocked = "still_blocked"
	// NoteClaimNotSeen: the match has a claim that no token seen by the node has.
	NoteClaimNotSeen = "claim_not_seen"
	// NoteFormNotSeen: a value has a format that the claim has in no token that the node has seen, such as an e-mail
	// address in place of a number.
	NoteFormNotSeen = "form_not_seen"
	// NoteNoTokenSeen: the node has seen no token yet, so it cannot tell whether imported ids look right.
	NoteNoTokenSeen = "no_token_seen"
	// NoteMayMiss: the write does not reach every kind of token in use, so tokens of the user may stay valid.
	NoteMayMiss = "may_miss"
	// NoteNeedsRefreshToken: a logout was not given the refresh token, and cannot revoke it by a session id.
	NoteNeedsRefreshToken = "needs_refresh_token"
	// NoteRepeatedSession: other logins have the same session id, so the logout could not single out the session.
	NoteRepeatedSession = "repeated_session"
	// NoteOtherIssuer: another issuer may have the same users, and the write does not reach their tokens there.
	NoteOtherIssuer = "other_issuer"
	// NoteSeveralClaims: tokens name the user, session, client or tenant in several claims, such as sub and userId, and
	// the match compares only one of them.
	NoteSeveralClaims = "several_claims"
	// NoteNeedsIAT: the cutoff may also refuse later logins, if their tokens do not say when they were issued.
	NoteNeedsIAT = "needs_iat"
	// NoteNeedsVersion: a minimum-version rule may also refuse later logins, if their tokens lack the version claim.
	NoteNeedsVersion = "needs_version"
	// NoteKeepIgnored: an exemption matches no valid token, for example because the token has expired. The logout still
	// happened.
	NoteKeepIgnored = "keep_ignored"
	// NoteWithdrawn: a revocation was undone by [Withdraw]. The message says which tokens are accepted again.
	NoteWithdrawn = "withdrawn"
	// NoteHigherThreshold: a below rule with the same match and a higher threshold stays in force.
	NoteHigherThreshold = "higher_threshold"
	// NoteKeyIDNeeded: a signing key is revoked, so a check that passes only claims must also pass the key id of its
	// token.
	NoteKeyIDNeeded = "key_id_needed"
)
