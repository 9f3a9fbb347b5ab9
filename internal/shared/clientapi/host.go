package clientapi

import (
	"context"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/revocation"
)

// Host is the part of a client that a verifier with a cache of tokens uses.
type Host interface {
	// Summarize and Clears are documented on node.Node, which has the same methods.
	Summarize(c *revocation.Claims, s revocation.Summary) revocation.Summary
	Clears(s revocation.Summary, f Freshness) revocation.Verdict
	// Freshness returns the level that the client is configured with.
	Freshness() Freshness
	// UserClaim returns the claim that names the users of an issuer. It may not be known until a node has answered.
	UserClaim(issuer string) (claim string, known bool)
	// Limited reports whether the tokens of an issuer are known to have a limited lifetime.
	Limited(issuer string) bool
	Policy() *revocation.Policy
	Logger() hclog.Logger
	// AdviceLogger is Logger, or slog.Default if the client has no log. It is for what a developer must not miss.
	AdviceLogger() hclog.Logger
	// AddProvider marks an issuer, which may be a pattern, as an identity provider. It affects hints, but no verdicts.
	AddProvider(issuer string)
	// Go calls run in a goroutine. Closing the client cancels its context and waits for it. The error is
	// client.ErrClosed.
	Go(run func(context.Context)) error
}
