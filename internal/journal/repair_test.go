package journal_test

import (
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/journal"
)

// readJournal reads a journal with OpenReading, and returns the numbers of its readable records and its damage.
func readJournal(t testing.TB, dir string) (set map[uint64]bool, stats journal.ReplayStats, damage []journal.Damage) {
	t.Helper()
	r, err := journal.OpenReading(journal.ReadConfig{Dir: dir, RecordSize: recordSize})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	set = map[uint64]bool{}
	stats, err = r.Records(context.Background(), func(records []byte) error {
		for ; len(records) > 0; records = records[recordSize:] {
			n, ok := numberOf(records)
			if !ok {
				t.Errorf("Records passed %x, want only records that were written", records[:recordSize])
			}
			set[n] = true
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return set, stats, r.Damage()
}

func repairConfig(dir string) journal.RepairConfig {
	return journal.RepairConfig{Dir: dir, RecordSize: recordSize}
}

// globFiles returns the sorted paths in dir that match pattern. There must be at least one.
func globFiles(t testing.TB, dir, pattern string) []string {
	t.Helper()
	list, err := filepath.Glob(filepath.Join(dir, pattern))
	if err != nil || len(list) == 0 {
		t.Fatalf("Glob(%q) = %v, %v, want at least one file", pattern, list, err)
	}
	slices.Sort(list)
	return list
}

func editFile(t testing.TB, name string, f func([]byte) []byte) {
	t.Helper()
	b, err := os.ReadFile(name)
	if err == nil {
		err = os.WriteFile(name, f(b), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// damageOneCommit flips a bit near the end of a segment that createJournal has written. Its commits have one record and
// take 72 bytes each, so this destroys one record, and valid commits follow it.
func damageOneCommit(segment []byte) []byte {
	segment[len(segment)-150] ^= 1
	return segment
}

// damageHeadFrame flips a bit in the first frame of a segment, after that frame's 32-byte header.
func damageHeadFrame(segment []byte) []byte {
	segment[40] ^= 1
	return segment
}

// A Reading (a journal opened read-only) finds all records of an intact journal, and changes no file.
func TestReadingFindsAllRecords(t *testing.T) {
	dir := t.TempDir()
	_, want := createJournal(t, dir, 300)
	before := listFiles(t, dir)

	set, stats, damage := readJournal(t, dir)
	if !slices.Equal(slices.Sorted(maps.Keys(set)), want) || len(damage) > 0 || stats.Records < 300 {
		t.Errorf("Records read %d records (%+v) with damage %v, want 300 and none", len(set), stats, damage)
	}
	if after := listFiles(t, dir); !slices.Equal(before, after) {
		t.Errorf("files after reading = %q, want them unchanged: %q", after, before)
	}
}

// The lock of a running journal keeps out Repair, but not OpenReading.
func TestRunningJournalCanBeReadButNotRepaired(t *testing.T) {
	cfg, _ := createJournal(t, t.TempDir(), 300)
	j, _ := start(t, cfg)
	defer j.shutDown(t)

	if set, _, damage := readJournal(t, cfg.Dir); len(set) != 300 || len(damage) > 0 {
		t.Errorf("Records read %d records with damage %v, want 300 and none", len(set), damage)
	}
	if _, err := journal.Repair(context.Background(), repairConfig(cfg.Dir)); !errors.Is(err, journal.ErrLocked) {
		t.Errorf("Repair() = %v, want ErrLocked", err)
	}
}

// OpenReading and Repair refuse a directory that is empty or missing.
func TestReadingAndRepairNeedJournal(t *testing.T) {
	for what, dir := range map[string]string{"empty": t.TempDir(), "missing": filepath.Join(t.TempDir(), "x")} {
		_, err := journal.OpenReading(journal.ReadConfig{Dir: dir, RecordSize: recordSize})
		if !errors.Is(err, journal.ErrNotJournal) {
			t.Errorf("OpenReading(%s directory) = %v, want ErrNotJournal", what, err)
		}
		if _, err := journal.Repair(context.Background(), repairConfig(dir)); !errors.Is(err, journal.ErrNotJournal) {
			t.Errorf("Repair(%s directory) = %v, want ErrNotJournal", what, err)
		}
	}
}

// OpenReading refuses a journal whose records have another size than the caller expects.
func TestReadingRefusesOtherRecordSize(t *testing.T) {
	cfg, _ := createJournal(t, t.TempDir(), 300)
	_, err := journal.OpenReading(journal.ReadConfig{Dir: cfg.Dir, RecordSize: 8})
	if !errors.Is(err, journal.ErrRecordSize) {
		t.Errorf("OpenReading(RecordSize 8) = %v, want ErrRecordSize", err)
	}
}

// While Append and Expire are running, a Reading reports no damage, and finds every record that was acknowledged before
// it was opened.
func TestReadingDuringWritesIsComplete(t *testing.T) {
	cfg := config(t.TempDir(), nil)
	// Small segments and a short SealAge make Expire move records between files all the time. Its clock starts a
	// million seconds before their deadline.
	cfg.SegmentBytes = 4000
	cfg.SealAge = time.Second
	j, _ := start(t, cfg)

	// Append and expire in the background. acked counts the acknowledged records.
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan struct{})
	var acked atomic.Uint64
	go func() {
		defer close(done)
		for i := uint64(0); ctx.Err() == nil; i++ {
			if err := j.Append(context.Background(), batch(record(i, 2_000_000))); err != nil {
				t.Error(err)
				return
			}
			acked.Store(i + 1)
			if i%20 == 0 {
				if err := j.Expire(context.Background(), 1_000_000+int64(i)); err != nil {
					t.Error(err)
					return
				}
			}
		}
	}()

	// Read the journal after every 30 records or more.
	for round := range uint64(sweepSize(t, 8, 20)) {
		var last uint64
		for last < 30*round && !t.Failed() {
			last = acked.Load()
			time.Sleep(100 * time.Microsecond) // between polls
		}
		set, _, damage := readJournal(t, cfg.Dir)
		if len(damage) > 0 {
			t.Fatalf("Damage() = %v, want none", damage)
		}
		for i := range last {
			if !set[i] {
				t.Fatalf("Records did not find record %d, want all %d acknowledged ones", i, last)
			}
		}
	}

	stop()
	<-done
	j.shutDown(t)
}

// For each kind of damage that prevents a start, Repair yields a working journal with all readable records. It leaves
// an undamaged journal alone.
func TestRepairKeepsReadableRecords(t *testing.T) {
	for name, test := range map[string]struct {
		damage  func(t *testing.T, dir string)
		file    string // prefix of the file that is reported as damaged; empty: there is no damage
		maxLost int    // how many records may be unreadable: 3 allows for a commit, and 40 for a whole file
		opens   bool   // Open succeeds, and only Replay finds the damage
	}{
		"no damage": {damage: func(*testing.T, string) {}},
		"an interrupted last write is no damage": {damage: func(t *testing.T, dir string) {
			list := globFiles(t, dir, "wal/*")
			editFile(t, list[len(list)-1], func(b []byte) []byte { return append(b[:len(b)-endFrameSize], "torn"...) })
		}},
		"bit flipped in the last segment": {damage: func(t *testing.T, dir string) {
			list := globFiles(t, dir, "wal/*")
			editFile(t, list[len(list)-1], damageOneCommit)
		}, file: "wal/", maxLost: 3},
		"bit flipped in the first segment": {damage: func(t *testing.T, dir string) {
			editFile(t, globFiles(t, dir, "wal/*")[0], damageOneCommit)
		}, file: "wal/", maxLost: 3, opens: true},
		"bit flipped in one head frame": {damage: func(t *testing.T, dir string) {
			editFile(t, globFiles(t, dir, "wal/*")[1], damageHeadFrame)
		}, file: "wal/", maxLost: 3},
		"bit flipped in all head frames": {damage: func(t *testing.T, dir string) {
			for _, f := range globFiles(t, dir, "wal/*") {
				editFile(t, f, damageHeadFrame)
			}
		}, file: "wal/", maxLost: 3},
		"segment missing": {damage: func(t *testing.T, dir string) {
			if err := os.Remove(globFiles(t, dir, "wal/*")[1]); err != nil {
				t.Fatal(err)
			}
		}, file: "wal/", maxLost: 40},
		"bit flipped in an expiry file": {damage: func(t *testing.T, dir string) {
			// Byte 33 is in the first record, after the frame's 32-byte header.
			editFile(t, globFiles(t, dir, "exp/*")[0], func(b []byte) []byte { b[33] ^= 1; return b })
		}, file: "exp/", maxLost: 40, opens: true},
		"expiry file cut": {damage: func(t *testing.T, dir string) {
			editFile(t, globFiles(t, dir, "exp/*")[0], func(b []byte) []byte { return b[:len(b)-1] })
		}, file: "exp/", maxLost: 40, opens: true},
		"expiry file missing": {damage: func(t *testing.T, dir string) {
			if err := os.Remove(globFiles(t, dir, "exp/*")[0]); err != nil {
				t.Fatal(err)
			}
		}, file: "exp/", maxLost: 40},
		"bit flipped in FORMAT": {damage: func(t *testing.T, dir string) {
			// The file ends in its checksum.
			editFile(t, filepath.Join(dir, "FORMAT"), func(b []byte) []byte { b[len(b)-3] ^= 1; return b })
		}, file: "FORMAT", maxLost: 0},
		"format missing": {damage: func(t *testing.T, dir string) {
			if err := os.Remove(filepath.Join(dir, "FORMAT")); err != nil {
				t.Fatal(err)
			}
		}, file: "FORMAT", maxLost: 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			cfg, want := createJournal(t, dir, 300)
			j, err := journal.Open(cfg)
			if err != nil {
				t.Fatal(err)
			}
			incarnation := j.Incarnation()
			if err := j.Close(); err != nil {
				t.Fatal(err)
			}
			test.damage(t, dir)

			// Before the repair, a Reading reports the damage and a start fails.
			set, _, damage := readJournal(t, dir)
			hasDamage, wantDamage := len(damage) > 0, test.file != ""
			inWrongFile := hasDamage && !strings.HasPrefix(damage[0].File, test.file)
			if hasDamage != wantDamage || inWrongFile {
				t.Fatalf("Damage() = %v, want damage in %q, or none if that is empty", damage, test.file)
			}
			if len(set) < len(want)-test.maxLost {
				t.Errorf("Records read %d records, want at least %d", len(set), len(want)-test.maxLost)
			}
			if test.file != "" {
				j, err := journal.Open(cfg)
				if test.opens {
					if err != nil {
						t.Fatal(err)
					}
					_, _, err = replayAll(j)
					if err := j.Close(); err != nil {
						t.Fatal(err)
					}
				}
				var damaged *journal.DamageError
				if !errors.As(err, &damaged) {
					t.Fatalf("Open and Replay = %v, want a DamageError", err)
				}
			}

			// Repair reports the same damage, assigns a new incarnation (the directory's random id), and moves the
			// damaged files to quarantine/.
			before := listFiles(t, dir)
			report, err := journal.Repair(context.Background(), repairConfig(dir))
			if err != nil {
				t.Fatal(err)
			}
			if test.file == "" {
				after := listFiles(t, dir)
				if !slices.Equal(before, after) || len(report.Damage) > 0 || report.Incarnation != incarnation {
					t.Errorf("Repair() = %+v and left the files %q, want no change to %q", report, after, before)
				}
				return
			}
			if !slices.Equal(report.Damage, damage) {
				t.Errorf("Repair reported the damage %v, want %v", report.Damage, damage)
			}
			if report.Incarnation == incarnation {
				t.Error("Repair kept the incarnation, want a new one")
			}
			for _, name := range report.Quarantined {
				if _, err := os.Stat(filepath.Join(dir, name)); err != nil {
					t.Errorf("Stat(quarantined file) = %v, want nil", err)
				}
			}

			// The repaired journal starts, accepts a write, and starts again.
			for range 2 {
				j, again := start(t, cfg)
				if len(again) != len(set) {
					t.Errorf("Replay after Repair found %d records, want %d", len(again), len(set))
				}
				if j.Incarnation() != report.Incarnation {
					t.Errorf("Incarnation() = %v, want %v from the report", j.Incarnation(), report.Incarnation)
				}
				if got := j.Keys("key/"); len(got) != 7 { // createJournal sets seven keys
					t.Errorf("Keys() = %q, want 7 keys", got)
				}
				j.append(t, batch(record(1000, 5_000_000)))
				set[1000] = true
				j.shutDown(t)
			}
			if _, _, damage := readJournal(t, dir); len(damage) > 0 {
				t.Errorf("Damage() after Repair = %v, want none", damage)
			}
		})
	}
}

// Repair drops the records that RepairConfig.Keep rejects. Keep can read the surviving metadata.
func TestRepairDropsRejectedRecords(t *testing.T) {
	dir := t.TempDir()
	cfg, _ := createJournal(t, dir, 300)
	// Repair rewrites only a damaged journal.
	editFile(t, globFiles(t, dir, "wal/*")[0], damageOneCommit)
	rc := repairConfig(dir)
	rc.Keep = func(record []byte, get func(string) ([]byte, bool)) bool {
		// createJournal sets "key/<i mod 7>" to i for each record i. The last i below 300 with i mod 7 = 3 is 297.
		if v, ok := get("key/3"); !ok || string(v) != "297" {
			t.Errorf("get(key/3) = %q, %t, want 297", v, ok)
		}
		n, _ := numberOf(record)
		return n%2 == 0
	}

	// Keep accepts half of the 300 records. The bound of 148 instead of 150 allows for what the damage has destroyed.
	report, err := journal.Repair(context.Background(), rc)
	if err != nil || report.Dropped < 148 || report.Kept < 148 {
		t.Fatalf("Repair() = %+v, %v, want at least 148 records dropped and 148 kept", report, err)
	}

	j, set := start(t, cfg)
	for n := range set {
		if n%2 != 0 {
			t.Errorf("Replay found record %d, want only even numbers", n)
		}
	}
	j.shutDown(t)
}

// Repair reports each damaged place once, also behind a break in the chain of segments, and keeps exactly those files.
func TestRepairQuarantinesEveryDamagedFile(t *testing.T) {
	dir := t.TempDir()
	createJournal(t, dir, 300)
	segments := globFiles(t, dir, "wal/*")
	editFile(t, segments[0], damageOneCommit)
	editFile(t, segments[2], damageHeadFrame)
	editFile(t, segments[2], damageOneCommit)
	rc := repairConfig(dir)
	rc.FS = unsyncedFS{journal.OS()}

	report, err := journal.Repair(t.Context(), rc)
	want := []string{"quarantine/" + filepath.Base(segments[0]), "quarantine/" + filepath.Base(segments[2])}
	if err != nil || len(report.Damage) != 3 || !slices.Equal(report.Quarantined, want) {
		t.Errorf("Repair() = %+v, %v, want three damaged places and the files %v", report, err, want)
	}
}

// Damage at the same offset of two files, or in two places of one, is not taken for one place. A file that the report
// lacked would be deleted instead of quarantined.
func TestReadingReportsEachDamagedPlace(t *testing.T) {
	dir := t.TempDir()
	createJournal(t, dir, 300)
	segments := globFiles(t, dir, "wal/*")[:2]
	offsets := []int64{1000, 1500}
	for _, name := range segments {
		for _, off := range offsets {
			editFile(t, name, func(b []byte) []byte { b[off] ^= 1; return b })
		}
	}

	_, _, damage := readJournal(t, dir)
	if len(damage) != len(segments)*len(offsets) {
		t.Errorf("Damage() = %v, want two places in each of two files", damage)
	}
	for _, name := range segments {
		for _, off := range offsets {
			if !slices.ContainsFunc(damage, func(d journal.Damage) bool {
				return d.File == "wal/"+filepath.Base(name) && d.Offset <= off && off < d.Offset+d.Bytes
			}) {
				t.Errorf("Damage() = %v, want it to cover offset %d of %s", damage, off, filepath.Base(name))
			}
		}
	}
}

// Repair leaves a mark, from which the next start can tell that acknowledged records may be missing.
func TestRepairLeavesMark(t *testing.T) {
	fs, cfg, _ := createJournalInMemory(t, withExpiryFiles)
	rc := repairConfig(cfg.Dir)
	rc.FS, rc.Mark, rc.Anyway = fs, "repaired", true
	report, err := journal.Repair(t.Context(), rc)
	if err != nil {
		t.Fatalf("Repair() = %v, want nil", err)
	}

	if got, _ := startForTest(t, cfg).Get(rc.Mark); !slices.Equal(got, report.Incarnation[:]) {
		t.Errorf("Get(%s) = %x, want the new incarnation %v", rc.Mark, got, report.Incarnation)
	}
}

// A Repair that is canceled halfway changes no file, and can be repeated.
func TestCanceledRepairChangesNothing(t *testing.T) {
	dir := t.TempDir()
	cfg, _ := createJournal(t, dir, 300)
	editFile(t, globFiles(t, dir, "wal/*")[0], damageOneCommit)
	rc := repairConfig(dir)
	ctx, cancel := context.WithCancel(context.Background())
	calls := 0
	// Keep is called for each record, so it can cancel the repair midway.
	rc.Keep = func([]byte, func(string) ([]byte, bool)) bool {
		calls++
		if calls == 100 { // a third of the 300 records
			cancel()
		}
		return true
	}

	before := listFiles(t, dir)
	if _, err := journal.Repair(ctx, rc); !errors.Is(err, context.Canceled) {
		t.Fatalf("Repair() = %v, want context.Canceled", err)
	}
	if after := listFiles(t, dir); !slices.Equal(before, after) {
		t.Errorf("files after the canceled Repair = %q, want them unchanged: %q", after, before)
	}

	// A second Repair runs to its end.
	rc.Keep = nil
	if _, err := journal.Repair(context.Background(), rc); err != nil {
		t.Fatal(err)
	}
	j, set := start(t, cfg)
	if len(set) < 299 { // all but the damaged record
		t.Errorf("Replay after the second Repair found %d records, want at least 299", len(set))
	}
	j.shutDown(t)
}
