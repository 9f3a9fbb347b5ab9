package service

import (
	"github.com/revokd/revokd/revocation"
)

// WriteRequest is a revocation, a block or an unblock as a caller has asked for it.
type WriteRequest struct {
	revocation.Request // the action, the times, the threshold and the reason

	Target  Target
	Who     *revocation.Who // with ByWho
	Token   string          // with ByToken
	Scope   Scope           // with ByToken and ByLogout
	Keeps   []Keep
	Comment string

	Err   error    // why the protocol could not parse the order; Write then refuses and audits it
	Names []string // with Err: the names of the claims in the match, for the audit
}

// Target says which field of an [WriteRequest] names the tokens.
type Target uint8

// The targets. The zero Target is refused.
const (
	ByMatch   Target = iota + 1 // Request.Match; if it has no issuer, the only possible one is added
	ByWho                       // Who; a missing issuer is added as for ByMatch
	ByToken                     // Token, which is verified first
	ByLogout                    // Request, used unchanged; it was built from a verified token or [ProviderLogout]
	ByRecords                   // Request.Records
)

// Scope says how much an order by token revokes: the token, its session or its user.
type Scope uint8

// The scopes.
const (
	ScopeDefault Scope = iota // the token; for a provider's logout token, the session or user that it names
	ScopeToken
	ScopeSession
	ScopeUser
)

// Keep is an exemption: a token or a session that a cutoff does not revoke.
type Keep struct {
	Kind  KeepKind
	Value string
}

// KeepKind says what the value of a [Keep] is.
type KeepKind uint8

// The kinds of exemptions. The zero KeepKind is refused.
const (
	KeepToken KeepKind = iota + 1
	KeepSession
	KeepJTI
)
