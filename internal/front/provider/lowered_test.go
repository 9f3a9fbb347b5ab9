package provider_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/front/provider"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/internal/token"
)

// A token that is revoked while the maximum token lifetime is lowered stays revoked after the lifetime is raised again.
func TestRevocationOutlastsTemporarilyLoweredLifetime(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	f := apitest.WithIssuers(t, token.Issuer{Name: apitest.AppIssuer, MaxTokenLifetime: 100 * day})
	setMaxLifetime := func(d time.Duration) {
		s := revocation.Settings{MaxTokenLifetime: d, OneDate: true}
		p := revocation.Policy{Issuers: map[string]revocation.Settings{apitest.AppIssuer: s}}
		if err := f.Node.SetPolicy(t.Context(), p); err != nil {
			t.Fatal(err)
		}
	}

	// These tokens have no exp, so the maximum lifetime alone decides how long they are accepted.
	signaled, revoked := apitest.Sign(t, `{"jti":"key-1","exp":null}`), apitest.Sign(t, `{"jti":"key-2","exp":null}`)

	// While the lifetime is an hour, revoke one token by a Shared Signals event and the other through the API.
	setMaxLifetime(time.Hour)
	event := apitest.Sign(t, fmt.Sprintf(`{"header":{"typ":"secevent+jwt"},"iat":%d,"exp":null,`+
		`"sub_id":{"iss":%q,"format":"jwt_id","jti":"key-1"},`+
		`"events":{"https://schemas.openid.net/secevent/caep/event-type/session-revoked":{}}}`,
		apitest.Noon.Unix(), apitest.AppIssuer))
	f.ServeFrom("POST", "203.0.113.9:443", "shop.example", provider.SignalsPath, event)
	f.Post("Revoke", fmt.Sprintf(`{"token":%q,"expiresAt":%q}`, revoked, apitest.Noon.Add(day).Format(time.RFC3339)))
	// Restore the lifetime, and go to a time at which both tokens would otherwise be valid.
	setMaxLifetime(100 * day)

	f.Advance(50 * day)
	for name, raw := range map[string]string{"signaled": signaled, "revoked": revoked} {
		if got := f.Post("Check", `{"token":"`+raw+`"}`).Field("verdict"); got != "VERDICT_REVOKED" {
			t.Errorf("Check of the %s token = %s, want VERDICT_REVOKED", name, got)
		}
	}
}
