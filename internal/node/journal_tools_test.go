package node

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clock/clocktest"
)

// claimsWith returns the claims of a token of the issuer "i" that is issued at the tests' start time and lives an hour.
// extra has further JSON members, such as `"sub":"carol"`.
func claimsWith(t testing.TB, extra string) *revocation.Claims {
	t.Helper()
	c, err := revocation.ParseClaims(fmt.Appendf(nil, `{"iss":"i","iat":%d,"exp":%d,%s}`,
		start.Unix(), start.Add(time.Hour).Unix(), extra))
	if err != nil {
		t.Fatalf("revocation.ParseClaims: %v", err)
	}
	return c
}

// A backup of a running node can be verified and restored, and the restored node revokes the same tokens. The subtests
// share one backup.
func TestRestoredBackupRevokesTheSameTokens(t *testing.T) {
	clk := clocktest.New(start)
	n, stop := runNode(t, Config{Dir: t.TempDir(), Clock: clk})
	for i := range 10 {
		mustWrite(t, n, deny(t, fmt.Sprint("j", i)))
	}
	// A block is two records: the rule and a part ([revocation.Record.IsPart]). Both are journaled twice, so with the
	// ten denies there are 12 records in 14 entries.
	mustWrite(t, n, revocation.Request{Action: revocation.Block, Match: match(t, "iss=i,sub=carol")})

	var image bytes.Buffer
	info, err := n.Backup(t.Context(), &image)
	if err != nil {
		t.Fatalf("Backup: %v", err)
	}
	before := tableDots(t, n)
	incarnation := n.journal.Incarnation()
	stop()

	t.Run("Backup describes what it has written", func(t *testing.T) {
		if info.Records != 14 {
			t.Fatalf("Backup: Records = %d, want 14", info.Records)
		}
		if info.Shapes != 3 {
			t.Fatalf("Backup: Shapes = %d, want 3", info.Shapes)
		}
		if info.KeyID != testKey.ID() {
			t.Fatalf("Backup: KeyID = %s, want %s", info.KeyID, testKey.ID())
		}
		if info.Bytes != int64(image.Len()) {
			t.Fatalf("Backup: Bytes = %d, want the %d that were written", info.Bytes, image.Len())
		}
	})

	t.Run("the backup reveals no secrets", func(t *testing.T) {
		if bytes.Contains(image.Bytes(), []byte("carol")) {
			t.Error("the backup contains a user's name, want only fingerprints")
		}
		if bytes.Contains(image.Bytes(), testKey[:]) {
			t.Error("the backup contains the fingerprint key, want only its id")
		}
	})

	t.Run("CheckBackup accepts only the whole backup", func(t *testing.T) {
		if checked, err := CheckBackup(bytes.NewReader(image.Bytes())); err != nil || checked != info {
			t.Errorf("CheckBackup = %+v, %v; want %+v", checked, err, info)
		}
		if _, err := CheckBackup(bytes.NewReader(image.Bytes()[:image.Len()-1])); !errors.Is(err, journal.ErrBackup) {
			t.Errorf("CheckBackup(without the last byte) = %v, want ErrBackup", err)
		}
	})

	// A restore with another key is refused, and leaves the directory usable for one with the right key.
	dir := filepath.Join(t.TempDir(), "journal")
	_, err = RestoreJournal(t.Context(), dir, revocation.NewRing(revocation.Key{9}), bytes.NewReader(image.Bytes()))
	if !errors.Is(err, journal.ErrKeyMismatch) {
		t.Errorf("RestoreJournal(another key) = %v, want ErrKeyMismatch", err)
	}
	restored, err := RestoreJournal(t.Context(), dir, revocation.NewRing(testKey), bytes.NewReader(image.Bytes()))
	if err != nil || restored != info {
		t.Fatalf("RestoreJournal = %+v, %v; want %+v", restored, err, info)
	}

	n, stop = runNode(t, Config{Dir: dir, Clock: clk})
	defer stop()

	t.Run("the restored node gives the same verdicts", func(t *testing.T) {
		for i := range 10 {
			wantStatus(t, n, claimsWith(t, fmt.Sprintf(`"jti":"j%d"`, i)), revocation.Revoked)
		}
		wantStatus(t, n, claimsWith(t, `"jti":"j10"`), revocation.Active)
		wantStatus(t, n, claimsWith(t, `"sub":"carol"`), revocation.Revoked)
	})

	t.Run("the restored journal has a new incarnation", func(t *testing.T) {
		if n.journal.Incarnation() == incarnation {
			t.Error("the restored journal has the old incarnation, want a new one")
		}
	})

	t.Run("a new record takes no dot of a restored one", func(t *testing.T) {
		mustWrite(t, n, deny(t, "later"))
		for dot := range tableDots(t, n) {
			delete(before, dot)
		}
		if len(before) != 0 {
			t.Errorf("%d records lost their dots in the restore, want 0", len(before))
		}
		if len(tableDots(t, n)) != 13 {
			t.Errorf("the table has %d dots, want 13: the 12 restored ones and a new one", len(tableDots(t, n)))
		}
	})
}

