package app

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/shared/atomicfile"
)

// A node that starts empty accepts every revoked token. This file tells a new node, for which that is right, from one
// that has lost its journal or replaces a member of a cluster.

// Empty files in a node's directory.
const (
	// startEmptyFile says that a missing journal is no loss: the first start has not made it yet, the node keeps its
	// revocations in memory, or the operator has accepted the loss.
	startEmptyFile = "start-empty"
	// journalLostFile says that the journal replaces a lost one, and that no other node has refilled it yet.
	journalLostFile = "journal-lost"
)

// prepareDir makes the node's directory, unless the node must not start with what it finds there.
func (a *agent) prepareDir() error {
	inCluster := a.cfg.Cluster.enabled()
	lost := !a.cfg.Dev && a.cfg.Node.Durability != node.DurabilityMemory && lostJournal(a.dir)
	isNew := journalMissing(a.dir)
	switch {
	case lost && !inCluster:
		return fmt.Errorf("--data-dir: the node has run in %s before, but has lost its journal, so tokens that it had "+
			"revoked would be active. Restore a backup into that directory (`%[2]s restore`), or accept the loss with "+
			"`%[2]s journal repair %[3]s`", a.dir, a.cfg.Command, shellQuote(a.dir))
	case isNew && !inCluster && !a.cfg.Alone && (a.cfg.hasSecret() || a.cfg.Cluster.GossipKeyFile != ""):
		return errors.New("--join: missing: this new node has the keys of a cluster, so callers would trust it " +
			"without that cluster's revocations. Name the other nodes or, if there are none, add --bootstrap-expect 1")
	}

	// The mark precedes all other files, so that a crash in this start changes nothing for the next.
	err := atomicfile.MkdirAll(a.dir)
	if err == nil && lost {
		err = atomicfile.Write(filepath.Join(a.dir, journalLostFile), nil)
	} else if err == nil && isNew {
		err = atomicfile.Write(filepath.Join(a.dir, startEmptyFile), nil)
	}
	if err != nil {
		return fmt.Errorf("--data-dir: %w", err)
	}
	return nil
}

// journalMissing reports whether dir lacks a journal that a node could open. Files that remain of one do not count.
func journalMissing(dir string) bool {
	exists, _, err := journal.InUse(filepath.Join(dir, journalDir))
	return !exists && err == nil // opening the journal reports an error
}

// lostJournal reports whether the node in dir has lost its revocations, and the loss is neither mended nor accepted.
func lostJournal(dir string) bool {
	has := func(name string) bool {
		path := filepath.Join(dir, name)
		if entries, err := os.ReadDir(path); err == nil {
			return len(entries) > 0 // an empty directory may be a mount point
		}
		_, err := os.Stat(path)
		return err == nil
	}
	signsOfRun := []string{generatedKeyFile, auditDir, peersFile, issuerDir, lastBackupFile}
	return has(journalLostFile) || journalMissing(dir) && !has(startEmptyFile) && slices.ContainsFunc(signsOfRun, has)
}

// acceptLoss lets the node in dir serve without the journal that it has lost. The node may be running.
func acceptLoss(dir string) error {
	if journalMissing(dir) {
		if err := atomicfile.Write(filepath.Join(dir, startEmptyFile), nil); err != nil {
			return err
		}
	}
	return removeMark(dir, journalLostFile)
}

// removeMark durably removes a file of dir, if it exists.
func removeMark(dir, name string) error {
	switch err := os.Remove(filepath.Join(dir, name)); {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	}
	return atomicfile.SyncDir(dir)
}
