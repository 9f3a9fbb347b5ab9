package journal_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/testkit/alloctest"
)

// createJournal creates a closed journal with n records, in both segments and expiry files, and returns their numbers.
// The batch of record i also sets the metadata key "key/<i mod 7>" to i.
func createJournal(t testing.TB, dir string, n uint64) (journal.Config, []uint64) {
	t.Helper()
	cfg := config(dir, unsyncedFS{journal.OS()})
	cfg.SegmentBytes = 2000
	cfg.SealAge = time.Minute
	j, _ := start(t, cfg)

	var want []uint64
	for i := range n {
		b := batch(record(i, 5_000_000+int64(i)*3600))
		b.Meta = []journal.Meta{{Key: fmt.Sprint("key/", i%7), Value: fmt.Append(nil, i)}}
		j.append(t, b)
		want = append(want, i)
		if i == n/2 {
			// The second call comes more than SealAge after the first, so it moves the closed segments' records to
			// expiry files. No record expires.
			j.expire(t, 1_000_000, 1_001_000)
		}
	}

	if s := j.Stats(); s.ExpiryFiles == 0 || s.Segments < 2 {
		t.Fatalf("Stats() = %+v, want at least one expiry file and two segments", s)
	}
	j.shutDown(t)
	cfg.FS = nil
	return cfg, want
}

// unsyncedFS builds fixtures quickly, by leaving out fsync for directories and for the files that it creates.
type unsyncedFS struct{ journal.FS }

func (unsyncedFS) SyncDir(string) error { return nil }

func (f unsyncedFS) Create(name string) (journal.File, error) {
	file, err := f.FS.Create(name)
	return unsyncedFile{file}, err
}

type unsyncedFile struct{ journal.File }

func (unsyncedFile) Sync() error { return nil }

func backup(t testing.TB, j *journal.Journal) []byte {
	t.Helper()
	var b bytes.Buffer
	info, err := j.Backup(context.Background(), &b)
	if err != nil {
		t.Fatal(err)
	}
	if info.Bytes != int64(b.Len()) {
		t.Fatalf("Backup() = %+v, want Bytes = %d, the size of its output", info, b.Len())
	}
	return b.Bytes()
}

// backedUpRecords takes a backup of j, and returns the numbers of the records in it.
func backedUpRecords(t testing.TB, j *journal.Journal) map[uint64]bool {
	t.Helper()
	found := map[uint64]bool{}
	collect := func(records []byte) error {
		for r := range slices.Chunk(records, recordSize) {
			n, ok := numberOf(r)
			if !ok {
				return errors.New("a record that was never written")
			}
			found[n] = true
		}
		return nil
	}
	if _, err := journal.ReadBackup(bytes.NewReader(backup(t, j)), journal.BackupReader{Records: collect}); err != nil {
		t.Fatalf("ReadBackup() = %v, want nil", err)
	}
	return found
}

func restoreConfig(dir string) journal.RestoreConfig {
	return journal.RestoreConfig{Dir: dir, RecordSize: recordSize, KeyID: 7}
}

// Two backups of an unchanged journal have the same size. Their bytes are not compared, because each has a random id.
func TestBackupsOfUnchangedJournalHaveEqualSize(t *testing.T) {
	cfg, _ := createJournal(t, t.TempDir(), 300)
	j, _ := start(t, cfg)
	defer j.shutDown(t)

	first := backup(t, j.Journal)
	if second := backup(t, j.Journal); len(second) != len(first) {
		t.Errorf("the second Backup wrote %d bytes, want %d like the first", len(second), len(first))
	}
}

// A restored journal has all records and metadata of the original, but a new incarnation (the directory's random id).
func TestRestoreKeepsRecordsAndMetadata(t *testing.T) {
	cfg, want := createJournal(t, t.TempDir(), 300)
	j, _ := start(t, cfg)
	archive := backup(t, j.Journal)
	incarnation := j.Incarnation()
	j.shutDown(t)

	// Restore into a directory whose parent does not exist yet. All test journals have the key id 7.
	dir := filepath.Join(t.TempDir(), "a", "b")
	info, err := journal.RestoreBackup(context.Background(), restoreConfig(dir), bytes.NewReader(archive))
	if err != nil || info.Records != 300 || info.KeyID != 7 {
		t.Fatalf("RestoreBackup() = %+v, %v, want 300 records and key id 7", info, err)
	}

	// Start twice, because the first start changes the restored directory.
	for range 2 {
		j, set := start(t, config(dir, nil))
		if !slices.Equal(recordNumbers(set), want) {
			t.Errorf("Replay found records %v, want %v", recordNumbers(set), want)
		}
		// createJournal sets "key/<i mod 7>" to i for each record i. The last i below 300 with i mod 7 = 3 is 297.
		if v, _ := j.Get("key/3"); string(v) != "297" {
			t.Errorf("Get(key/3) = %q, want 297", v)
		}
		if got := j.Keys(""); len(got) != 7 {
			t.Errorf("Keys() = %q, want 7 keys", got)
		}
		if j.Incarnation() == incarnation || j.Incarnation() == (journal.Incarnation{}) {
			t.Errorf("Incarnation() = %v, want a nonzero one other than %v", j.Incarnation(), incarnation)
		}
		j.shutDown(t)
	}

	// The old incarnation is not even part of the backup.
	if bytes.Contains(archive, incarnation[:]) {
		t.Error("Backup wrote the journal's incarnation, want it left out")
	}
}

