package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/revokd/revokd/cluster"
	"github.com/revokd/revokd/internal/clustersecret"
	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
)

// lastBackupFile is the file in a node's directory that records the time of its last successful backup.
const lastBackupFile = "last-backup"

// Data locates a node's data directory, for commands that work on its files directly. Either Path or DataDir is
// required.
type Data struct {
	Path    string // directory of the node, or of the journal in it
	DataDir string
	// NodeName selects a node in DataDir. If it is empty, DataDir must hold exactly one node, which is used.
	NodeName string
	// KeyFile holds the fingerprint key for Restore. If both it and SecretFile are empty, Restore uses the key in the
	// node's directory.
	KeyFile string
	// SecretFile is a cluster secret, whose fingerprint key Restore uses if there is no KeyFile.
	SecretFile string
}

// dir returns the node's directory, which need not exist.
func (d Data) dir() (string, error) {
	switch {
	case d.Path != "":
		if filepath.Base(d.Path) == journalDir {
			return filepath.Dir(d.Path), nil
		}
		return d.Path, nil
	case d.DataDir == "":
		return "", errors.New("--data-dir: missing")
	case d.NodeName != "":
		if !nodeNamePattern.MatchString(d.NodeName) {
			return "", errBadName
		}
		return filepath.Join(d.DataDir, d.NodeName), nil
	}

	// No node was named, so there must be exactly one.
	names, err := d.nodeNames()
	if err != nil {
		return "", err
	}
	switch len(names) {
	case 0:
		return "", fmt.Errorf("--data-dir: no node has data in %s", d.DataDir)
	case 1:
		return filepath.Join(d.DataDir, names[0]), nil
	}
	return "", fmt.Errorf("--node-name: missing: %d nodes have data in %s: %s", len(names), d.DataDir, strings.Join(names, ", "))
}

// Exists reports whether the node has a directory.
func (d Data) Exists() bool {
	dir, err := d.dir()
	if err == nil {
		_, err = os.Stat(dir)
	}
	return err == nil
}

// nodeNames returns the names of the nodes that have data in DataDir.
func (d Data) nodeNames() (names []string, err error) {
	entries, err := os.ReadDir(d.DataDir)
	if err != nil {
		return nil, fmt.Errorf("--data-dir: %w", err)
	}
	for _, e := range entries {
		if e.IsDir() && nodeNamePattern.MatchString(e.Name()) {
			names = append(names, e.Name())
		}
	}
	return names, nil
}

// journalPath returns the directory of the journal. The node must have data.
func (d Data) journalPath() (string, error) {
	dir, err := d.dir()
	if err != nil {
		return "", err
	}

	if d.Path == "" {
		names, err := d.nodeNames()
		if err != nil {
			return "", err
		}
		if !slices.Contains(names, filepath.Base(dir)) {
			return "", fmt.Errorf("--node-name %s: %w: %s has the data of: %s", d.NodeName, journal.ErrNotJournal, d.DataDir, cmp.Or(strings.Join(names, ", "), "no node"))
		}
	}
	return filepath.Join(dir, journalDir), nil
}

// Describe reads the journal without changing it. The node may be running. See [node.DescribeJournal].
func (d Data) Describe(ctx context.Context, now time.Time, each func(node.JournalRecord) error) (node.JournalReport, error) {
	dir, err := d.journalPath()
	if err != nil {
		return node.JournalReport{}, err
	}
	return node.DescribeJournal(ctx, dir, now, each)
}

// Repair makes a damaged journal usable by keeping only its readable records; see [node.RepairJournal]. The node must
// be stopped. If the whole journal is lost, Repair accepts that, and the node may be running.
func (d Data) Repair(ctx context.Context, now time.Time) (node.RepairReport, error) {
	dir, err := d.journalPath()
	if err != nil {
		return node.RepairReport{}, err
	}

	lost := lostJournal(filepath.Dir(dir))
	report, err := node.RepairJournal(ctx, dir, now)
	switch locked := errors.Is(err, journal.ErrLocked); {
	case lost && (err == nil || locked || errors.Is(err, journal.ErrNotJournal)):
		report.Repaired = true
		const reason = "all of it is missing. Unless other nodes have the revocations, start the node, " +
			"run revokd revoke --everything, and repeat your blocks"
		report.Damage = append(report.Damage, node.Damage{File: journalDir, Reason: reason})
		err = acceptLoss(filepath.Dir(dir))
	case locked:
		err = fmt.Errorf("%w: stop the agent first", err)
	}
	return report, err
}

