package app

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/app/edge"
	"github.com/revokd/revokd/internal/clustersecret"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

func singleNodeConfig(t *testing.T) (cfg AgentConfig, dir string) {
	cfg = AgentConfig{NodeName: "n1", APIAddr: "127.0.0.1:0", DataDir: t.TempDir()}
	cfg.Domain.NoIssuer = true
	return cfg, filepath.Join(cfg.DataDir, "n1")
}

// expectReady starts a node, waits until it is ready, and stops it.
func expectReady(t *testing.T, cfg AgentConfig) {
	t.Helper()
	withAgent(t, cfg, func(revokdv1connect.RevocationServiceClient) {})
}

// expectRefusal fails the test unless the node refuses to start, with an error that contains want.
func expectRefusal(t *testing.T, cfg AgentConfig, want string) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	cfg.Listening = func(string) { cancel() }
	if err := Agent(ctx, cfg); err == nil || !strings.Contains(err.Error(), want) {
		t.Fatalf("Agent() = %v, want an error with %q", err, want)
	}
}

func removeAll(t *testing.T, dir string, patterns ...string) {
	t.Helper()
	for _, pattern := range patterns {
		for _, path := range must(filepath.Glob(filepath.Join(dir, pattern))) {
			if err := os.RemoveAll(path); err != nil {
				t.Fatal(err)
			}
		}
	}
}

func repair(t *testing.T, dir string) {
	t.Helper()
	if report, err := (Data{Path: dir}).Repair(t.Context(), time.Now()); err != nil || !report.Repaired {
		t.Fatalf("Repair() = %+v, %v; want a repair", report, err)
	}
}

// A single node that has lost its journal does not start, however often it is tried, until a repair accepts the loss.
// That covers one loss only.
func TestSingleNodeRefusesLostJournal(t *testing.T) {
	t.Parallel()
	cfg, dir := singleNodeConfig(t)
	expectReady(t, cfg)
	for _, lost := range [][]string{
		{journalDir},
		{journalDir, auditDir},
		{journalDir, generatedKeyFile},
		{"journal/FORMAT", "journal/*/*"}, // a clean-up job leaves the directories
	} {
		removeAll(t, dir, lost...)
		for range 2 {
			expectRefusal(t, cfg, "`revokd journal repair ")
		}
		repair(t, dir)
		expectReady(t, cfg)
	}
}

// A node that has never had a journal has lost none.
func TestNoJournalYetIsNoLoss(t *testing.T) {
	t.Parallel()
	t.Run("the first start has failed", func(t *testing.T) {
		cfg, dir := singleNodeConfig(t)
		failing := cfg
		failing.Node.Store.MaxBytes = 1 // refused after the key is made
		expectRefusal(t, failing, "node n1")
		must(os.Stat(filepath.Join(dir, generatedKeyFile)))
		expectReady(t, cfg)
	})
	t.Run("it has run in memory", func(t *testing.T) {
		cfg, _ := singleNodeConfig(t)
		inMemory := cfg
		inMemory.Node.Durability = node.DurabilityMemory
		expectReady(t, inMemory)
		expectReady(t, cfg)
	})
	t.Run("the audit directory is mounted", func(t *testing.T) {
		cfg, dir := singleNodeConfig(t)
		if err := os.MkdirAll(filepath.Join(dir, auditDir), 0o700); err != nil {
			t.Fatal(err)
		}
		expectReady(t, cfg)
	})
}

// A node of a cluster that has lost its journal waits for others, also after a restart, and forms no empty cluster
// until a repair accepts the loss. The repair needs no stop, because a pod has no other place to run it.
func TestLostJournalFormsNoCluster(t *testing.T) {
	t.Parallel()
	cfg, dir := singleNodeConfig(t)
	cfg.KeyFile = writeFile(t, filepath.Join(t.TempDir(), "key"), "00112233445566778899aabbccddeeff")
	cfg.Cluster.Gossip.Bind, cfg.Cluster.BootstrapExpect = "127.0.0.1:0", 1
	expectReady(t, cfg)
	removeAll(t, dir, journalDir)

	whileWaiting := func(use func(*edge.Edge)) {
		ctx, cancel := context.WithCancel(t.Context())
		assembled, done := make(chan *edge.Edge, 1), make(chan error, 1)
		cfg := cfg
		cfg.Assembled = func(e *edge.Edge) { assembled <- e }
		go func() { done <- Agent(ctx, cfg); close(assembled) }()
		if e, ok := <-assembled; ok {
			eventually(t, "the node reports the loss", func() bool {
				return strings.Contains(strings.Join(e.WaitingFor(), ""), "has lost its journal")
			})
			use(e)
		}
		cancel()
		if err := <-done; err != nil {
			t.Fatalf("Agent() = %v, want nil", err)
		}
	}
	whileWaiting(func(*edge.Edge) {})

	single := cfg
	single.Cluster = ClusterConfig{}
	expectRefusal(t, single, "has lost its journal")

	whileWaiting(func(e *edge.Edge) {
		repair(t, dir)
		eventually(t, "the node is ready", func() bool { return len(e.WaitingFor()) == 0 })
	})
}

// A new node with a cluster's keys starts only if it is told of the others, or that there are none. One that has data
// goes on.
func TestNewNodeWithSecretNeedsJoin(t *testing.T) {
	t.Parallel()
	secret := writeFile(t, filepath.Join(t.TempDir(), "secret"), clustersecret.New([16]byte{1}))
	for _, state := range []func(*AgentConfig){
		func(c *AgentConfig) { c.Alone = true },
		func(c *AgentConfig) { c.Cluster.Gossip.Bind, c.Cluster.BootstrapExpect = "127.0.0.1:0", 1 },
	} {
		cfg, _ := singleNodeConfig(t)
		cfg.ClusterSecretFile = secret
		expectRefusal(t, cfg, "add --bootstrap-expect 1")
		if left := must(os.ReadDir(cfg.DataDir)); len(left) > 0 {
			t.Errorf("the refused start has left %v, want nothing", left)
		}

		stated := cfg
		state(&stated)
		expectReady(t, stated)
		expectReady(t, cfg)
	}

	cfg, _ := singleNodeConfig(t)
	cfg.Cluster.GossipKeyFile = secret
	expectRefusal(t, cfg, "add --bootstrap-expect 1")
}
