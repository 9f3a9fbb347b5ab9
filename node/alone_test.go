package node

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/revokd/revokd/cluster"
	"github.com/revokd/revokd/cluster/voters"
	"github.com/revokd/revokd/revocation"
)

// A cluster node counts as alone only if it bootstraps a cluster by itself and no other node has ever been part of
// that. It does not become alone by losing its peers.
func TestAloneOnlyIfNoOtherNodeEverJoined(t *testing.T) {
	one, two := []voters.Voter{{Name: "a"}}, []voters.Voter{{Name: "a"}, {Name: "b"}}
	for _, test := range []struct {
		name   string
		peers  string        // the contents of the peers file
		expect int           // ClusterConfig.BootstrapExpect
		list   voters.Config // the list of voters in force
		want   bool
	}{
		{"it is starting", "", 1, voters.Config{}, true},
		{"it has bootstrapped", "", 1, voters.Config{Number: 1, Voters: one}, true},
		{"its only peer is down", "127.0.0.1:1 b\n", 1, voters.Config{Number: 1, Voters: one}, false},
		{"it has taken the list of a cluster", "", 1, voters.Config{Number: 1, Voters: two}, false},
		{"its cluster has shrunk", "", 1, voters.Config{Number: 3, Voters: one}, false},
		{"it was restored", "", 1, voters.Config{Losses: 1, Number: 2, Voters: one}, false},
		{"it waits for the first voters", "", 3, voters.Config{}, false},
		{"it joins", "", 0, voters.Config{}, false},
	} {
		gossip := cluster.Config{Bind: "127.0.0.1:0", PeersFile: filepath.Join(t.TempDir(), "peers")}
		if err := os.WriteFile(gossip.PeersFile, []byte(test.peers), 0o600); err != nil {
			t.Fatalf("os.WriteFile: %v", err)
		}
		n, err := New(Config{
			Name: "a", Key: revocation.Key{1}, Durability: DurabilityMemory,
			Cluster: &ClusterConfig{Gossip: gossip, APIAddr: "127.0.0.1:1", BootstrapExpect: test.expect},
		})
		if err != nil {
			t.Fatalf("New: %v", err)
		}

		n.members.status.Store(&voters.Status{Config: test.list})
		if got := n.Alone(); got != test.want {
			t.Errorf("%s: Alone() = %v, want %v", test.name, got, test.want)
		}
		if err := n.Close(); err != nil {
			t.Errorf("Close: %v", err)
		}
	}
}
