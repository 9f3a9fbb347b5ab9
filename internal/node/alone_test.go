package node

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/revokd/revokd/cluster"
	"github.com/revokd/revokd/cluster/voters"
	"github.com/revokd/revokd/internal/revocation"
)

// A cluster node counts as alone only if it bootstraps a cluster by itself and no other node has ever been part of
// that. It does not become alone by losing its peers.
func TestAloneOnlyIfNoOtherNodeEverJoined(t *testing.T) {
	one, two := []voters.Voter{{Name: "a"}}, []voters.Voter{{Name: "a"}, {Name: "b"}}
	for _, test := range []struct {
		name   string
		peers  string        // the contents of the peers file
		expect int           // ClusterConfig.BootstrapExpect
		list   voters.Config // the list of voters in force; its Number counts the versions
		want   bool
	}{
		{name: "alone while it bootstraps by itself", expect: 1, want: true},
		{name: "alone after it has bootstrapped", expect: 1, list: voters.Config{Number: 1, Voters: one}, want: true},
		{
			name:  "not alone if it has had a peer, which is down",
			peers: "127.0.0.1:1 b\n", expect: 1, list: voters.Config{Number: 1, Voters: one},
		},
		{name: "not alone with a second voter", expect: 1, list: voters.Config{Number: 1, Voters: two}},
		{name: "not alone if its cluster has shrunk to it", expect: 1, list: voters.Config{Number: 3, Voters: one}},
		{name: "not alone after a restore", expect: 1, list: voters.Config{Losses: 1, Number: 2, Voters: one}},
		{name: "not alone while it waits for three first voters", expect: 3},
		{name: "not alone while it joins a cluster", expect: 0},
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