// An empty journal can be backed up and restored.
func TestBackupOfEmptyJournalRestores(t *testing.T) {
	j, _ := start(t, config(t.TempDir(), nil))
	archive := backup(t, j.Journal)
	j.shutDown(t)

	dir := t.TempDir()
	if _, err := journal.RestoreBackup(context.Background(), restoreConfig(dir), bytes.NewReader(archive)); err != nil {
		t.Fatal(err)
	}

	j, set := start(t, config(dir, nil))
	if len(set) != 0 {
		t.Errorf("Replay found records %v, want none", recordNumbers(set))
	}
	j.shutDown(t)
}

// A backup holds every record that was acknowledged before it began, even while Append and Expire are running.
func TestBackupDuringWritesIsComplete(t *testing.T) {
	cfg := config(t.TempDir(), nil)
	// Small segments and a short SealAge make Expire move records between files all the time. Its clock starts a
	// million seconds before their deadline.
	cfg.SegmentBytes = 4000
	cfg.SealAge = time.Second
	j, _ := start(t, cfg)

	// Append and expire in the background. acked counts the acknowledged records.
	ctx, stop := context.WithCancel(t.Context())
	var acked atomic.Uint64
	var wg sync.WaitGroup
	wg.Go(func() {
		for i := uint64(0); ctx.Err() == nil; i++ {
			if err := j.Append(context.Background(), batch(record(i, 2_000_000))); err != nil {
				t.Error(err)
				return
			}
			acked.Store(i + 1)
		}
	})
	wg.Go(func() {
		for now := int64(1_000_000); ctx.Err() == nil; now += 2 {
			if err := j.Expire(context.Background(), now); err != nil {
				t.Error(err)
				return
			}
		}
	})

	// Take a backup after every 30 records or more.
	for round := range uint64(sweepSize(t, 8, 20)) {
		var before uint64
		for before < 30*round && !t.Failed() {
			before = acked.Load()
			time.Sleep(100 * time.Microsecond) // between polls
		}
		found := backedUpRecords(t, j.Journal)
		for i := range before {
			if !found[i] {
				t.Fatalf("round %d: the backup lacks record %d, want all %d acknowledged ones", round, i, before)
			}
		}
	}

	stop()
	wg.Wait()
	j.shutDown(t)
}

// hookWriter calls before ahead of each write, and fails with its error.
type hookWriter struct {
	bytes.Buffer
	before func() error
}

func (w *hookWriter) Write(b []byte) (int, error) {
	if err := w.before(); err != nil {
		return 0, err
	}
	return w.Buffer.Write(b)
}

// Records that fill several frames of a backup and several segments are all restored.
func TestLargeBackupRestores(t *testing.T) {
	const perBatch, all = 5000, 25_000
	j := startForTest(t, config("/j", newCrashFS()))
	for n := uint64(0); n < all; n += perBatch {
		j.append(t, batch(recordRange(n, n+perBatch, anyDeadline)))
	}

	// A frame that grew with the journal would at some point exceed the limit of the format.
	frames := 0
	archive := &hookWriter{before: func() error { frames++; return nil }}
	if _, err := j.Backup(t.Context(), archive); err != nil || frames != 5 {
		t.Fatalf("Backup() = %v with %d frames, want nil with a head, three of records and a trailer", err, frames)
	}

	fs := newCrashFS()
	cfg := restoreConfig("/j").WithSegments(100_000)
	cfg.FS = fs
	if _, err := journal.RestoreBackup(t.Context(), cfg, archive); err != nil {
		t.Fatalf("RestoreBackup() = %v, want nil", err)
	}
	expectDurable(t, fs, numbersBelow(all)...)
	if got := sortedNames(t, fs, "/j/wal"); len(got) < 6 {
		t.Errorf("RestoreBackup wrote the segments %v, want at least 6 for 600 kB", got)
	}
}

