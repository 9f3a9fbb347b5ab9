package app

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/node"
)

// A node without --node-name takes the name of the existing data. It refuses to start empty next to the data of a
// stopped node, unless it needs no local data.
func TestNodeNameFollowsExistingData(t *testing.T) {
	host, err := os.Hostname()
	if err != nil || !nodeNamePattern.MatchString(host) {
		t.Fatalf("os.Hostname() = %q, %v, want a valid node name", host, err)
	}
	alone := AgentConfig{}
	joins := AgentConfig{Cluster: joinConfig("n1:7956")}
	memory := AgentConfig{Node: node.Config{Durability: node.DurabilityMemory}}
	key := filepath.Join(t.TempDir(), "cluster.key")
	if err := os.WriteFile(key, []byte("00112233445566778899aabbccddeeff"), 0o600); err != nil {
		t.Fatal(err)
	}
	newCluster := AgentConfig{KeyFile: key, Cluster: joinConfig("n1:7956")}
	newCluster.Cluster.BootstrapExpect = 3

	for _, c := range []struct {
		desc string
		cfg  AgentConfig
		name string // --node-name
		// data lists the nodes that have a journal. ":running" marks a node that is running, ":dev" a dev node, and
		// ":single" a former single node whose key is now that of the cluster.
		data     string
		want     string // the chosen name
		wantErrs string // parts of the error, separated by "; "
	}{
		{desc: "an empty directory", cfg: alone, want: host},
		{desc: "an empty directory and a name", cfg: alone, name: "n1", want: "n1"},
		{desc: "a recreated container", cfg: alone, data: "5c1f3a", want: "5c1f3a"},
		{desc: "a host that has its data", cfg: alone, data: "5c1f3a " + host, want: host},
		{
			desc: "several containers", cfg: alone, data: "5c1f3a 77aa01",
			wantErrs: "5c1f3a (last written ; 77aa01 (last written ; --node-name",
		},
		{desc: "a name beside its data", cfg: alone, name: "n1", data: "n1 n2", want: "n1"},
		{
			desc: "a new name", cfg: alone, name: "n2", data: "n1",
			wantErrs: "no data; n1 (last written ; --node-name n1 to continue; another --data-dir",
		},
		{desc: "a second node of a machine", cfg: alone, name: "n2", data: "n1:running", want: "n2"},
		{desc: "a second node without a name", cfg: alone, data: "n1:running", want: host},
		{desc: "data of dev nodes", cfg: alone, data: "dev:dev dev-2:dev", want: host},
		{desc: "a new node of a cluster", cfg: joins, name: "n2", data: "n1", want: "n2"},
		{desc: "a new cluster", cfg: newCluster, name: "n1", data: "n2", want: "n1"},
		{desc: "a node that ran alone", cfg: newCluster, name: "n1", data: "n1:single", want: "n1"},
		{
			desc: "a node that ran alone, by another name", cfg: newCluster, name: "n1", data: "web:single n2",
			wantErrs: "no data; web (last written ; --node-name web to continue",
		},
		{desc: "a node in memory", cfg: memory, name: "n2", data: "n1", want: "n2"},
		{desc: "unrelated directories", cfg: alone, data: ".snapshots lost+found", want: host},
	} {
		t.Run(c.desc, func(t *testing.T) {
			c.cfg.DataDir = filepath.Join(t.TempDir(), "data")
			c.cfg.NodeName = c.name
			c.cfg.Logger = hclog.NewNullLogger()
			for word := range strings.FieldsSeq(c.data) {
				name, kind, _ := strings.Cut(word, ":")
				dir := filepath.Join(c.cfg.DataDir, name)
				j, err := journal.Open(journal.Config{Dir: filepath.Join(dir, journalDir), RecordSize: 40})
				if err != nil {
					t.Fatal(err)
				}
				if kind == "dev" {
					if err := os.WriteFile(filepath.Join(dir, identityFile), nil, 0o600); err != nil {
						t.Fatal(err)
					}
				}
				if kind == "single" {
					if err := os.Link(key, filepath.Join(dir, generatedKeyFile)); err != nil {
						t.Fatal(err)
					}
				}
				if kind == "running" {
					defer j.Close()
				} else if err := j.Close(); err != nil {
					t.Fatal(err)
				}
			}

			// Unrelated files in the data directory must be ignored.
			if err := os.MkdirAll(c.cfg.DataDir, 0o700); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(filepath.Join(c.cfg.DataDir, "gossip.key"), nil, 0o600); err != nil {
				t.Fatal(err)
			}

			err := c.cfg.chooseNodeName()
			if c.wantErrs == "" {
				if err != nil || c.cfg.NodeName != c.want {
					t.Errorf("chooseNodeName() chooses %q with error %v, want %s", c.cfg.NodeName, err, c.want)
				}
				return
			}
			for want := range strings.SplitSeq(c.wantErrs, "; ") {
				if err == nil || !strings.Contains(err.Error(), want) {
					t.Errorf("chooseNodeName() = %v, want an error with %q", err, want)
				}
			}
		})
	}
}