// A node refuses a backup if it has no journal.
func TestBackupNeedsAJournal(t *testing.T) {
	n, stop := runNode(t, Config{}) // without Dir it keeps its records only in memory
	defer stop()
	if _, err := n.Backup(t.Context(), io.Discard); !errors.Is(err, ErrNoJournal) {
		t.Errorf("Backup(without a journal) = %v, want ErrNoJournal", err)
	}
}

// A node refuses a backup until Run has read its journal.
func TestBackupNeedsAReadyNode(t *testing.T) {
	n, err := New(Config{Name: "n1", Dir: t.TempDir(), Key: testKey, Clock: clocktest.New(start)})
	if err != nil {
		t.Fatalf("New: %v", err)
	}
	if _, err := n.Backup(t.Context(), io.Discard); !errors.Is(err, ErrNotReady) {
		t.Errorf("Backup(before Run) = %v, want ErrNotReady", err)
	}
	if err := n.Close(); err != nil {
		t.Fatalf("Close: %v", err)
	}
}

// The report on a journal counts live and expired records and gives the range of their times, also while a node uses
// the directory.
func TestDescribeJournalCountsLiveAndExpiredRecords(t *testing.T) {
	dir, clk := t.TempDir(), clocktest.New(start)
	n, stop := runNode(t, Config{Dir: dir, Clock: clk})

	short, long := deny(t, "short"), deny(t, "long")
	short.ExpiresAt = start.Add(time.Hour).UnixMilli()
	long.ExpiresAt = start.Add(48 * time.Hour).UnixMilli()
	mustWrite(t, n, short)
	clk.Advance(time.Second)
	mustWrite(t, n, long)
	// This rule is stored as a main record and three parts ([revocation.Record.IsPart]). With the two denies there are
	// six records. The rule expires after 24 hours, before the long deny.
	mustWrite(t, n,
		revocation.Request{Match: match(t, "iss=i,sub=bob"), Below: &revocation.Below{Claim: "ver", Value: 7}})

	describe := func(now time.Time) (JournalReport, []JournalRecord) {
		t.Helper()
		var list []JournalRecord
		report, err := DescribeJournal(t.Context(), dir, now, func(r JournalRecord) error {
			list = append(list, r)
			return nil
		})
		if err != nil {
			t.Fatalf("DescribeJournal: %v", err)
		}
		return report, list
	}

	// While the node runs, all records are live.
	report, list := describe(start)
	if !report.Whole() {
		t.Errorf("Whole() = false for %+v, want true", report)
	}
	if report.Records != 6 {
		t.Errorf("Records = %d, want 6", report.Records)
	}
	if report.Live != 6 {
		t.Errorf("Live = %d, want 6", report.Live)
	}
	if report.Shapes != 3 {
		t.Errorf("Shapes = %d, want 3", report.Shapes)
	}
	if report.KeyID != testKey.ID() {
		t.Errorf("KeyID = %s, want %s", report.KeyID, testKey.ID())
	}
	if len(list) != 6 {
		t.Errorf("the callback got %d records, want 6", len(list))
	}
	stop()

	// Two hours later the short revocation has expired.
	report, list = describe(start.Add(2 * time.Hour))
	if report.Live != 5 {
		t.Errorf("Live = %d, want 5", report.Live)
	}
	if report.Expired != 1 {
		t.Errorf("Expired = %d, want 1", report.Expired)
	}
	if !report.Oldest.Equal(start.Add(time.Second)) {
		t.Errorf("Oldest = %s, want a second after %s", report.Oldest, start)
	}
	if !report.Newest.Equal(report.Oldest) {
		t.Errorf("Newest = %s, want %s", report.Newest, report.Oldest)
	}
	if !report.Latest.Equal(start.Add(48 * time.Hour)) {
		t.Errorf("Latest = %s, want 48 h after %s", report.Latest, start)
	}
	if !report.Earliest.Equal(start.Add(time.Second + 24*time.Hour)) {
		t.Errorf("Earliest = %s, want 24 h and a second after %s", report.Earliest, start)
	}
	for _, r := range list {
		if len(r.Fingerprint) != 32 {
			t.Errorf("Fingerprint = %q, want 32 hex digits", r.Fingerprint)
		}
		if r.Since.IsZero() != (r.Rule == "below" || r.Rule == "part") {
			t.Errorf("rule %s: Since = %s, want zero exactly for below and part", r.Rule, r.Since)
		}
	}
}

