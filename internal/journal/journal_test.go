package journal_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/journal"
)

// A test record holds a number, a deadline, and the complement of the number, which reveals a corrupted record.
const recordSize = 24

// anyDeadline is the deadline of records in tests that never call Expire.
const anyDeadline = 1000

// record returns the test record with the number n.
func record(n uint64, deadline int64) []byte {
	b := binary.LittleEndian.AppendUint64(nil, n)
	b = binary.LittleEndian.AppendUint64(b, uint64(deadline))
	return binary.LittleEndian.AppendUint64(b, ^n)
}

// recordRange returns the records with the numbers from first up to, but not including, end.
func recordRange(first, end uint64, deadline int64) (records []byte) {
	for n := first; n < end; n++ {
		records = append(records, record(n, deadline)...)
	}
	return records
}

func numbersBelow(end uint64) (numbers []uint64) {
	for n := range end {
		numbers = append(numbers, n)
	}
	return numbers
}

func deadlineOf(b []byte) int64 { return int64(binary.LittleEndian.Uint64(b[8:])) }

// numberOf returns the number of a record, and whether it matches its complement.
func numberOf(b []byte) (uint64, bool) {
	n := binary.LittleEndian.Uint64(b)
	return n, binary.LittleEndian.Uint64(b[16:]) == ^n
}

func config(dir string, fs journal.FS) journal.Config {
	return journal.Config{Dir: dir, FS: fs, RecordSize: recordSize, KeyID: 7, Deadline: deadlineOf}
}

// replayAll replays a journal, and returns the deadline of each record by its number.
func replayAll(j *journal.Journal) (map[uint64]int64, journal.ReplayStats, error) {
	set := map[uint64]int64{}
	stats, err := j.Replay(context.Background(), func(records []byte) error {
		for ; len(records) > 0; records = records[recordSize:] {
			n, ok := numberOf(records)
			if !ok {
				return fmt.Errorf("a record that was never written: %x", records[:recordSize])
			}
			set[n] = deadlineOf(records)
		}
		return nil
	}, nil)
	return set, stats, err
}

// runningJournal is a journal whose Run method runs in a goroutine.
type runningJournal struct {
	*journal.Journal
	stop context.CancelFunc
	done chan error
}

func run(j *journal.Journal) runningJournal {
	ctx, stop := context.WithCancel(context.Background())
	r := runningJournal{j, stop, make(chan error, 1)}
	go func() { r.done <- j.Run(ctx) }()
	return r
}

// shutDown stops Run and closes the journal, as a clean shutdown does.
func (r runningJournal) shutDown(t testing.TB) {
	t.Helper()
	r.stop()
	if err := errors.Join(<-r.done, r.Close()); err != nil {
		t.Fatal(err)
	}
}

// start opens, replays and runs a journal. It also returns the deadline of each replayed record by its number.
func start(t testing.TB, cfg journal.Config) (runningJournal, map[uint64]int64) {
	t.Helper()
	j, err := journal.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	set, _, err := replayAll(j)
	if err != nil {
		t.Fatal(err)
	}
	return run(j), set
}

// startForTest starts a journal that runs until the test ends.
func startForTest(t testing.TB, cfg journal.Config) runningJournal {
	t.Helper()
	j, _ := start(t, cfg)
	t.Cleanup(func() { j.shutDown(t) })
	return j
}

func batch(records ...[]byte) *journal.Batch {
	return &journal.Batch{Records: slices.Concat(records...)}
}

func (r runningJournal) append(t testing.TB, b *journal.Batch) {
	t.Helper()
	if err := r.Append(context.Background(), b); err != nil {
		t.Fatal(err)
	}
}

// expire calls Expire once for each of the times, which are in Unix seconds.
func (r runningJournal) expire(t testing.TB, times ...int64) {
	t.Helper()
	for _, now := range times {
		if err := r.Expire(t.Context(), now); err != nil {
			t.Fatalf("Expire(%d) = %v, want nil", now, err)
		}
	}
}

func (r runningJournal) squeeze(t testing.TB, now int64) {
	t.Helper()
	if err := r.Squeeze(t.Context(), now); err != nil {
		t.Fatalf("Squeeze(%d) = %v, want nil", now, err)
	}
}

// hasRecord reports whether record n is among the replayed records that start has returned.
func hasRecord(deadlines map[uint64]int64, n uint64) bool { return deadlines[n] != 0 }

func recordNumbers(m map[uint64]int64) []uint64 { return slices.Sorted(maps.Keys(m)) }

// replayedNumbers opens, replays and closes the journal in /j, and returns the sorted numbers of its records.
func replayedNumbers(f journal.FS) ([]uint64, error) {
	j, err := journal.Open(config("/j", f))
	if err != nil {
		return nil, err
	}
	set, _, err := replayAll(j)
	return recordNumbers(set), errors.Join(err, j.Close())
}

