package journal_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/revokd/revokd/journal"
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

func TestCopiedWithoutEmptyDirectories(t *testing.T) {
	const now, day = 1_000_000, 86400
	want := []uint64{1, 2, 3, 4, 5, 6}
	small := func(dir string) journal.Config {
		cfg := config(dir, nil)
		cfg.SealAge, cfg.SegmentBytes = 60e9, 200
		return cfg
	}
	dir := t.TempDir()
	j, _ := start(t, small(dir))
	for _, n := range want {
		j.append(t, batch(record(n, now+30*day)))
	}
	j.end(t)

	dir = copyFiles(t, dir)
	if _, err := os.Stat(filepath.Join(dir, "exp")); err == nil {
		t.Fatal("exp was not empty")
	}
	if set, _, damage := reading(t, dir); len(set) != len(want) || len(damage) > 0 {
		t.Errorf("reading: %v, damage %v", set, damage)
	}
	anyway := repairConfig(copyFiles(t, dir))
	anyway.Anyway = true
	if report, err := journal.Repair(t.Context(), anyway); err != nil || len(report.Damage) > 0 {
		t.Errorf("repair: %+v, %v", report, err)
	}
	j, set := start(t, small(dir))
	if !slices.Equal(keys(set), want) {
		t.Errorf("start: %v", keys(set))
	}
	for _, at := range []int64{now, now + day} {
		if err := j.Expire(t.Context(), at); err != nil {
			t.Fatal(err)
		}
	}
	j.end(t)
	if len(files(t, dir, "exp/*.seg")) == 0 {
		t.Fatal("nothing was moved to exp")
	}

	// A directory that is lost with its files is damage, and a repair mends it.
	for _, sub := range []string{"exp", "wal"} {
		lost := copyFiles(t, dir)
		if err := os.RemoveAll(filepath.Join(lost, sub)); err != nil {
			t.Fatal(err)
		}
		if _, err := journal.Open(small(lost)); !errors.As(err, new(*journal.DamageError)) {
			t.Fatalf("without %s: %v", sub, err)
		}
		report, err := journal.Repair(t.Context(), repairConfig(lost))
		if err != nil || len(report.Damage) == 0 {
			t.Fatalf("repair without %s: %+v, %v", sub, report, err)
		}
		j, set := start(t, small(lost))
		if int64(len(set)) != report.Kept {
			t.Errorf("without %s: %d records, but the repair kept %d", sub, len(set), report.Kept)
		}
		j.end(t)
	}
}
