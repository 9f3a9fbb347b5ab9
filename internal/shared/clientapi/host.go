package clientapi

import (
	"context"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/revocation"
)

// Host is what a JWT verifier that caches verified tokens needs from the client that it is attached to.
type Host interface {
	// Summarize returns a compact summary of verified claims, for the cache. s is their previous summary, or zero.
	Summarize(c *revocation.Claims, s revocation.Summary) revocation.Summary
	// Clears checks a cached token by its summary. After any verdict but Active, the full claims must be checked.
	Clears(s revocation.Summary, f Freshness) revocation.Verdict
	// Inspect is a check for claims that may be forged, so the nodes learn nothing from them. The steps are those of
	// the records at hand, and may be incomplete.
	Inspect(c *revocation.Claims) (revocation.Verdict, []revocation.Step)
	// Freshness returns how up to date the client's configuration requires its replica to be.
	Freshness() Freshness
	// UserClaim returns the claim that names the users of an issuer. It may not be known until a node has answered.
	UserClaim(issuer string) (claim string, known bool)
	// Limited reports whether the tokens of an issuer are known to have a limited lifetime.
	Limited(issuer string) bool
	Policy() *revocation.Policy
	Logger() hclog.Logger
	// AdviceLogger returns the logger for messages that a developer must see even if the client's log is off: the
	// client's logger if it has one, and otherwise slog.Default.
	AdviceLogger() hclog.Logger
	// AddProvider records that an issuer, which may be a pattern, is an identity provider. That changes only the advice
	// in messages, and never a verdict.
	AddProvider(issuer string)
	// Go calls run in a goroutine. Closing the client cancels run's context and waits for run to return. If the client
	// is already closed, Go returns client.ErrClosed.
	Go(run func(context.Context)) error
}