// checkReplays returns an error unless the journal in /j starts with at least these records.
func checkReplays(f journal.FS, want ...uint64) error {
	got, err := replayedNumbers(f)
	if err == nil && slices.ContainsFunc(want, func(n uint64) bool { return !slices.Contains(got, n) }) {
		return fmt.Errorf("the records %v lack one of %v", got, want)
	}
	return err
}

// expectDurable checks that the journal in /j would start with exactly these records after a power loss.
func expectDurable(t testing.TB, f *crashFS, want ...uint64) {
	t.Helper()
	if got, err := replayedNumbers(f.afterPowerLoss()); err != nil || !slices.Equal(got, want) {
		t.Errorf("Replay after a power loss = %v, %v, want the records %v", got, err, want)
	}
}

// Each start replays the records and the latest metadata of all earlier runs.
func TestRestartKeepsRecordsAndMetadata(t *testing.T) {
	dir := t.TempDir() + "/a/b"
	cfg := config(dir, nil)
	want := []uint64{}
	for round := range 5 {
		j, set := start(t, cfg)
		if !slices.Equal(recordNumbers(set), want) {
			t.Fatalf("round %d: Replay found records %v, want %v", round, recordNumbers(set), want)
		}
		// Each round stores its number under the metadata key "round".
		if v, ok := j.Get("round"); round > 0 && (!ok || string(v) != fmt.Sprint(round-1)) {
			t.Errorf("round %d: Get(round) = %q, %t, want %d", round, v, ok, round-1)
		}

		for i := range 3 {
			n := uint64(round*10 + i)
			b := batch(record(n, anyDeadline))
			b.Meta = []journal.Meta{{Key: "round", Value: fmt.Append(nil, round)}}
			j.append(t, b)
			want = append(want, n)
		}
		j.shutDown(t)
	}
}

// If the caller cannot take a record, Replay fails, and the journal does not run with a part of its records.
func TestFailedReplayPreventsRun(t *testing.T) {
	_, cfg, _ := createJournalInMemory(t, withExpiryFiles)
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	errRefused := errors.New("refused")

	for want, ctx := range map[error]context.Context{errRefused: t.Context(), context.Canceled: canceled} {
		j, err := journal.Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := j.Replay(ctx, func([]byte) error { return errRefused }, nil); !errors.Is(err, want) {
			t.Errorf("Replay() = %v, want %v", err, want)
		}
		if err := j.Run(canceled); !errors.Is(err, journal.ErrNotReplayed) {
			t.Errorf("Run after a failed Replay = %v, want ErrNotReplayed", err)
		}
		if err := j.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// Expire keeps all records whose deadlines have not passed, also when it moves them into expiry files.
func TestExpireKeepsUnexpiredRecords(t *testing.T) {
	cfg := config(t.TempDir(), nil)
	cfg.SealAge = time.Minute // the age at which Expire moves a closed segment's records
	cfg.SegmentBytes = 200    // a segment is closed after a few records
	j, _ := start(t, cfg)
	now := int64(1_000_000)
	for i := range uint64(100) {
		j.append(t, batch(record(i, now+int64(i)*3600)))
	}

	// The first call notes the age of the closed segments, and the second moves their records. Only record 0 expires.
	j.expire(t, now, now+3600) // record i expires after i hours
	j.shutDown(t)
	j, set := start(t, cfg)
	for i := uint64(1); i < 100; i++ {
		if _, ok := set[i]; !ok {
			t.Errorf("Replay after Expire did not find record %d, want records 1 to 99", i)
		}
	}

	// Expire also succeeds on the replayed files once all deadlines have passed.
	j.expire(t, now+202*3600, now+402*3600) // the latest deadline is after 99 hours
	j.shutDown(t)
}

// With the default settings, the disk space of expired records is free after 90 minutes, even if they share a segment
// with a long-lived record.
func TestExpireFreesDiskSpace(t *testing.T) {
	cfg := config(t.TempDir(), nil)
	j, _ := start(t, cfg)
	const now, many = int64(1_000_000), 150_000

	// Record 0 lives for 400 days, and all others for a minute.
	records := [][]byte{record(0, now+400*24*3600)}
	for i := uint64(1); i < many; i++ {
		records = append(records, record(i, now+60))
	}
	j.append(t, batch(records...))
	if got := dirSize(t, cfg.Dir); got < many*recordSize {
		t.Fatalf("after Append the directory has %d bytes, want at least %d", got, many*recordSize)
	}

	// Call Expire every minute. The segment is closed after an hour, and its live records are moved 15 minutes later.
	for minute := range int64(92) {
		j.expire(t, now+minute*60)
	}
	if got := dirSize(t, cfg.Dir); got > 64<<10 {
		t.Errorf("after Expire the directory has %d bytes, want at most 64 KiB", got)
	}
	j.shutDown(t)

	// One record survives a restart.
	j, set := start(t, cfg)
	if len(set) != 1 {
		t.Errorf("Replay found %d records, want only the long-lived one", len(set))
	}
	j.shutDown(t)
}

func dirSize(t *testing.T, dir string) (size int64) {
	t.Helper()
	err := filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		info, err := d.Info()
		if err == nil {
			size += info.Size()
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return size
}