// Restore makes the journal from a backup and returns its directory. See [node.RestoreJournal].
func (d Data) Restore(ctx context.Context, backup io.Reader) (dir string, info node.BackupInfo, err error) {
	if dir, err = d.dir(); err != nil {
		return "", info, err
	}
	key, err := d.key(dir)
	if err != nil {
		return "", info, err
	}
	ring, err := node.LoadRing(filepath.Join(dir, keyRingFile), key)
	if err != nil {
		return "", info, err
	}

	where := filepath.Join(dir, keyRingFile)
	dir = filepath.Join(dir, journalDir)
	info, err = node.RestoreJournal(ctx, dir, ring, backup)
	switch {
	case err == nil:
		err = removeMark(filepath.Dir(dir), journalLostFile)
	case errors.Is(err, revocation.ErrKey):
		err = fmt.Errorf("%w: first copy the %s of the node that made the backup to %s", err, keyRingFile, where)
	case errors.Is(err, journal.ErrNotEmpty):
		err = fmt.Errorf("stop the node and move its journal away first: %w", err)
	}
	return dir, info, err
}

// key returns the fingerprint key for restoring the node in dir.
func (d Data) key(dir string) (revocation.Key, error) {
	if d.KeyFile != "" {
		key, err := ReadKey(d.KeyFile)
		if err != nil {
			return key, fmt.Errorf("--key-file: %w", err)
		}
		return key, nil
	}
	if d.SecretFile != "" {
		secret, err := clustersecret.Read(d.SecretFile)
		if err != nil {
			return revocation.Key{}, fmt.Errorf("--cluster-secret-file: %w", err)
		}
		return secret.Key(), nil
	}

	// No flag names a key. Look for one that a single node or a dev node has generated.
	if key, err := ReadKey(filepath.Join(dir, generatedKeyFile)); !errors.Is(err, os.ErrNotExist) {
		return key, err
	}
	id, err := loadIdentity(filepath.Join(dir, identityFile))
	switch {
	case errors.Is(err, os.ErrNotExist):
		return revocation.Key{}, fmt.Errorf("--key-file: missing: a backup is of no use without the fingerprint "+
			"key that the node had. A cluster secret has it (--cluster-secret-file). If the node made it, "+
			"it is in its %s, or of a dev node in its %s, which must be in %s first",
			generatedKeyFile, identityFile, dir)
	case err != nil:
		return revocation.Key{}, err
	}
	return id.key, nil
}

// withAdvice adds the remedy to startup errors that have one, such as a damaged journal.
func (a *agent) withAdvice(err error) error {
	if errors.Is(err, cluster.ErrNoKey) {
		return fmt.Errorf("--gossip-addr: %w. --gossip-key-file names the file of the key (`%s keys generate` makes one)", err, a.cfg.Command)
	}
	if errors.Is(err, cluster.ErrAdvertise) {
		return fmt.Errorf("--gossip-advertise: missing: --gossip-addr is all interfaces, and %w: set the ip:port at which other nodes reach this one", cluster.ErrAdvertise)
	}
	if errors.Is(err, journal.ErrKeyMismatch) && a.cfg.hasSecret() {
		return fmt.Errorf("--cluster-secret-file: %w. Use the secret of this node's cluster, or make one that keeps "+
			"the node's fingerprint key: %s secret new --key-file FILE. If the node has never been ready, "+
			"remove %s instead",
			err, a.cfg.Command, shellQuote(a.dir))
	}

	var damage *journal.DamageError
	if !errors.As(err, &damage) && !errors.Is(err, revocation.ErrUnknownShape) && !errors.Is(err, revocation.ErrRecord) {
		return err
	}
	where := "--data-dir " + shellQuote(a.cfg.DataDir) + " --node-name " + a.cfg.NodeName
	return fmt.Errorf("%w. The node does not start, because tokens whose revocations are lost would be active. Two ways out: "+
		"`%[2]s journal verify %[3]s` lists what is lost, so that you can restore the files or a backup (`%[2]s restore`); "+
		"`%[2]s journal repair %[3]s` keeps the readable records and reports the others, and the node starts without those", err, a.cfg.Command, where)
}
