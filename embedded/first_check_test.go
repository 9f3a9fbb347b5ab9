//go:build long

package embedded

import (
	"testing"

	"github.com/revokd/revokd/client/revokdauth"
)

// A check right after Start succeeds, although the client often connects before its node is ready or has become a
// voter. The test starts the node many times to hit that race.
func TestFirstCheckAfterStart(t *testing.T) {
	cfg := singleNodeConfig(t)
	for i := range 20 { // the first start, and restarts
		n, err := Start(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		v, err := revokdauth.New(n.Client, revokdauth.Config{Secret: jwtSecret})
		if err == nil {
			_, err = v.Verify(t.Context(), sign("alice"))
		}
		if err != nil {
			t.Errorf("Verify right after Start %d = %v, want nil: %+v", i, err, n.Status())
		}
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
