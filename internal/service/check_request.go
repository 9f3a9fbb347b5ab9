package service

import (
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/token"
)

// CheckRequest is the input of a check. It gives the token in one of four forms: Claims, IDs, Text, or else Token.
type CheckRequest struct {
	Claims *revocation.Claims // of a token that the caller has verified
	IDs    *IDs
	With   []revocation.Match // further claims for the synthetic tokens of IDs; only for [Checker.Explain]
	Text   Text
	Token  string // the raw token; may have quotes, spaces or an auth scheme around it
	// Message is the request message that Claims came from, for [Checker.Sampled]. It may be nil.
	Message any

	Freshness Freshness
	Read      *Read    // lets the questions of one call share a quorum read; may be nil
	After     []string // from the Revokd-After header: names the writes that the check must see
	NoWait    bool     // do not wait for After: the caller has done so with [Checker.Await]
	Parse     bool     // the caller needs [CheckResult.Token] also if the answer is Active
}

// CheckResult is the answer to a [CheckRequest].
type CheckResult struct {
	Status  Status
	Cause   string             // why Status is Unknown
	Err     error              // why the check ended before the lookup, such as a bad signature
	Verdict revocation.Verdict // the replica's verdict, if Err is nil
	// Token is set if the token was verified here and has not expired. An Active answer may lack it, unless
	// [CheckRequest.Parse] is set.
	Token *token.Token

	claims *revocation.Claims
	cached token.Cached // in place of Token and claims, if the token was found Active without parsing it
}

// Verified reports whether the token was verified here and has not expired.
func (a *CheckResult) Verified() bool { return a.Token != nil || a.cacheHit() }

// User returns [token.Token.User] of a verified token.
func (a *CheckResult) User() string {
	if a.cacheHit() {
		return a.cached.User()
	}
	return a.Token.User
}

// IsRefresh reports whether the token calls itself a refresh token. It is false if Err is set.
func (a *CheckResult) IsRefresh() bool { return a.claims != nil && a.claims.IsRefresh() }

func (a *CheckResult) cacheHit() bool { return a.cached.Raw != "" }

// Status is the outcome of a check. Only Active means that the token is accepted.
type Status uint8

// The statuses. Revoked, Expired and Invalid are final: the user has to log in again.
const (
	Unknown Status = iota // the token cannot be checked at the moment
	Active
	Revoked
	Expired
	Invalid // the token has no valid signature or is not valid yet, or the question is malformed
	NoToken // a [Text] contains no token; this is not counted as a check
)

func (s Status) String() string {
	return [...]string{"unknown", "active", "revoked", "expired", "invalid", "none"}[s]
}

// The causes of Unknown besides those of [revocation.Cause].
const (
	CauseKeys      = "keys"     // the keys of the issuer cannot be loaded
	CauseClock     = "clock"    // the wall clock may have jumped, and the token's validity depends on it
	CauseUntrusted = "stranger" // an untrusted caller sent an unverified token; see [Text.Untrusted]
)
