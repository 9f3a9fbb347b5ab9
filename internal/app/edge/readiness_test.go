package edge_test

import (
	"net/http"
	"testing"

	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/journal"
	"github.com/revokd/revokd/node"
)

// The probe of Kubernetes passes while a node gives verdicts, even if it takes no writes. /readyz needs both.
func TestReadyForChecks(t *testing.T) {
	t.Parallel()
	disk := &apitest.FaultyFS{FS: journal.OS()}
	full := apitest.Start(t, func(c *apitest.Setup) {
		c.Node.Durability, c.Node.Dir, c.Node.FS = node.DurabilityDisk, t.TempDir(), disk
	})
	disk.On.Store(true)
	defer disk.On.Store(false)
	if r := full.Post("Revoke", `{"match":{"claims":{"iss":"i","jti":"a"}}}`); r.Detail.GetKind() != "disk_full" {
		t.Fatalf("Revoke = %+v, want disk_full", r)
	}
	lonely := apitest.Start(t, func(c *apitest.Setup) { c.NoRun, c.Node.Cluster = true, &node.ClusterConfig{} })

	for _, test := range []struct {
		name string
		node *apitest.Fixture
		path string
		want int
	}{
		{"a full disk", full, "/readyz", http.StatusServiceUnavailable},
		{"a full disk", full, "/readyz?for=checks", http.StatusOK},
		{"no quorum", lonely, "/readyz?for=checks", http.StatusServiceUnavailable},
	} {
		if res, body := test.node.Get(test.path); res.StatusCode != test.want {
			t.Errorf("GET %s with %s = %d %s, want %d", test.path, test.name, res.StatusCode, body, test.want)
		}
	}
}