// DescribeJournal returns the error of its callback.
func TestDescribeJournalReturnsTheCallbacksError(t *testing.T) {
	dir := t.TempDir()
	n, stop := runNode(t, Config{Dir: dir})
	mustWrite(t, n, deny(t, "j1")) // the callback is called only for records
	stop()

	failed := errors.New("failed")
	fail := func(JournalRecord) error { return failed }
	if _, err := DescribeJournal(t.Context(), dir, start, fail); !errors.Is(err, failed) {
		t.Errorf("DescribeJournal(a failing callback) = %v, want the callback's error", err)
	}
}

// A directory without a journal is an error for DescribeJournal, and not an empty report.
func TestDescribeJournalRefusesAnEmptyDirectory(t *testing.T) {
	if _, err := DescribeJournal(t.Context(), t.TempDir(), start, nil); !errors.Is(err, journal.ErrNotJournal) {
		t.Errorf("DescribeJournal(an empty directory) = %v, want ErrNotJournal", err)
	}
}

// If damage destroys the definition of a shape, nobody can look up the records with that shape. A repair reports and
// drops them, keeps the others, and lets the node start again.
func TestRepairDropsRecordsOfLostShape(t *testing.T) {
	dir, clk := t.TempDir(), clocktest.New(start)
	cfg := Config{Dir: dir, Clock: clk}
	n, stop := runNode(t, cfg)
	mustWrite(t, n, revocation.Request{Action: revocation.Block, Match: match(t, "iss=i,sub=carol")})
	mustWrite(t, n, deny(t, "first"))
	mustWrite(t, n, deny(t, "second"))
	stop()

	// Flip a bit in the batch that has the first deny and the definition of its shape, {iss, jti}.
	segments, err := filepath.Glob(dir + "/wal/*.wal")
	if err != nil || len(segments) != 1 {
		t.Fatalf("Glob = %v, %v; want one segment", segments, err)
	}
	b, err := os.ReadFile(segments[0])
	if err != nil {
		t.Fatalf("os.ReadFile: %v", err)
	}
	at := bytes.LastIndex(b, []byte("shape/"))
	b[at] ^= 1
	if err := os.WriteFile(segments[0], b, 0o600); err != nil {
		t.Fatalf("os.WriteFile: %v", err)
	}

	// The node refuses to start, and the report shows the same damage.
	var damaged *journal.DamageError
	cfg.Name = "n1" // unlike runNode, New does not fill in these three settings
	cfg.Key = testKey
	cfg.Store.Heap = true
	if n, err := New(cfg); !errors.As(err, &damaged) {
		t.Fatalf("New(a damaged journal) = %v, %v; want a DamageError", n, err)
	}
	report, err := DescribeJournal(t.Context(), dir, start, nil)
	if err != nil {
		t.Errorf("DescribeJournal: %v", err)
	}
	if report.Whole() {
		t.Error("Whole() = true for a damaged journal, want false")
	}
	if len(report.Damage) != 1 || report.Damage[0].Offset != damaged.Damage[0].Offset {
		t.Errorf("Damage = %+v, want one at offset %d", report.Damage, damaged.Damage[0].Offset)
	}
	if report.Unusable != 1 {
		t.Errorf("Unusable = %d, want 1: the second deny", report.Unusable)
	}

	// The first deny is lost with the damaged batch. The repair drops the second, whose shape is now undefined, and
	// keeps the block: two records that are each journaled twice.
	repaired, err := RepairJournal(t.Context(), dir, start)
	if err != nil {
		t.Fatalf("RepairJournal: %v", err)
	}
	if !repaired.Repaired {
		t.Fatal("Repaired = false, want true")
	}
	if len(repaired.Damage) != 1 {
		t.Fatalf("Damage = %+v, want one", repaired.Damage)
	}
	if repaired.Kept != 4 {
		t.Fatalf("Kept = %d, want 4", repaired.Kept)
	}
	if repaired.Unusable != 1 {
		t.Fatalf("Unusable = %d, want 1", repaired.Unusable)
	}
	if len(repaired.Quarantined) != 1 {
		t.Fatalf("Quarantined = %q, want one file", repaired.Quarantined)
	}
	if repaired.Incarnation == report.Incarnation {
		t.Fatalf("Incarnation = %s as before the repair, want a new one", repaired.Incarnation)
	}
	if report, err := DescribeJournal(t.Context(), dir, start, nil); err != nil || !report.Whole() {
		t.Errorf("DescribeJournal(after the repair) = %+v, %v; want a whole journal", report, err)
	}

	t.Run("a second repair changes nothing", func(t *testing.T) {
		again, err := RepairJournal(t.Context(), dir, start)
		if err != nil {
			t.Errorf("second RepairJournal: %v", err)
		}
		if again.Repaired || len(again.Damage) > 0 {
			t.Errorf("second RepairJournal = %+v, want no damage and no repair", again)
		}
		if again.Incarnation != repaired.Incarnation {
			t.Errorf("second RepairJournal: Incarnation = %s, want %s", again.Incarnation, repaired.Incarnation)
		}
	})

	// The node starts again. It has lost the second deny, and can store it anew.
	n, stop = runNode(t, Config{Dir: dir, Clock: clk})
	defer stop()
	wantStatus(t, n, claimsWith(t, `"sub":"carol"`), revocation.Revoked)
	wantStatus(t, n, claimsWith(t, `"jti":"second"`), revocation.Active)
	mustWrite(t, n, deny(t, "second"))
	wantStatus(t, n, claimsWith(t, `"jti":"second"`), revocation.Revoked)
}