// A damaged journal yields no backup that would pass as complete.
func TestBackupReportsDamage(t *testing.T) {
	for _, damage := range []string{"flipped bit", "truncation"} {
		for i, place := range []string{"expiry file", "closed segment", "active segment"} {
			t.Run(damage+" in "+place, func(t *testing.T) {
				fs, j := startWithSupersededRecords(t)
				active := "wal/" + slices.Max(sortedNames(t, fs, "/j/wal"))
				file := []string{oldestFile(t, fs, "exp"), oldestFile(t, fs, "wal"), active}[i]
				if damage == "flipped bit" {
					flipBit(t, fs, "/j/"+file, 1)
				} else if f, err := fs.Open("/j/"+file, true); err != nil {
					t.Fatal(err)
				} else if err := f.Truncate(0); err != nil {
					t.Fatal(err)
				}

				var archive bytes.Buffer
				_, err := j.Backup(t.Context(), &archive)
				expectDamage(t, "Backup()", err, file)
				if _, err := journal.ReadBackup(&archive, journal.BackupReader{}); !errors.Is(err, journal.ErrBackup) {
					t.Errorf("ReadBackup(partial output) = %v, want ErrBackup", err)
				}
			})
		}
	}
}

// An expired file that Expire empties on a full disk is no damage for a backup that has already opened it.
func TestBackupToleratesEmptiedFile(t *testing.T) {
	fs := newCrashFS()
	j := startForTest(t, eagerConfig(fs))
	j.appendSegment(t, record(1, startTime), record(2, startTime+hour))
	j.moveToExpiryFiles(t)
	fs.setHook(fullDisk)

	archive := &hookWriter{before: sync.OnceValue(func() error {
		if err := j.Expire(t.Context(), startTime+hour); !errors.Is(err, journal.ErrFull) {
			t.Errorf("Expire() = %v, want ErrFull", err)
		}
		return nil
	})}
	if info, err := j.Backup(t.Context(), archive); err != nil || info.Records != 1 {
		t.Errorf("Backup() = %+v, %v, want the one live record", info, err)
	}
}

// If the destination of a backup fails, Backup returns its error.
func TestBackupReturnsWriteError(t *testing.T) {
	cfg, _ := createJournal(t, t.TempDir(), 300)
	j, _ := start(t, cfg)
	defer j.shutDown(t)

	errWrite := errors.New("write failed")
	if _, err := j.Backup(context.Background(), failingIO{errWrite}); !errors.Is(err, errWrite) {
		t.Errorf("Backup(failing writer) = %v, want %v", err, errWrite)
	}
	backup(t, j.Journal) // the failure does not affect the next backup
}

// Backup fails if any one of its writes fails, even the last.
func TestBackupNoticesEachFailedWrite(t *testing.T) {
	j := startForTest(t, config("/j", newCrashFS()))
	j.append(t, batch(recordRange(0, 12_000, anyDeadline)))

	for i, frame := range []string{"head", "full frame", "partial frame", "trailer"} {
		writes := 0
		w := &hookWriter{before: func() error {
			writes++
			if writes == i+1 {
				return io.ErrClosedPipe
			}
			return nil
		}}
		if _, err := j.Backup(t.Context(), w); !errors.Is(err, io.ErrClosedPipe) {
			t.Errorf("Backup(writer that fails at the %s) = %v, want %v", frame, err, io.ErrClosedPipe)
		}
	}
}

// The output of a canceled backup is not accepted as a backup.
func TestCanceledBackupIsUnreadable(t *testing.T) {
	cfg, _ := createJournal(t, t.TempDir(), 300)
	j, _ := start(t, cfg)
	defer j.shutDown(t)
	ctx, cancel := context.WithCancel(context.Background())
	cancel()

	var b bytes.Buffer
	if _, err := j.Backup(ctx, &b); !errors.Is(err, context.Canceled) {
		t.Errorf("Backup(canceled context) = %v, want context.Canceled", err)
	}
	if _, err := journal.ReadBackup(&b, journal.BackupReader{}); !errors.Is(err, journal.ErrBackup) {
		t.Errorf("ReadBackup(partial output) = %v, want ErrBackup", err)
	}
}

// failingIO fails every Read and Write with err.
type failingIO struct{ err error }

func (f failingIO) Write([]byte) (int, error) { return 0, f.err }
func (f failingIO) Read([]byte) (int, error)  { return 0, f.err }

