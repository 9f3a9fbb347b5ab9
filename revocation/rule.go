package revocation

import "github.com/revokd/revokd/internal/revocation"

// Rule is the revocation that rejects a token. Its fields and methods are:
//
//	Shape     *Shape                 the claims that it names; nil in a verdict that is not Revoked
//	Class     Class
//	Reason    Reason
//	ExpiresAt uint32                 the Unix second until which it is kept; decades ahead for a ban
//	Value     int64                  the threshold of ClassBelow, and otherwise the time that Since returns
//	Tagged    bool                   the time is up to a second early
//	Since() (ms int64, ok bool)      when it was made, or its cutoff; ok is false for ClassBelow
//	Stands() bool                    whether it also rejects later logins
//	Withdrawable() bool              whether a withdrawal undoes it in full
type Rule = revocation.Rule

// Shape has the Names of the claims that a rule matches, without their values, and the claim that it has Compared. Its
// String method returns a form such as {iss,sub}<iat, and ID a hash of it. It must not be changed.
type Shape = revocation.Shape

// ShapeID identifies a [Shape].
type ShapeID = revocation.ShapeID

// Class says what a rule does to the tokens that it matches.
type Class = revocation.Class

// The classes.
const (
	ClassDeny         = revocation.ClassDeny         // revokes them
	ClassIssuedBefore = revocation.ClassIssuedBefore // a cutoff: revokes those with an earlier iat
	ClassBelow        = revocation.ClassBelow        // revokes those whose compared claim is below the threshold
	ClassBlock        = revocation.ClassBlock        // revokes them until an unblock
	ClassUnblock      = revocation.ClassUnblock      // lifts earlier blocks
	ClassKeep         = revocation.ClassKeep         // exempts them from the cutoff that was written with it
)

// Reason is the reason for a revocation.
type Reason = revocation.Reason

// The reasons.
const (
	ReasonUnspecified       = revocation.ReasonUnspecified
	ReasonLogout            = revocation.ReasonLogout
	ReasonPasswordChanged   = revocation.ReasonPasswordChanged
	ReasonUserDeleted       = revocation.ReasonUserDeleted
	ReasonUserSuspended     = revocation.ReasonUserSuspended
	ReasonTokenReused       = revocation.ReasonTokenReused
	ReasonCredentialStolen  = revocation.ReasonCredentialStolen
	ReasonClientDisabled    = revocation.ReasonClientDisabled
	ReasonTenantDisabled    = revocation.ReasonTenantDisabled
	ReasonKeyCompromised    = revocation.ReasonKeyCompromised
	ReasonIssuerCompromised = revocation.ReasonIssuerCompromised
	ReasonPrivilegesChanged = revocation.ReasonPrivilegesChanged
	ReasonAdministrative    = revocation.ReasonAdministrative
	ReasonReinstated        = revocation.ReasonReinstated
)

// ParseReason returns the reason with a name such as "password-changed". "" is ReasonUnspecified.
func ParseReason(s string) (Reason, error) { return revocation.ParseReason(s) }

// Reasons returns the names that [ParseReason] accepts.
func Reasons() []string { return revocation.Reasons() }
