package service

import (
	"cmp"
	"context"
	"slices"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/token"
)

// A caller may state that it has verified a token. The node still tries the keys that it has at hand, but they do not
// decide. If one of them fits, the call is the same as without the statement: a token without a kid gets the id of that
// key, the key counts as proven, and the caller needs no right to name claims.

// statedOptions verify a token that the caller says it has verified.
var statedOptions = token.Options{CallerVerified: true, NoFetch: true}

// writeToken is a token in a request to write.
type writeToken struct {
	field  string // the name of the request's field, for errors
	raw    string
	stated bool // the caller says that it has verified the token
}

// verifyFor returns the token of a write by a caller.
func (c *Checker) verifyFor(
	ctx context.Context, by *access.Caller, in writeToken, mode refetchMode,
) (*token.Token, error) {
	// A statement may not suffice for a caller with grants, so it is worth waiting for a key that makes it needless.
	var signedErr error
	if !in.stated || by != nil && slices.ContainsFunc(by.Grants, isPartOfIssuer) {
		t, err := c.verifyToWrite(ctx, in.field, in.raw, mode)
		if !in.stated || t != nil {
			return t, err
		}
		signedErr = err
	}

	t, err := c.verify(ctx, in.field, in.raw, statedOptions, nil)
	if t != nil && t.KeyErr != nil {
		// Only signedErr tells whether a retry may find the key.
		t.KeyErr = cmp.Or(signedErr, refusal.InField(in.field, t.KeyErr))
	}
	return t, err
}

// isPartOfIssuer reports whether a grant names more than an issuer, such as a tenant.
func isPartOfIssuer(grant revocation.Match) bool {
	return !slices.Equal(grant.Names(), []string{"iss"})
}

// confineStated refuses a request that rests on a statement, as keyErr says, and has a match outside the caller's
// grants. The node lets such a match pass if it names the same token as the main one, but stated claims could name
// anybody's token.
func confineStated(by *access.Caller, r *revocation.Request, keyErr error) error {
	if keyErr == nil || by == nil || by.Admin {
		return nil
	}

	outside := func(m revocation.Match) bool { return !by.Granted(by.Respell(m)) }
	if !outside(r.Match) && slices.ContainsFunc(r.Also, outside) { // the node refuses a main match that is outside
		return refuseStatement(keyErr)
	}
	return nil
}

// refuseStatement returns the error for a caller that lacks the right to state that it has verified a token. It is the
// error that the call would get without the statement, so that a client handles both alike.
func refuseStatement(keyErr error) error {
	return refusal.Because(keyErr, "the credential is limited to a part of an issuer, so the node must verify this "+
		"token itself: give the node the key, or the credential a grant for the whole issuer")
}