// Backup works only between Replay and Close.
func TestBackupFailsBeforeReplayAndAfterClose(t *testing.T) {
	j, err := journal.Open(config(t.TempDir(), nil))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := j.Backup(context.Background(), io.Discard); !errors.Is(err, journal.ErrNotReplayed) {
		t.Errorf("Backup before Replay = %v, want ErrNotReplayed", err)
	}

	if err := j.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := j.Backup(context.Background(), io.Discard); !errors.Is(err, journal.ErrClosed) {
		t.Errorf("Backup after Close = %v, want ErrClosed", err)
	}
}

// smallBackup returns a backup with two records and two metadata entries.
func smallBackup(t testing.TB) []byte {
	t.Helper()
	j, _ := start(t, config(t.TempDir(), nil))
	b := batch(record(1, 2_000_000), record(2, 3_000_000))
	b.Meta = []journal.Meta{{Key: "a", Value: []byte("1")}, {Key: "b", Value: []byte{}}}
	j.append(t, b)
	archive := backup(t, j.Journal)
	j.shutDown(t)
	return archive
}

// RestoreBackup refuses a backup that is truncated, altered or followed by other data, and leaves no journal behind.
func TestRestoreRefusesDamagedBackup(t *testing.T) {
	archive := smallBackup(t)
	cfg := restoreConfig("/a/j")
	fs := newCrashFS()
	cfg.FS = fs
	expectRefused := func(what string, b []byte) {
		t.Helper()
		_, err := journal.RestoreBackup(context.Background(), cfg, bytes.NewReader(b))
		if !errors.Is(err, journal.ErrBackup) && !errors.Is(err, journal.ErrNewerFormat) {
			t.Fatalf("%s: RestoreBackup() = %v, want ErrBackup or ErrNewerFormat", what, err)
		}
		if f, err := fs.Open("/a/j/FORMAT", false); err == nil {
			f.Close()
			t.Fatalf("%s: RestoreBackup left a FORMAT file, want none", what)
		}
	}

	// Try every truncation and every flipped bit.
	for n := range len(archive) {
		expectRefused(fmt.Sprintf("cut at %d", n), archive[:n])
	}
	for bit := range len(archive) * 8 {
		b := bytes.Clone(archive)
		b[bit/8] ^= 1 << (bit % 8)
		expectRefused(fmt.Sprintf("bit %d", bit), b)
	}

	// Try trailing data, and data that is no backup at all.
	other := smallBackup(t)
	expectRefused("followed by a byte", append(bytes.Clone(archive), 0))
	expectRefused("followed by another", append(bytes.Clone(archive), other...))
	expectRefused("text", []byte("this is a letter and no backup, and longer than a header"))

	// Combine valid frames wrongly. A frame has a header of 32 bytes, with the length of the rest at offset 8.
	first := 32 + int(binary.LittleEndian.Uint32(archive[8:]))
	expectRefused("the head of one and the rest of another", append(bytes.Clone(archive[:first]), other[first:]...))
	trailer := bytes.Clone(archive[len(archive)-64:]) // the last frame
	expectRefused("without records", append(bytes.Clone(archive[:first]), trailer...))

	// After all these failures, the directory still accepts the intact backup.
	if _, err := journal.RestoreBackup(context.Background(), cfg, bytes.NewReader(archive)); err != nil {
		t.Fatalf("RestoreBackup(intact backup) = %v, want nil", err)
	}
}

// A backup of a later format is not called damaged, lest its owner discard it.
func TestRestoreRecognizesNewerFormat(t *testing.T) {
	archive := smallBackup(t)
	archive[4]++ // the version of the first frame

	_, err := journal.RestoreBackup(t.Context(), restoreConfig(t.TempDir()), bytes.NewReader(archive))
	if !errors.Is(err, journal.ErrNewerFormat) || errors.Is(err, journal.ErrBackup) {
		t.Errorf("RestoreBackup() = %v, want only ErrNewerFormat", err)
	}
}

