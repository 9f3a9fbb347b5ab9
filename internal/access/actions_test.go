package access

import (
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/shared/admission"
	"github.com/revokd/revokd/internal/shared/pki"
)

// The field actions limits a caller. An empty or malformed value is refused, because reading it as absent would give
// all rights.
func TestParseActionsField(t *testing.T) {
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
				t.Errorf("Parse(%q) = %v, want an error about actions", text, err)
			}
			continue
		}

		// A caller that was authenticated without limits keeps its rights only if the file sets none.
		shop := pki.Identity{Cluster: "c", Role: pki.RoleWriter, Name: "shop"}
		got, unlimited := set.Certificate(shop), (*Credentials)(nil).Certificate(shop)
		if err != nil || got.Actions != want || set.Still(&unlimited, noon) != (want == 0) {
			t.Errorf("Parse(%q) = %v, with actions %v and Still(unlimited) = %t; want nil, %v and %t",
				text, err, got.Actions, set.Still(&unlimited, noon), want, want == 0)
		}
	}
}
