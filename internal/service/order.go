package service

import (
	"context"
	"errors"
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
	ByMatch  Target = iota + 1 // Request.Match; if it has no issuer, the only possible one is added
	ByWho                      // Who, with the same rule for the issuer
	ByToken                    // Token, which is verified first
	ByLogout                   // Request as it is, from a verified [Logout]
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

// isRefresh recognises the refresh tokens of Keycloak, SimpleJWT and Flask-JWT-Extended.
func isRefresh(c *revocation.Claims) bool {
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
	Ahead  bool               // the provider's clock is so far ahead that the youngest tokens of the user may stay
}

// LogoutReader returns what a genuine message asks for at a time, in Unix milliseconds.
type LogoutReader func(r *token.Report, p *revocation.Policy, now int64) (Logout, error)

// ReadLogout verifies the signed message of a provider, and reads it by the wall clock. While that clock is not
// believed, guarded time must agree.
func (c *Checker) ReadLogout(ctx context.Context, raw string, read LogoutReader) (Logout, error) {
	report, err := c.verifier.VerifyReport(ctx, raw)
	if errors.Is(err, token.ErrMalformed) {
		if clean, unclear := revocation.Clean("token", raw); unclear == nil && clean != raw {
			report, err = c.verifier.VerifyReport(ctx, clean)
		}
	}
	if err != nil {
		return Logout{}, err
	}
	wall, believed := c.replica.Wall()
	l, err := read(report, c.Policy(), wall)
	if !believed {
		other, otherErr := read(report, c.Policy(), c.replica.Now())
		if (err == nil) != (otherErr == nil) || l.Ahead != other.Ahead {
			err = node.ErrClock
		}
	}
	l.Issuer, l.Claims = report.Entry, report.Claims
	return l, err
}
