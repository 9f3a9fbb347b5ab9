package service

import (
	"context"
	"errors"
	"fmt"

	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/token"
)

// ProviderLogout holds the revocations that a message from an identity provider asks for.
type ProviderLogout struct {
	Issuer          *token.Issuer      // the sender; nil if the message failed verification
	Claims          *revocation.Claims // the claims of the message, if it is a token
	Requests        []WriteRequest     // may be empty: most events log nobody out
	EventEndIndexes []int              // for each independent event in the message: where its Requests end
	ClockAhead      bool               // the provider's clock is so far ahead that the newest tokens may stay valid
}

// Add appends the write requests of another event of the same message.
func (l *ProviderLogout) Add(other ProviderLogout) {
	l.Requests = append(l.Requests, other.Requests...)
	l.ClockAhead = l.ClockAhead || other.ClockAhead
}

// ErrClockAhead is the error for a logout with [ProviderLogout.ClockAhead]. The same message takes full effect if it is
// sent again after the node's clock has caught up.
var ErrClockAhead = fmt.Errorf("%w: that of the identity provider is too far ahead of it", node.ErrClock)

// ProviderLogoutReader converts a verified message into a [ProviderLogout]. now is in Unix milliseconds.
type ProviderLogoutReader func(r *token.Report, p *revocation.Policy, now int64) (ProviderLogout, error)

// ReadLogout verifies the signed message of an identity provider, and converts it with read. It returns [node.ErrClock]
// if the result depends on a wall clock that may have jumped.
func (c *Checker) ReadLogout(ctx context.Context, raw string, read ProviderLogoutReader) (ProviderLogout, error) {
	return c.readSigned(ctx, raw, c.verifier.VerifyReport, read)
}

// ReadKeycloakAction is [Checker.ReadLogout] for a Keycloak admin action, a signed message that names no issuer.
func (c *Checker) ReadKeycloakAction(
	ctx context.Context, raw string, read ProviderLogoutReader,
) (ProviderLogout, error) {
	return c.readSigned(ctx, raw, c.verifier.VerifyAction, read)
}

// readSigned verifies a signed message with verify, and converts it with read.
func (c *Checker) readSigned(
	ctx context.Context, raw string, verify func(context.Context, string) (*token.Report, error),
	read ProviderLogoutReader,
) (ProviderLogout, error) {
	report, err := verify(ctx, raw)
	if errors.Is(err, token.ErrMalformed) {
		// The message may have quotes, spaces or an auth scheme around it.
		if clean, cleanErr := revocation.Clean("token", raw); cleanErr == nil && clean != raw {
			report, err = verify(ctx, clean)
		}
	}
	if err != nil {
		return ProviderLogout{}, err
	}

	logout, err := c.ReadEvent(report.Entry, func(p *revocation.Policy, now int64) (ProviderLogout, error) {
		return read(report, p, now)
	})
	logout.Claims = report.Claims
	for i := range logout.Requests {
		logout.Requests[i].Origin = report.Claims
	}
	return logout, err
}

// ReadEvent converts a verified message by calling read with the time of the wall clock. If that clock may have jumped,
// it also calls read with the jump-filtered time, and returns [node.ErrClock] if the outcomes differ. It
// leaves out the matches that the node [Checker.spares].
func (c *Checker) ReadEvent(
	from *token.Issuer, read func(*revocation.Policy, int64) (ProviderLogout, error),
) (ProviderLogout, error) {
	wall, trusted := c.replica.Wall()
	logout, err := read(c.Policy(), wall)
	if !trusted {
		other, otherErr := read(c.Policy(), c.replica.Now())
		if (err == nil) != (otherErr == nil) || logout.ClockAhead != other.ClockAhead {
			err = node.ErrClock
		}
	}
	logout.Issuer = from
	logout.deleteMatches(c.spares)
	return logout, err
}

// IssuerSettings returns the settings of the issuers that are in force.
func (c *Checker) IssuerSettings() []*token.Issuer { return c.verifier.Issuers() }

// RefetchKeys schedules a refetch of an issuer's key set, because its provider has reported a change.
func (c *Checker) RefetchKeys(issuer string) { c.verifier.Refetch(issuer) }

// Room returns how many more records the node can hold.
func (c *Checker) Room() int {
	table := c.node.Status().Table
	return table.Limit - table.Items
}

// IsInForce reports whether the revocation of a successful write request is in force, whether it is new or not. It is
// not if all its tokens had already expired.
func IsInForce(r Result) bool { return r.Outcome != node.OutcomeAlreadyExpired }
