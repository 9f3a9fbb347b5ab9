package access

import (
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/shared/admission"
	"github.com/revokd/revokd/internal/shared/pki"
)

// The key "actions" in a credentials file lists the kinds of writes that a caller may make. Without the key the set is
// 0, which allows all of them. Parse refuses an empty or malformed value, because reading it as absent would give all
// rights.
func TestActionsFieldLimitsCallerOrIsRefused(t *testing.T) {
	const refused = admission.Actions(255) // not a real set: marks the cases that Parse must refuse
	for text, want := range map[string]admission.Actions{
		"":                                  0,
		"actions: [logout, block, unblock]": admission.OfApplications,
		"actions: Logout, wide":             admission.Logout | admission.Wide,
		"actions:\n    - block":             admission.Block,
		"actions: []":                       refused,
		"actions:":                          refused,
		`actions: ""`:                       refused,
		"actions: [wide]":                   refused,
		"actions: [logout, revoke]":         refused,
		"actions: {logout: true}":           refused,
	} {
		set, err := Parse([]byte("certificates:\n  - name: shop\n    "+text+"\n"), noon)
		if want == refused {
			if err == nil || !strings.Contains(err.Error(), "actions: ") {
				t.Errorf("Parse(%q) = %v, want an error about actions", text, err)
			}
			continue
		}

		shop := pki.Identity{Cluster: "c", Role: pki.RoleWriter, Name: "shop"}
		if got := set.Certificate(shop); err != nil || got.Actions != want {
			t.Errorf("Parse(%q) = %v, with actions %v; want nil and %v", text, err, got.Actions, want)
		}

		// Still reports whether a caller that was authenticated earlier has unchanged rights. For one from before there
		// was a file, that is true only if the file sets no actions.
		var noFile *Credentials
		unlimited := noFile.Certificate(shop)
		if got := set.Still(&unlimited, noon); got != (want == 0) {
			t.Errorf("with %q, Still(unlimited caller) = %t, want %t", text, got, want == 0)
		}
	}
}
