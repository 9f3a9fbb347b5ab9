package service

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/revokd/revokd/node"
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/token"
)

// Order is a revocation, a block or an unblock as a caller has asked for it.
type Order struct {
	revocation.Request // the action, the times, the threshold and the reason

	Target  Target
	Who     *revocation.Who // with ByWho
	Token   string          // with ByToken
	Scope   Scope           // with ByToken and ByLogout
	Keeps   []Keep
	Comment string

	Err   error    // why the front cannot read the order; Write then refuses and records it
	Names []string // with Err: the names of the claims in the match, for the audit
}

// Target says which field of an [Order] names the tokens.
type Target uint8

// The targets. The zero Target is refused.
const (
	ByMatch   Target = iota + 1 // Request.Match; if it has no issuer, the only possible one is added
	ByWho                       // Who, with the same rule for the issuer
	ByToken                     // Token, which is verified first
	ByLogout                    // Request as it is, from a verified [Logout]
	ByRecords                   // Request.Records
)

// Scope says which tokens end together with a token.
type Scope uint8

// The scopes.
const (
	ScopeDefault Scope = iota // the token, or what a logout token names
	ScopeToken
	ScopeSession
	ScopeUser
	ScopeRefresh // the token is a refresh token: its session if it has one, and otherwise the token
	ScopeByType  // ScopeRefresh if the token calls itself a refresh token, and otherwise the token
)

// IsRefresh recognises the refresh tokens of Keycloak, SimpleJWT and Flask-JWT-Extended.
func IsRefresh(c *revocation.Claims) bool {
	for _, name := range []string{"typ", "token_type", "type"} {
		if text, _ := c.Lookup(name).AsString(); strings.EqualFold(text, "refresh") {
			return true
		}
	}
	return false
}

// Keep names a token or a session that a cutoff spares.
type Keep struct {
	Kind  KeepKind
	Value string
}

// KeepKind says what the value of a [Keep] is.
type KeepKind uint8

// The kinds of keeps. The zero KeepKind is refused.
const (
	KeepToken KeepKind = iota + 1
	KeepSession
	KeepJTI
)

// Logout is what a message of an identity provider asks for.
type Logout struct {
	Issuer *token.Issuer      // the sender; nil if the message is not genuine
	Claims *revocation.Claims // of the message, if it is a token
	Orders []Order            // may be empty: most events log nobody out
	Ends   []int              // where the orders of each event end, if the events have nothing to do with each other
	Ahead  bool               // the provider's clock is so far ahead that the youngest tokens of the user may stay
}

// Add adds what another event of the same message asks for.
func (l *Logout) Add(other Logout) {
	l.Orders, l.Ahead = append(l.Orders, other.Orders...), l.Ahead || other.Ahead
}

// ErrAhead is for a logout with [Logout.Ahead]. The same message does all that it says when the time has come.
var ErrAhead = fmt.Errorf("%w: that of the identity provider is too far ahead of it", node.ErrClock)

// LogoutReader returns what a genuine message asks for at a time, in Unix milliseconds.
type LogoutReader func(r *token.Report, p *revocation.Policy, now int64) (Logout, error)

// ReadLogout verifies the signed message of a provider, and reads it as [Checker.ReadEvent] does.
func (c *Checker) ReadLogout(ctx context.Context, raw string, read LogoutReader) (Logout, error) {
	return c.readSigned(ctx, raw, c.verifier.VerifyReport, read)
}

// ReadAction is [Checker.ReadLogout] for an action of Keycloak, which names no issuer.
func (c *Checker) ReadAction(ctx context.Context, raw string, read LogoutReader) (Logout, error) {
	return c.readSigned(ctx, raw, c.verifier.VerifyAction, read)
}

func (c *Checker) readSigned(
	ctx context.Context, raw string, verify func(context.Context, string) (*token.Report, error), read LogoutReader,
) (Logout, error) {
	report, err := verify(ctx, raw)
	if errors.Is(err, token.ErrMalformed) {
		if clean, unclear := revocation.Clean("token", raw); unclear == nil && clean != raw {
			report, err = verify(ctx, clean)
		}
	}
	if err != nil {
		return Logout{}, err
	}
	l, err := c.ReadEvent(report.Entry, func(p *revocation.Policy, now int64) (Logout, error) {
		return read(report, p, now)
	})
	l.Claims = report.Claims
	return l, err
}

// ReadEvent reads a genuine message by the wall clock. While that clock is not believed, guarded time must agree.
func (c *Checker) ReadEvent(from *token.Issuer, read func(*revocation.Policy, int64) (Logout, error)) (Logout, error) {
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
