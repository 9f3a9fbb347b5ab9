package service

import (
	"context"
	"slices"
	"time"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/node"
	"github.com/revokd/revokd/revocation"
)

// The methods of this file are for the console. They need the Checker of a node.

// Claims returns the claims of the token that was explained. They are made up if the question had ids.
func (e *Explanation) Claims() *revocation.Claims { return e.claims }

// addClaims gives made-up tokens the claims of matches.
func addClaims(tokens []revocation.Claims, with []revocation.Match) {
	for i := range tokens {
		for _, m := range with {
			for _, name := range m.Names() {
				value, _ := m.Get(name)
				_ = tokens[i].Set(name, value) // a match has valid names and no lists
			}
		}
	}
}

// EachStanding calls fn for the rules that also refuse later logins, until fn returns false. It reads all records.
func (c *Checker) EachStanding(fn func(revocation.Standing) bool) { c.node.EachStanding(fn) }

// Stands reports whether the rule with a fingerprint is in force, and refuses later logins.
func (c *Checker) Stands(f revocation.Fingerprint) bool {
	_, ok := c.node.Standing(f)
	return ok
}

// AfterCutoff is [node.Node.AfterCutoff].
func (c *Checker) AfterCutoff(m revocation.Match) revocation.Outlook { return c.node.AfterCutoff(m) }

// Fresh reports whether the node is sure to know what a majority has acknowledged a moment ago.
func (c *Checker) Fresh() bool { return c.node.FreshFor() > 0 }

// signInIssuer is the issuer in the revocation of a sign-in. The revocation looks like that of a token, so that checks
// need no further shape.
const signInIssuer = "revokd:console"

// SignedOut reports whether the node knows that a sign-in has ended. Only [Writer.SignOut] ends one, and no rule for
// all tokens does.
func (c *Checker) SignedOut(id string) bool {
	var claims revocation.Claims
	_ = claims.Set("iss", revocation.String(signInIssuer)) // the names are valid
	_ = claims.Set("jti", revocation.String(id))
	_, steps := c.node.Explain(&claims)
	for _, s := range steps {
		if s.Found != nil && s.Found.Class == revocation.ClassDeny && slices.Contains(s.Shape.Names, "jti") {
			return true
		}
	}
	return false
}

// Limits of [Writer.SignOut].
const (
	signOutPatience   = 3 * time.Second // for the other nodes
	signOutsOfReaders = 5               // in a second, for each name
)

// SignOut ends a sign-in for a time, and waits for all nodes. Every caller may end the own sign-in, whatever the role
// and the grants. Errors are those of [Writer.Write].
func (w *Writer) SignOut(ctx context.Context, by Call, id string, left time.Duration) (Receipt, error) {
	values := map[string]revocation.Value{"jti": revocation.String(id)}
	if !w.node.Policy().Together {
		values["iss"] = revocation.String(signInIssuer)
	}
	o := Order{Target: ByLogout}
	o.Match, o.Err = revocation.NewMatch(values)
	o.ExpiresAt, o.Reason = max(w.checker.Clocks())+left.Milliseconds(), revocation.ReasonLogout
	if by.Caller != nil {
		free := *by.Caller
		if free.Grants, free.Actions, free.Records = nil, 0, 0; !free.Has(access.Writers) {
			free.Rate = signOutsOfReaders
		}
		by.Caller = &free
	}
	var options Options
	options.Ack, options.AckTimeout = node.AckAll, signOutPatience
	results, receipt, err := w.Write(ctx, by, []Order{o}, options)
	if err == nil {
		err = results[0].Err
	}
	return receipt, err
}
