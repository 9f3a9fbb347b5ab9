package node

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/revokd/revokd/cluster"
	"github.com/revokd/revokd/cluster/voters"
	"github.com/revokd/revokd/revocation"
)

func TestAlone(t *testing.T) {
	one, two := []voters.Voter{{Name: "a"}}, []voters.Voter{{Name: "a"}, {Name: "b"}}
	for _, test := range []struct {
		name, peers string
		expect      int
		list        voters.Config
		want        bool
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
			t.Errorf("%s: alone %v", test.name, got)
		}
		if err := n.Close(); err != nil {
			t.Errorf("Close: %v", err)
		}
	}
}
