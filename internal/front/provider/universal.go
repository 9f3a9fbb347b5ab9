package provider

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"slices"

	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/shared/transport/bearer"
	"github.com/revokd/revokd/internal/token"
)

// UniversalPath is where Okta asks for a Universal Logout (draft-parecki-oauth-global-token-revocation).
const UniversalPath = "/global-token-revocation"

var errWrongAudience = refusal.Bad("aud", "not_allowed", "",
	"the request is for another address than the logout_address of its issuer")

func (f *Front) readUniversal(ctx context.Context, h http.Header, body []byte) (service.ProviderLogout, error) {
	raw, _ := bearer.CutScheme(h.Get("Authorization"))
	read := func(t *token.Report, p *revocation.Policy, now int64) (service.ProviderLogout, error) {
		return universalLogout(t, body, p, now)
	}
	return f.checker.ReadLogout(ctx, raw, read)
}

// universalLogout returns the revocations that a Universal Logout request asks for. The token's signature does not
// cover the body, so another recipient of such tokens could replay one here with its own body. Therefore the audience
// must be this endpoint.
func universalLogout(
	t *token.Report, body []byte, p *revocation.Policy, now int64,
) (l service.ProviderLogout, err error) {
	var claims jsonObject
	switch {
	case t.Type != "global-token-revocation+jwt":
		return l, token.ErrType
	case json.Unmarshal([]byte(t.Payload), &claims) != nil:
		return l, token.ErrMalformed
	case t.Entry.LogoutAddress == "" || !slices.Contains(stringsOf(claims["aud"]), t.Entry.LogoutAddress):
		return l, errWrongAudience
	}
	issued, err := issuedAtIfUnexpired(claims, now)
	if err != nil {
		return l, err
	}

	var in struct {
		SubID   *subject `json:"sub_id"`
		Subject *subject `json:"subject"` // the name that older senders use
	}
	if json.Unmarshal(body, &in) != nil {
		return l, refusal.Bad("body", "malformed", "", "JSON with sub_id")
	}
	matches, err := subjectMatches(t, *cmp.Or(in.SubID, in.Subject, &subject{}), p)
	return cutoffLogout(service.ScopeUser, issued, now, matches...), err
}

// stringsOf decodes a JSON string or an array of strings.
func stringsOf(b json.RawMessage) []string {
	var one string
	if json.Unmarshal(b, &one) == nil {
		return []string{one}
	}
	var many []string
	_ = json.Unmarshal(b, &many) // on error, return what was decoded, if anything
	return many
}
