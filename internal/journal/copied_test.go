package journal_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/journal"
)

// copyFiles copies a directory as git, object stores and some archives do: without empty directories.
func copyFiles(t *testing.T, from string) (to string) {
	t.Helper()
	to = t.TempDir()
	err := filepath.WalkDir(from, func(name string, e os.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		b, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		name = filepath.Join(to, name[len(from):])
		return errors.Join(os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, b, 0o600))
	})
	if err != nil {
		t.Fatal(err)
	}
	return to
}

// copiedRecords are the numbers of the records that journalWithoutExpDir writes.
var copiedRecords = []uint64{1, 2, 3, 4, 5, 6}

// copiedAt is the Unix second at which they are written. They expire 30 days later.
const copiedAt, secondsPerDay = 1_000_000, 86400

func smallSegmentsConfig(dir string) journal.Config {
	cfg := config(dir, nil)
	cfg.SealAge = time.Minute
	cfg.SegmentBytes = 200
	return cfg
}

// journalWithoutExpDir returns a copy of a journal that lacks exp/, because that directory was empty.
func journalWithoutExpDir(t *testing.T) (dir string) {
	t.Helper()
	dir = t.TempDir()
	j, _ := start(t, smallSegmentsConfig(dir))
	for _, n := range copiedRecords {
		j.append(t, batch(record(n, copiedAt+30*secondsPerDay)))
	}
	j.shutDown(t)

	dir = copyFiles(t, dir)
	if _, err := os.Stat(filepath.Join(dir, "exp")); err == nil {
		t.Fatal("the copy has the directory exp, want it left out")
	}
	return dir
}

// A journal that was copied without its empty directories can be read, rewritten by Repair, and started.
func TestMissingEmptyDirectoryIsNotDamage(t *testing.T) {
	dir := journalWithoutExpDir(t)
	if set, _, damage := readJournal(t, dir); len(set) != len(copiedRecords) || len(damage) > 0 {
		t.Errorf("Records read %v with damage %v, want %v and none", set, damage, copiedRecords)
	}

	forced := repairConfig(copyFiles(t, dir))
	forced.Anyway = true // rewrite the journal although it has no damage
	if report, err := journal.Repair(t.Context(), forced); err != nil || len(report.Damage) > 0 {
		t.Errorf("Repair() = %+v, %v, want no damage", report, err)
	}

	j, set := start(t, smallSegmentsConfig(dir))
	if !slices.Equal(recordNumbers(set), copiedRecords) {
		t.Errorf("Replay found records %v, want %v", recordNumbers(set), copiedRecords)
	}
	j.shutDown(t)
}

// A missing directory that had files is damage, after which Repair makes the journal start again.
func TestMissingDirectoryWithFilesIsDamage(t *testing.T) {
	// The start creates exp/ again, and Expire moves records into it.
	dir := journalWithoutExpDir(t)
	j, _ := start(t, smallSegmentsConfig(dir))
	j.expire(t, copiedAt, copiedAt+secondsPerDay)
	j.shutDown(t)
	if len(globFiles(t, dir, "exp/*.seg")) == 0 {
		t.Fatal("Expire created no expiry file, want one")
	}

	// Remove the directory of the expiry files, or that of the write-ahead log.
	for _, sub := range []string{"exp", "wal"} {
		lost := copyFiles(t, dir)
		if err := os.RemoveAll(filepath.Join(lost, sub)); err != nil {
			t.Fatal(err)
		}
		if _, err := journal.Open(smallSegmentsConfig(lost)); !errors.As(err, new(*journal.DamageError)) {
			t.Fatalf("Open without %s = %v, want a DamageError", sub, err)
		}

		report, err := journal.Repair(t.Context(), repairConfig(lost))
		if err != nil || len(report.Damage) == 0 {
			t.Fatalf("Repair without %s = %+v, %v, want a report of the damage", sub, report, err)
		}
		j, set := start(t, smallSegmentsConfig(lost))
		if int64(len(set)) != report.Kept {
			t.Errorf("without %s: Replay found %d records, want the %d that Repair kept", sub, len(set), report.Kept)
		}
		j.shutDown(t)
	}
}
