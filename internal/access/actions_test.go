package access

import (
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/shared/admission"
	"github.com/revokd/revokd/internal/shared/pki"
)

// A field that was meant as a limit never gives all rights.
func TestActionsInAFile(t *testing.T) {
	const refused = admission.Actions(255)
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
				t.Errorf("%q: %v", text, err)
			}
			continue
		}
		shop := pki.Identity{Cluster: "c", Role: pki.RoleWriter, Name: "shop"}
		got, unlimited := set.Certificate(shop), (*Credentials)(nil).Certificate(shop)
		if err != nil || got.Actions != want || set.Still(&unlimited, noon) != (want == 0) {
			t.Errorf("%q: %v, %v", text, got.Actions, err)
		}
	}
}
