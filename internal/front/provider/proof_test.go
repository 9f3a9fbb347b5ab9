package provider

import (
	"net/http"
	"slices"
	"testing"
)

// A route's ProofHeaders are the headers that authenticate a provider's message, and the ones that a sidecar forwards.
// authHeadersOf keeps exactly those, so a message is treated the same with and without a sidecar. They include
// Authorization and the webhook signatures.
func TestReceiversSeeOnlyForwardedHeaders(t *testing.T) {
	for _, route := range new(Front).Routes() {
		h := http.Header{"Unlisted-Signature": {"x"}}
		for _, name := range route.ProofHeaders {
			h.Set(name, "x") // in canonical form, as net/http delivers it
		}

		seen := authHeadersOf(h)
		if len(seen) != len(route.ProofHeaders) || seen.Get("Unlisted-Signature") != "" {
			t.Errorf("%s: authHeadersOf = %v, want exactly %q", route.Path, seen, route.ProofHeaders)
		}
		for _, name := range []string{"Authorization", "Webhook-Signature", "Svix-Signature"} {
			if !slices.Contains(route.ProofHeaders, name) {
				t.Errorf("%s: ProofHeaders = %q, want %s among them", route.Path, route.ProofHeaders, name)
			}
		}
	}
}
