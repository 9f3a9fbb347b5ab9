package app

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/journal"
	"github.com/revokd/revokd/node"
)

// The data decides the name of a node, and a node does not start empty beside data that nobody uses.
func TestNameOfTheData(t *testing.T) {
	host, err := os.Hostname()
	if err != nil || !validName.MatchString(host) {
		t.Fatalf("the host %q is of no use for this test: %v", host, err)
	}
	alone, joins, memory := AgentConfig{}, AgentConfig{Cluster: gossip("n1:7956")}, AgentConfig{Node: node.Config{Durability: node.DurabilityMemory}}
	key := filepath.Join(t.TempDir(), "cluster.key")
	if err := os.WriteFile(key, []byte("00112233445566778899aabbccddeeff"), 0o600); err != nil {
		t.Fatal(err)
	}
	founds := AgentConfig{KeyFile: key, Cluster: gossip("n1:7956")}
	founds.Cluster.BootstrapExpect = 3
	for _, c := range []struct {
		of       string
		cfg      AgentConfig
		name     string
		data     string // nodes that have some; in use with !, of development with ?, with the key of the cluster as its own with +
		want     string // the name
		wantErrs string // what the refusal says
	}{
		{"an empty directory", alone, "", "", host, ""},
		{"an empty directory and a name", alone, "n1", "", "n1", ""},
		{"a container made anew", alone, "", "5c1f3a", "5c1f3a", ""},
		{"a host that has its data", alone, "", "5c1f3a " + host, host, ""},
		{"several containers", alone, "", "5c1f3a 77aa01", "", "5c1f3a (last written ; 77aa01 (last written ; --node-name"},
		{"a name beside its data", alone, "n1", "n1 n2", "n1", ""},
		{"a new name", alone, "n2", "n1", "", "no data; n1 (last written ; --node-name n1 to continue; another --data-dir"},
		{"a second node of a machine", alone, "n2", "n1!", "n2", ""},
		{"a second node without a name", alone, "", "n1!", host, ""},
		{"a trial before", alone, "", "dev? dev-2?", host, ""},
		{"a new node of a cluster", joins, "n2", "n1", "n2", ""},
		{"a new cluster", founds, "n1", "n2", "n1", ""},
		{"a node that ran alone", founds, "n1", "n1+", "n1", ""},
		{"a node that ran alone, by another name", founds, "n1", "web+ n2", "", "no data; web (last written ; --node-name web to continue"},
		{"a node that forgets", memory, "n2", "n1", "n2", ""},
		{"files of somebody else", alone, "", ".snapshots lost+found", host, ""},
	} {
		t.Run(c.of, func(t *testing.T) {
			c.cfg.DataDir, c.cfg.NodeName, c.cfg.Logger = filepath.Join(t.TempDir(), "data"), c.name, hclog.NewNullLogger()
			for name := range strings.FieldsSeq(c.data) {
				dir := filepath.Join(c.cfg.DataDir, strings.TrimRight(name, "!?+"))
				j, err := journal.Open(journal.Config{Dir: filepath.Join(dir, journalDir), RecordSize: 40})
				if err != nil {
					t.Fatal(err)
				}
				if strings.HasSuffix(name, "?") {
					if err := os.WriteFile(filepath.Join(dir, identityFile), nil, 0o600); err != nil {
						t.Fatal(err)
					}
				}
				if strings.HasSuffix(name, "+") {
					if err := os.Link(key, filepath.Join(dir, ownKeyFile)); err != nil {
						t.Fatal(err)
					}
				}
				if strings.HasSuffix(name, "!") {
					defer j.Close()
				} else if err := j.Close(); err != nil {
					t.Fatal(err)
				}
			}
			if err := os.MkdirAll(c.cfg.DataDir, 0o700); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(filepath.Join(c.cfg.DataDir, "gossip.key"), nil, 0o600); err != nil { // people keep other things there
				t.Fatal(err)
			}
			err := c.cfg.chooseNodeName()
			if c.wantErrs == "" {
				if err != nil || c.cfg.NodeName != c.want {
					t.Errorf("%q, %v; want %s", c.cfg.NodeName, err, c.want)
				}
				return
			}
			for want := range strings.SplitSeq(c.wantErrs, "; ") {
				if err == nil || !strings.Contains(err.Error(), want) {
					t.Errorf("%v: want %q", err, want)
				}
			}
		})
	}
}
