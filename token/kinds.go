package token

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"

	"github.com/revokd/revokd/revocation"
)

// others lists types of tokens that report something to a service and give nobody access. Many people may have seen such a token, so it must not pass as an
// access token (RFC 8725, section 3.12).
var others = []string{"logout+jwt", "secevent+jwt", "dpop+jwt", "global-token-revocation+jwt", "token-introspection+jwt"}

// Report is a genuine token that tells a service something, such as a logout token.
type Report struct {
	Token
	Type  string  // typ of its header, in small letters and without "application/"; empty: none
	Entry *Issuer // that it was verified by; not to be changed
}

// VerifyReport verifies the signature of a token that [Verifier.Verify] refuses with [ErrKind]. What it says of itself is for the caller to judge, times,
// type and audience included: each standard has its own rules. Whoever takes it for more than a report lets in what anybody may have seen.
//
// Most reports are sent only once. So if the key is not known, VerifyReport waits until the set may be fetched again.
func (v *Verifier) VerifyReport(ctx context.Context, raw string) (*Report, error) {
	p, err := parse(raw)
	if err != nil {
		return nil, err
	}
	i, err := v.issuers.Load().of(p.claims)
	if err != nil {
		return nil, err
	}
	if !slices.Contains(i.Algorithms, p.alg) {
		return nil, ErrAlgorithm
	}
	if _, err := i.signer(ctx, p, true); err != nil {
		return nil, err
	}
	return i.report(p, p.claims.Issuer()), nil
}

func (i *issuer) report(p *parsed, name string) *Report {
	t := Token{Claims: p.claims, Issuer: name, User: i.user(p.claims), Payload: string(p.payload)}
	return &Report{Token: t, Type: canonicalType(p.typ), Entry: &i.Issuer}
}

// isOther reports whether a genuine token is not an access token. If the settings of its issuer list the type, it is accepted.
func (i *issuer) isOther(p *parsed) bool {
	typ := canonicalType(p.typ)
	return slices.Contains(others, typ) && !slices.Contains(i.Types, typ) || p.reports()
}

// reports recognises security events, including logout tokens, by their claim events, which must be an object (RFC 8417, section 2.2).
func (p *parsed) reports() bool {
	if p.claims.Lookup("events").Kind() != revocation.KindUnusable {
		return false
	}
	var members map[string]json.RawMessage // a struct would accept "EVENTS" for events
	return json.Unmarshal(p.payload, &members) == nil && bytes.HasPrefix(members["events"], []byte("{"))
}