// RestoreBackup changes nothing if the key id or the record size differs, or if the directory is not empty.
func TestRestoreRefusesWrongTarget(t *testing.T) {
	archive := smallBackup(t)
	for name, test := range map[string]struct {
		prepare func(dir string) error
		change  func(*journal.RestoreConfig)
		want    error
	}{
		"other key id":      {change: func(c *journal.RestoreConfig) { c.KeyID = 8 }, want: journal.ErrKeyMismatch},
		"other record size": {change: func(c *journal.RestoreConfig) { c.RecordSize = 8 }, want: journal.ErrRecordSize},
		"directory has a file": {
			prepare: func(dir string) error { return os.WriteFile(dir+"/x", nil, 0o600) }, want: journal.ErrNotEmpty,
		},
		"directory has a segment": {prepare: func(dir string) error {
			return errors.Join(os.Mkdir(dir+"/wal", 0o700), os.WriteFile(dir+"/wal/0000000000000001.wal", nil, 0o600))
		}, want: journal.ErrNotEmpty},
		"directory has a journal": {prepare: func(dir string) error {
			j, err := journal.Open(config(dir, nil))
			if err != nil {
				return err
			}
			return j.Close()
		}, want: journal.ErrNotEmpty},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := restoreConfig(t.TempDir())
			if test.prepare != nil {
				if err := test.prepare(cfg.Dir); err != nil {
					t.Fatal(err)
				}
			}
			before := listFiles(t, cfg.Dir)
			if test.change != nil {
				test.change(&cfg)
			}

			_, err := journal.RestoreBackup(context.Background(), cfg, bytes.NewReader(archive))
			if !errors.Is(err, test.want) {
				t.Errorf("RestoreBackup() = %v, want %v", err, test.want)
			}
			if after := listFiles(t, cfg.Dir); !slices.Equal(before, after) {
				t.Errorf("files after RestoreBackup = %q, want them unchanged: %q", after, before)
			}
		})
	}
}

// RestoreConfig.Check sees the metadata of a backup, and decides whether it is restored.
func TestRestoreObeysCheck(t *testing.T) {
	archive := smallBackup(t)
	fs := newCrashFS()
	cfg := restoreConfig("/j")
	cfg.FS = fs

	for _, verdict := range []error{errors.New("refused"), nil} {
		cfg.Check = func(meta []journal.Meta) error {
			if len(meta) != 2 {
				t.Errorf("Check got %v, want two entries", meta)
			}
			return verdict
		}
		if _, err := journal.RestoreBackup(t.Context(), cfg, bytes.NewReader(archive)); !errors.Is(err, verdict) {
			t.Fatalf("RestoreBackup() = %v, want %v", err, verdict)
		}
	}
	expectDurable(t, fs, 1, 2)
}

// If the source of a backup fails, RestoreBackup returns its error.
func TestRestoreReturnsReadError(t *testing.T) {
	errRead := errors.New("read failed")
	_, err := journal.RestoreBackup(context.Background(), restoreConfig(t.TempDir()), failingIO{errRead})
	if !errors.Is(err, errRead) {
		t.Errorf("RestoreBackup(failing reader) = %v, want %v", err, errRead)
	}
}

// listFiles lists the files below a directory with their sizes.
func listFiles(t testing.TB, dir string) (list []string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, d os.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		info, err := d.Info()
		list = append(list, fmt.Sprint(path, " ", info.Size()))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return list
}

// For any input, ReadBackup uses bounded memory, and either accepts all of it or returns a documented error.
func FuzzReadBackup(f *testing.F) {
	archive := smallBackup(f)
	f.Add(archive)
	f.Add(archive[:len(archive)-1])
	f.Add([]byte("text"))

	f.Fuzz(func(t *testing.T, b []byte) {
		var records int64
		var begun bool
		var info journal.BackupInfo
		var err error
		reader := journal.BackupReader{
			Begin: func(info journal.BackupInfo, meta []journal.Meta) error {
				begun = true
				for _, e := range meta {
					if e.Key == "" || len(e.Key) > journal.MaxMetaKey || len(e.Value) > journal.MaxMetaValue {
						t.Errorf("Begin got a key of %d bytes and a value of %d, want both within the limits",
							len(e.Key), len(e.Value))
					}
				}
				if info.RecordSize <= 0 {
					t.Errorf("Begin got %+v, want a positive RecordSize", info)
				}
				return nil
			},
			Records: func(r []byte) error {
				records += int64(len(r))
				return nil
			},
		}

		alloctest.AtMost(t, 4*len(b)+4<<20, func() { // the constant allows for read buffers
			records, begun = 0, false
			info, err = journal.ReadBackup(bytes.NewReader(b), reader)
		})
		totalsMatch := info.Bytes == int64(len(b)) && info.Records*int64(info.RecordSize) == records
		switch {
		case err == nil && (!begun || !totalsMatch):
			t.Errorf("ReadBackup() = %+v, want a call of Begin, %d bytes in all and %d bytes of records",
				info, len(b), records)
		case err != nil && !errors.Is(err, journal.ErrBackup) && !errors.Is(err, journal.ErrNewerFormat):
			t.Errorf("ReadBackup() = %v, want nil, ErrBackup or ErrNewerFormat", err)
		}
	})
}
