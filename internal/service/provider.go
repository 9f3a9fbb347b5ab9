package service

import (
	"context"
	"errors"
	"fmt"

	"github.com/revokd/revokd/node"
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/token"
)

// ProviderLogout holds the revocations that a message from an identity provider asks for.
type ProviderLogout struct {
	Issuer   *token.Issuer      // the sender; nil if the message failed verification
	Claims   *revocation.Claims // of the message, if it is a token
	Requests []WriteRequest     // may be empty: most events log nobody out
	Ends     []int              // the end index in Orders of each event, if the events are independent
	Ahead    bool               // the provider's clock is so far ahead that the user's newest tokens may stay valid
}

// Add appends the orders of another event of the same message.
func (l *ProviderLogout) Add(other ProviderLogout) {
	l.Requests, l.Ahead = append(l.Requests, other.Requests...), l.Ahead || other.Ahead
}

// ErrAhead is the error for a logout with [ProviderLogout.Ahead]. The same message takes full effect if it is sent again after
// the node's clock has caught up.
var ErrAhead = fmt.Errorf("%w: that of the identity provider is too far ahead of it", node.ErrClock)

// ProviderLogoutReader converts a verified message into a Logout. now is in Unix milliseconds.
type ProviderLogoutReader func(r *token.Report, p *revocation.Policy, now int64) (ProviderLogout, error)

// ReadLogout verifies the signed message of a provider, and reads it as [Checker.ReadEvent] does.
func (c *Checker) ReadLogout(ctx context.Context, raw string, read ProviderLogoutReader) (ProviderLogout, error) {
	return c.readSigned(ctx, raw, c.verifier.VerifyReport, read)
}

// ReadAction is [Checker.ReadLogout] for a Keycloak admin action, a signed message that names no issuer.
func (c *Checker) ReadAction(ctx context.Context, raw string, read ProviderLogoutReader) (ProviderLogout, error) {
	return c.readSigned(ctx, raw, c.verifier.VerifyAction, read)
}

func (c *Checker) readSigned(
	ctx context.Context, raw string, verify func(context.Context, string) (*token.Report, error), read ProviderLogoutReader,
) (ProviderLogout, error) {
	report, err := verify(ctx, raw)
	if errors.Is(err, token.ErrMalformed) {
		if clean, unclear := revocation.Clean("token", raw); unclear == nil && clean != raw {
			report, err = verify(ctx, clean)
		}
	}
	if err != nil {
		return ProviderLogout{}, err
	}
	l, err := c.ReadEvent(report.Entry, func(p *revocation.Policy, now int64) (ProviderLogout, error) {
		return read(report, p, now)
	})
	l.Claims = report.Claims
	return l, err
}

// ReadEvent calls read with the wall clock to convert a verified message. If that clock is suspect, it also calls read
// with guarded time (the wall clock with jumps filtered out), and returns [node.ErrClock] if the outcomes differ.
func (c *Checker) ReadEvent(from *token.Issuer, read func(*revocation.Policy, int64) (ProviderLogout, error)) (ProviderLogout, error) {
	wall, believed := c.replica.Wall()
	l, err := read(c.Policy(), wall)
	if !believed {
		other, otherErr := read(c.Policy(), c.replica.Now())
		if (err == nil) != (otherErr == nil) || l.Ahead != other.Ahead {
			err = node.ErrClock
		}
	}
	l.Issuer = from
	return l, err
}

// IssuerSettings returns the settings of the issuers that are in force.
func (c *Checker) IssuerSettings() []*token.Issuer { return c.verifier.Issuers() }

// RefetchKeys has the key set of an issuer read soon, because its provider has reported a change.
func (c *Checker) RefetchKeys(issuer string) { c.verifier.Refetch(issuer) }

// Stored reports whether the revocation of an order is in force, whether or not the order has changed anything.
func Stored(r Result) bool { return r.Outcome != node.OutcomeAlreadyExpired }
