package app

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/node"
)

// chooseNodeName chooses the node's name, which is also the name of its data directory.
//
// The default is the host name, which changes when a container is recreated. A node that started empty for that reason
// would accept revoked tokens. So a node without --node-name adopts the name of the existing data, and a node without
// data refuses to start next to another node's abandoned data. Neither applies to a node that joins an existing
// cluster, because it gets the revocations from its peers; if that cluster turns out not to exist, see
// [node.ClusterConfig.Siblings]. The exception is a node with a cluster secret: it may be a former single node that was
// merely given --join, and then no peer has its revocations.
func (c *AgentConfig) chooseNodeName() error {
	named := c.NodeName != ""
	switch {
	case named && !nodeNamePattern.MatchString(c.NodeName):
		return errBadName
	case !named && c.Dev:
		c.NodeName = "dev"
	case !named:
		host, err := os.Hostname()
		if err != nil {
			return fmt.Errorf("--node-name: missing, and the host name is unknown: %w", err)
		}
		c.NodeName = host
	}

	// Keep that name if the node needs no local data, or already has a journal under the name.
	joins := len(c.Cluster.Gossip.Seeds) > 0
	if c.Dev || joins && c.Cluster.BootstrapExpect == 0 && !c.hasSecret() ||
		c.Node.Durability == node.DurabilityMemory {
		return c.validateDefaultName(named)
	}
	if own, _, err := journal.InUse(filepath.Join(c.DataDir, c.NodeName, journalDir)); own || err != nil {
		// An error of InUse can be ignored here, because opening the journal reports it later.
		return c.validateDefaultName(named)
	}

	// The node would start empty. Look for data that it may have written under another name.
	stopped, err := stoppedNodes(c.DataDir)
	// A node that joins others needs local data only if it used to be a single node, so ignore all other data.
	if joins {
		stopped = slices.DeleteFunc(stopped, func(d stoppedNode) bool { return !c.isFormerSingleNode(d.name) })
	}
	switch {
	case err != nil:
		return fmt.Errorf("--data-dir: %w", err)
	case len(stopped) == 0:
		return c.validateDefaultName(named)
	case len(stopped) == 1 && !named:
		c.Logger.Info("the node uses the name of the existing data", "name", stopped[0].name, "host", c.NodeName)
		c.NodeName = stopped[0].name
		return nil
	}

	var names []string
	for _, d := range stopped {
		names = append(names, fmt.Sprintf("%s (last written %s)", d.name, d.written.UTC().Format(time.RFC3339)))
	}
	return fmt.Errorf("--node-name: conflict: node %s has no data in %s, but there is data of %s. If the node started empty, revoked tokens would be active. "+
		"Use --node-name %s to continue with that data, or another --data-dir to start without it", c.NodeName,
		c.DataDir, strings.Join(names, ", "), stopped[0].name)
}

// siblingJournals returns the journals of the other nodes in the data directory, by name. A dev node ignores them.
func (c *AgentConfig) siblingJournals() map[string]string {
	journals := map[string]string{}
	names, _ := Data{DataDir: c.DataDir}.nodeNames() // a new machine has no directory yet
	for _, name := range names {
		if name != c.NodeName && !c.Dev {
			journals[name] = filepath.Join(c.DataDir, name, journalDir)
		}
	}
	return journals
}

// isFormerSingleNode reports whether the named data directory belongs to a former single node that is now becoming this
// cluster member. With --key-file, that is so if the file holds the key which that node generated. With a cluster
// secret, any former single node counts, and a mismatch of the keys is reported later during startup.
func (c *AgentConfig) isFormerSingleNode(name string) bool {
	theirs, err := ReadKey(filepath.Join(c.DataDir, name, generatedKeyFile))
	if c.hasSecret() {
		_, noPeers := os.Stat(filepath.Join(c.DataDir, name, peersFile))
		return err == nil || noPeers != nil
	}

	if err != nil || c.KeyFile == "" {
		return false
	}
	key, err := ReadKey(c.KeyFile)
	return err == nil && key == theirs
}

// validateDefaultName returns an error if the host name is used as the node's name but is not valid as such. named is
// true if --node-name was given, in which case there is nothing to check.
func (c *AgentConfig) validateDefaultName(named bool) error {
	if !named && !nodeNamePattern.MatchString(c.NodeName) {
		return fmt.Errorf("--node-name: missing, and the host name %q cannot be the name of a node", c.NodeName)
	}
	return nil
}

// stoppedNode describes the directory of a node that is not running.
type stoppedNode struct {
	name    string
	written time.Time
}

// stoppedNodes returns the nodes that have data in a directory but do not run, the most recently written first. It
// skips dev nodes, whose data is useless to others.
func stoppedNodes(dataDir string) ([]stoppedNode, error) {
	entries, err := os.ReadDir(dataDir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	var found []stoppedNode
	for _, e := range entries {
		dir := filepath.Join(dataDir, e.Name())
		if !nodeNamePattern.MatchString(e.Name()) {
			continue
		}
		if _, err := os.Stat(filepath.Join(dir, identityFile)); err == nil {
			continue
		}
		exists, used, err := journal.InUse(filepath.Join(dir, journalDir))
		if err != nil {
			return nil, err
		}
		if !exists || used { // no journal, or a running node has locked it
			continue
		}
		found = append(found, stoppedNode{e.Name(), lastWritten(dir)})
	}

	slices.SortFunc(found, func(a, b stoppedNode) int { return b.written.Compare(a.written) })
	return found, nil
}

// lastWritten returns the time of the last write to a file of a directory. It ignores unreadable files.
func lastWritten(dir string) (last time.Time) {
	_ = filepath.WalkDir(dir, func(_ string, e fs.DirEntry, err error) error {
		if err != nil {
			return nil
		}
		if info, err := e.Info(); err == nil && !info.IsDir() && info.ModTime().After(last) {
			last = info.ModTime()
		}
		return nil
	})
	return last
}
