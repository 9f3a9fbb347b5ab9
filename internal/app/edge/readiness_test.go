package edge_test

import (
	"context"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/testkit/apitest"
)

// A node that can check but not write passes /readyz?fallback=true, unless another node is ready.
func TestReadOnlyNodeIsReadyOnlyAsFallback(t *testing.T) {
	t.Parallel()

	// A node with a full disk can still answer checks. It notices the full disk at its first write.
	disk := &apitest.FaultyFS{FS: journal.OS()}
	var peerReady atomic.Bool
	diskFull := apitest.Start(t, func(c *apitest.Setup) {
		c.Node.Durability = node.DurabilityDisk
		c.Node.Dir = t.TempDir()
		c.Node.FS = disk
		c.API.PeerReady = func(context.Context) bool { return peerReady.Load() }
	})
	disk.On.Store(true)
	defer disk.On.Store(false)
	if r := diskFull.Post("Revoke", `{"match":{"claims":{"iss":"i","jti":"a"}}}`); r.Detail.GetKind() != "disk_full" {
		t.Fatalf("Revoke = %+v, want disk_full", r)
	}

	// A node without a quorum cannot even answer checks, so it is no fallback.
	noQuorum := apitest.Start(t, func(c *apitest.Setup) { c.NoRun, c.Node.Cluster = true, &node.ClusterConfig{} })

	for _, test := range []struct {
		name string
		node *apitest.Fixture
		path string
		want int
	}{
		{"a full disk", diskFull, "/readyz", http.StatusServiceUnavailable},
		{"a full disk", diskFull, "/readyz?fallback=true", http.StatusOK},
		{"no quorum", noQuorum, "/readyz?fallback=true", http.StatusServiceUnavailable},
	} {
		if res, body := test.node.Get(test.path); res.StatusCode != test.want {
			t.Errorf("GET %s with %s = %d %s, want %d", test.path, test.name, res.StatusCode, body, test.want)
		}
	}

	peerReady.Store(true)
	if res, body := diskFull.Get("/readyz?fallback=true"); res.StatusCode != http.StatusServiceUnavailable {
		t.Errorf("GET /readyz?fallback=true with a full disk and a ready peer = %d %s, want 503", res.StatusCode, body)
	}
}
