package admin_test

import (
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/testkit/apitest"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// Identity sends the digests (keyed hashes) of the node's settings to other nodes, but not to client replicas, which
// have the role subscriber. The settings include JWT secrets, and a replica has the key of the hashes, so it could test
// guesses of a secret against them.
func TestDigestsAreNotForReplicas(t *testing.T) {
	t.Parallel()
	f := apitest.StartTLS(t, func(c *apitest.Setup) {
		c.API.Identity = func() *revokdv1.IdentityResponse { return new(revokdv1.IdentityResponse) }
		c.Node.Digests = func([]byte) map[string]string { return map[string]string{"keys": "digest"} }
	})
	for role, want := range map[pki.Role]bool{pki.RoleSubscriber: false, pki.RoleNode: true} {
		f.As(f.Source(t, role, "a-"+string(role)).ClientConfig(""))
		res, body := f.Send("POST", "/revokd.v1.ClusterService/Identity", "application/json", "{}")
		if res.StatusCode != 200 || strings.Contains(body, "digest") != want {
			t.Errorf("Identity as %s = %s: %s, want 200, with digests: %t", role, res.Status, body, want)
		}
	}
}
