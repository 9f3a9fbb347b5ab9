package service

import (
	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/token"
)

// CheckRequest is the input of a check. It gives the token in one of four ways: as IDs, Claims, Text or Token. The
// first of these that is set counts.
type CheckRequest struct {
	Claims      *revocation.Claims // the claims of a token that the caller has verified
	IDs         *IDs               // identifies tokens by jti, user or other ids
	ExtraClaims []revocation.Match // further claims for the synthetic tokens of IDs; only for [Checker.Explain]
	Text        Text               // a header or cookie that may contain the token
	Token       string             // the raw token; may have quotes, spaces or an auth scheme around it
	Verified    bool               // with Token: the caller says that it has verified it
	Caller      *access.Caller     // who vouches for Claims, or for Verified; nil if that needs no credential
	// Message is the protocol's request message that Claims came from. It is only passed on to [Checker.OnSample], and
	// may be nil.
	Message any

	Freshness  Freshness  // how stale the replica may be
	SharedRead *FreshRead // lets the checks of one call share a fresh read; may be nil
	Waited     Waited     // that of an earlier result for the same request of a proxy
	After      []string   // consistency tokens from Revokd-After: the writes that the check must see
	NoWait     bool       // do not wait for After
	Brief      bool       // with Text: wait only briefly for a quorum, and ask no node
	NeedsToken bool       // fill in [CheckResult.Token] even if the cache shows the token to be Active
	ByCommand  bool       // the caller is a command of revokd, not an application

	skipsCache bool // the replica may lack a write, so it cannot clear a cached token
}

// CheckResult is the result of a [CheckRequest].
type CheckResult struct {
	Status  Status
	Waited  Waited
	Cause   string             // why Status is Unknown
	Err     error              // why the check ended before the lookup, such as a bad signature
	Verdict revocation.Verdict // the replica's verdict, if Err is nil
	// Token is set if the token was verified, here or by [CheckRequest.Verified], and has not expired. An Active result
	// may lack it, unless [CheckRequest.NeedsToken] is set.
	Token *token.Token

	claims *revocation.Claims // the claims that were checked; nil after a cache hit, and for a check by IDs
	cached token.Cached       // replaces Token and claims if the cache showed the token to be Active
}

// Verified reports whether the token was verified here and has not expired.
func (r *CheckResult) Verified() bool { return r.Token != nil || r.cacheHit() }

// User returns the id of the token's user ([token.Token.User]). Call it only if [CheckResult.Verified] is true.
func (r *CheckResult) User() string {
	if r.cacheHit() {
		return r.cached.User()
	}
	return r.Token.User
}

// IsRefresh reports whether the token calls itself a refresh token. It is false if Err is set.
func (r *CheckResult) IsRefresh() bool { return r.claims != nil && revocation.IsRefresh(r.claims) }

// cacheHit reports whether the verifier's cache showed the token to be Active, so that it was not parsed.
func (r *CheckResult) cacheHit() bool { return r.cached.Raw != "" }

// Status is the outcome of a check. Only Active means that the token is accepted.
type Status uint8

// The statuses. Revoked, Expired and Invalid are final: the user has to log in again.
const (
	Unknown Status = iota // the token cannot be checked at the moment
	Active
	Revoked
	Expired
	Invalid // the token has no valid signature or is not valid yet, or the request is malformed
	NoToken // a [Text] contains no token; this is not counted as a check
)

// String returns the name of the status, which is also its label in the metrics.
func (s Status) String() string {
	return [...]string{"unknown", "active", "revoked", "expired", "invalid", "none"}[s]
}

// The causes of Unknown besides those of [revocation.Cause].
const (
	CauseKeysUnavailable = "keys"     // the keys of the issuer cannot be loaded
	CauseClock           = "clock"    // the wall clock may have jumped, and the token's validity depends on it
	CauseUntrusted       = "stranger" // a caller claims to have verified the token, but is not trusted to
)