// A record whose shape has no definition stops the start even if no file is damaged. A repair drops it and keeps the
// other records.
func TestRepairDropsRecordOfUndefinedShape(t *testing.T) {
	dir, clk := t.TempDir(), clocktest.New(start)
	n, stop := runNode(t, Config{Dir: dir, Clock: clk})
	mustWrite(t, n, deny(t, "kept"))

	// Append a record with the shape id 1, which is not defined.
	record := revocation.Record{
		Shape: 1, Value: start.UnixMilli(), ExpiresAt: uint32(start.Add(time.Hour).Unix()), Class: revocation.ClassDeny,
	}
	entry, err := appendEntry(nil, record, 0)
	if err != nil {
		t.Fatalf("appendEntry: %v", err)
	}
	if err := n.journal.Append(t.Context(), &journal.Batch{Records: entry}); err != nil {
		t.Fatalf("Append: %v", err)
	}
	stop()

	broken, err := New(Config{Name: "n1", Dir: dir, Key: testKey, Clock: clk})
	if err != nil {
		t.Fatalf("New: %v", err)
	}
	if err := broken.Run(t.Context()); !errors.Is(err, revocation.ErrUnknownShape) {
		t.Errorf("Run = %v, want ErrUnknownShape", err)
	}
	if err := broken.Close(); err != nil {
		t.Fatalf("Close: %v", err)
	}

	report, err := DescribeJournal(t.Context(), dir, start, nil)
	if err != nil {
		t.Errorf("DescribeJournal: %v", err)
	}
	if report.Whole() {
		t.Error("Whole() = true, want false")
	}
	if report.Unusable != 1 {
		t.Errorf("DescribeJournal: Unusable = %d, want 1", report.Unusable)
	}

	repair, err := RepairJournal(t.Context(), dir, start)
	if err != nil {
		t.Errorf("RepairJournal: %v", err)
	}
	if !repair.Repaired {
		t.Error("Repaired = false, want true")
	}
	if repair.Kept != 1 {
		t.Errorf("Kept = %d, want 1", repair.Kept)
	}
	if repair.Unusable != 1 {
		t.Errorf("RepairJournal: Unusable = %d, want 1", repair.Unusable)
	}

	n, stop = runNode(t, Config{Dir: dir, Clock: clk})
	defer stop()
	wantStatus(t, n, claimsWith(t, `"jti":"kept"`), revocation.Revoked)
}

