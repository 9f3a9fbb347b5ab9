package token

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"

	"github.com/revokd/revokd/internal/revocation"
)

// nonAccessTypes lists the typ values of tokens that report an event or prove something, and grant no access. Many
// parties may have seen such a token, so it must not be accepted as an access token (RFC 8725, section 3.12).
var nonAccessTypes = []string{
	"logout+jwt", "secevent+jwt", "dpop+jwt", "global-token-revocation+jwt", "token-introspection+jwt",
}

// reportOptions verify a [Report]. A rejected one must not count against the keys, because anybody can post one, and it
// may be tried on several issuers.
var reportOptions = Options{Recheck: true, awaitRateLimit: true}

// Report is a token with a valid signature that reports an event, such as a logout token.
type Report struct {
	Token
	Type  string  // typ of its header, in lower case and without "application/"; empty if there is no typ
	Entry *Issuer // the configured issuer that verified it; must not be changed
}

// VerifyReport verifies only the signature of a token that [Verifier.Verify] rejects with [ErrKind]. The caller must
// validate times, type and audience, because each standard has its own rules. A Report must never grant access: many
// parties may have seen the token.
//
// A provider usually sends a report only once, so it must not be lost because its key is new. If no known key has
// signed the token, VerifyReport waits until the rate limit allows a refetch of the key set. If ctx is done before that
// refetch, the error matches [ErrKeysUnavailable].
func (v *Verifier) VerifyReport(ctx context.Context, raw string) (*Report, error) {
	p, err := parse(raw)
	if err != nil {
		return nil, err
	}
	i, err := v.issuers.Load().forToken(p.claims)
	if err != nil {
		return nil, err
	}
	if _, err := v.verifySignature(ctx, i, p, reportOptions); err != nil {
		return nil, err
	}
	return i.newReport(p, p.claims.Issuer()), nil
}

func (i *issuer) newReport(p *parsedToken, name string) *Report {
	t := p.token(UserOf(p.claims, i.userClaim))
	t.Issuer = name
	return &Report{Token: *t, Type: p.typ, Entry: &i.Issuer}
}

// isNonAccessToken reports whether a token is a security event or has one of the nonAccessTypes. A typ that the issuer
// lists in Types does not count as such.
func (i *issuer) isNonAccessToken(p *parsedToken) bool {
	return slices.Contains(nonAccessTypes, p.typ) && !slices.Contains(i.Types, p.typ) || p.isSecurityEvent()
}

// isSecurityEvent reports whether the token has a claim "events" that is a JSON object. That marks security events,
// including logout tokens (RFC 8417, section 2.2).
func (p *parsedToken) isSecurityEvent() bool {
	if p.claims.Lookup("events").Kind() != revocation.KindUnusable {
		return false
	}
	var members map[string]json.RawMessage // a struct would accept "EVENTS" for events
	return json.Unmarshal(p.payload, &members) == nil && bytes.HasPrefix(members["events"], []byte("{"))
}
