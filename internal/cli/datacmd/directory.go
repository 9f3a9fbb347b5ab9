package datacmd

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/shared/lineage"
)

// This file decides which backups in a directory to keep or restore. The newest may come from an empty cluster that has
// replaced a lost one, so backups are compared by age only if they are from the same cluster.

const expiredBackupNote = "which may be from another cluster, but has no unexpired revocation"

// backupsIn returns the files in dir whose names match backupNameLayout, oldest first.
func backupsIn(dir string) (files []string, err error) {
	entries, err := os.ReadDir(dir) // sorted by name, which is by age because the names hold timestamps
	for _, e := range entries {
		if _, err := time.Parse(backupNameLayout, e.Name()); err == nil {
			files = append(files, filepath.Join(dir, e.Name()))
		}
	}
	return files, err
}

// pruneBackups removes the oldest backups in the directory of the file latest, until n are left. Backups with unexpired
// revocations of another cluster are neither counted nor removed.
func pruneBackups(stderr io.Writer, latest string, n int) error {
	files, listErr := backupsIn(filepath.Dir(latest))
	cluster, err := lineage.Of(latest)
	if err := errors.Join(listErr, err); err != nil {
		return err
	}

	for _, file := range slices.Backward(files) {
		switch relation, err := cluster.Compare(file, time.Now()); {
		// ErrBackup means that the file is damaged. Such a file needs no protection, and is pruned by age.
		case err != nil && !errors.Is(err, journal.ErrBackup):
			fmt.Fprintf(stderr, "warning: %s is kept, because its cluster is unknown: %v\n", file, err)
		case err == nil && (relation == lineage.Other || relation == lineage.OtherKey):
			fmt.Fprintf(stderr, "warning: %s is from another cluster, and is kept. If this cluster started empty in "+
				"its place, it accepts revoked tokens until you restore. Otherwise move the file away\n", file)
		case n > 0:
			n--
		default:
			if err := os.Remove(file); err != nil {
				return err
			}
			if err == nil && relation == lineage.Expired {
				fmt.Fprintf(stderr, "note: removed %s, %s\n", file, expiredBackupNote)
			}
		}
	}
	return nil
}

// newestBackup returns the newest backup in dir. It fails if an older backup has unexpired revocations of another
// cluster with the same fingerprint key, because restoring the newest would lose them.
func newestBackup(stderr io.Writer, dir string) (string, error) {
	files, err := backupsIn(dir)
	if err != nil {
		return "", err
	}
	if len(files) == 0 {
		return "", fmt.Errorf("%s: no backup is there with a name such as %s", dir, backupNameLayout)
	}

	newest := files[len(files)-1]
	cluster, err := lineage.Of(newest)
	if err != nil {
		return "", fmt.Errorf("%s: %w", newest, err)
	}

	for _, file := range slices.Backward(files[:len(files)-1]) {
		switch relation, err := cluster.Compare(file, time.Now()); {
		case err != nil:
			fmt.Fprintf(stderr, "warning: ignored %s: %v\n", file, err)
		case relation == lineage.Other:
			return "", fmt.Errorf("conflict: the newest backup, %s, is from another cluster than %s, and lacks its "+
				"revocations. Name the file to restore, and not one of a cluster that started empty after a loss",
				newest, file)
		case relation == lineage.OtherKey:
			fmt.Fprintf(stderr, "warning: ignored %s, which has another fingerprint key than the newest\n", file)
		case relation == lineage.Expired:
			fmt.Fprintf(stderr, "note: ignored %s, %s\n", file, expiredBackupNote)
		}
	}
	return newest, nil
}