// A peer's record is in force before it is on disk. A backup must wait for it, and fail if the disk does.
func TestBackupAwaitsRecordsOfPeers(t *testing.T) {
	t.Parallel()
	for _, result := range []error{nil, errInjected} {
		inVirtualTime(t, func(t *testing.T) {
			// Start two linked voters: a, whose disk can be made to hang, and b, which has no disk.
			fs := &hangingFS{FS: journal.OS(), release: make(chan error, 1)}
			m := newMesh(t, Config{Key: testKey, Durability: DurabilityMemory}, "b")
			m.names = []string{"a", "b"}
			m.start("a", Config{Name: "a", Key: testKey, Dir: t.TempDir(), FS: fs, Cluster: &ClusterConfig{}})
			a, b := m.nodes["a"], m.nodes["b"]
			b.setVoters(a.replicator.voters, true)
			m.link("a", "b")
			m.waitCaughtUp()
			m.waitUntil("a is ready", func() bool { return len(a.Ready()) == 0 })

			// The record of b reaches the table of a, but its disk write hangs for a second.
			fs.hangNext.Store("write")
			_, _, err := b.Write(t.Context(), []revocation.Request{deny(t, "j")}, WriteOptions{Ack: AckLocal})
			if err != nil {
				t.Fatalf("Write: %v", err)
			}
			m.waitUntil("a has the record", func() bool { return a.Status().Table.Items == 1 })
			time.AfterFunc(time.Second, func() { fs.release <- result })
			info, err := a.Backup(t.Context(), io.Discard)
			if result == nil && (err != nil || info.Records != 1) {
				t.Errorf("Backup(the disk write succeeds) = %d records, %v; want 1 record", info.Records, err)
			}
			if result != nil && !errors.Is(err, ErrNotReady) {
				t.Errorf("Backup(the disk write fails) = %v, want ErrNotReady", err)
			}
		})
	}
}
