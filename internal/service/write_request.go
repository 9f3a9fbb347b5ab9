package service

import (
	"github.com/revokd/revokd/internal/revocation"
)

// WriteRequest is a revocation, a block or an unblock as a caller has asked for it. [Writer.Resolve] validates it and
// turns it into a [revocation.Request].
type WriteRequest struct {
	revocation.Request // the action, the times, the threshold and the reason

	Target     Target          // which field names the tokens
	Who        *revocation.Who // with ByWho: the ids of a user, session, client or tenant
	Token      string          // with ByToken: the raw token
	Verified   bool            // with ByToken: the caller says that it has verified Token
	Pasted     bool            // with Verified: nobody has, so the node must not learn what tokens look like from it
	Scope      Scope           // with ByToken and ByPrepared: the token, its session or its user
	Exemptions []Exemption     // the tokens and sessions to exempt; Resolve turns them into Request.Keep
	Comment    string          // free text for the audit log
	// Origin is the verified token that has led to the request, if any. The audit log files the write under its ids.
	Origin *revocation.Claims
	// WantsOutcome makes [Writer.Write] set the result's Err to the error of [Writer.WriteOne], although the request
	// is stored. It is not for [Options.GroupCommit].
	WantsOutcome bool

	Err        error    // why the request could not be parsed or planned; Write then refuses and audits it
	ClaimNames []string // with Err: the names of the claims in the match, for the audit
}

// Target says which field of a [WriteRequest] names the tokens.
type Target uint8

// The targets. The zero Target is refused.
const (
	ByMatch    Target = iota + 1 // Request.Match; without an issuer, the default one is added
	ByWho                        // Who; a missing issuer is added as for ByMatch
	ByToken                      // Token, which is verified first
	ByPrepared                   // Request, used unchanged: revokd built it, e.g. from a verified token
	ByRecords                    // Request.Records: the fingerprints of a rule to unblock or withdraw
)

// Scope says how much a write request with a token revokes: the token, its session or its user.
type Scope uint8

// The scopes.
const (
	ScopeDefault Scope = iota // the token; for a provider's logout token, the session or user that it names
	ScopeToken
	ScopeSession
	ScopeUser
)

// Exemption names a token or a session that a cutoff does not revoke.
type Exemption struct {
	Kind     ExemptionKind
	Value    string
	Verified bool // with ExemptToken: the caller says that it has verified the token
}

// ExemptionKind says what the value of an [Exemption] is.
type ExemptionKind uint8

// The kinds of exemptions. The zero ExemptionKind is refused.
const (
	ExemptToken   ExemptionKind = iota + 1 // a raw token, which is verified first
	ExemptSession                          // a session id
	ExemptJTI                              // a token id
)
