package journal_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/revokd/revokd/internal/journal"
)

func metaBatch(key string, valueSize int) *journal.Batch {
	return &journal.Batch{Meta: []journal.Meta{{Key: key, Value: make([]byte, valueSize)}}}
}

// appendTogether queues all batches before it starts a commit, and returns their results.
func (r runningJournal) appendTogether(t testing.TB, batches ...*journal.Batch) (results []error) {
	t.Helper()
	done := make(chan error, len(batches))
	for i, b := range batches {
		if err := r.AppendLater(b, func(err error) { done <- err }); err != nil {
			t.Fatalf("AppendLater(batch %d) = %v, want nil", i, err)
		}
	}

	r.Flush()
	for range batches {
		results = append(results, <-done)
	}
	return results
}

// Append accepts a batch up to each limit, and what it has accepted can be read from a backup.
func TestAppendEnforcesLimits(t *testing.T) {
	ofSize := func(n int) *journal.Batch {
		n -= 8 + len("key") // an entry has a header of 8 bytes
		b := metaBatch("key", n%recordSize)
		b.Records = recordRange(0, uint64(n/recordSize), anyDeadline)
		return b
	}
	j := startForTest(t, config("/j", newCrashFS()))

	for _, test := range []struct {
		name  string
		batch *journal.Batch
		want  error
	}{
		{"part of a record", batch(record(1, anyDeadline)[1:]), journal.ErrInvalid},
		{"empty key", metaBatch("", 1), journal.ErrInvalid},
		{"key of the manifest", metaBatch("\x00files", 8), journal.ErrInvalid},
		{"longest key", metaBatch(strings.Repeat("k", journal.MaxMetaKey), 1), nil},
		{"longer key", metaBatch(strings.Repeat("k", journal.MaxMetaKey+1), 1), journal.ErrInvalid},
		{"longest value", metaBatch("long", journal.MaxMetaValue), nil},
		{"longer value", metaBatch("long", journal.MaxMetaValue+1), journal.ErrInvalid},
		{"largest batch", ofSize(journal.MaxBatch), nil},
		{"larger batch", ofSize(journal.MaxBatch + 1), journal.ErrInvalid},
	} {
		if err := j.Append(t.Context(), test.batch); !errors.Is(err, test.want) {
			t.Errorf("Append(%s) = %v, want %v", test.name, err, test.want)
		}
	}

	if got, want := len(backedUpRecords(t, j.Journal)), journal.MaxBatch/recordSize; got != want {
		t.Errorf("Backup wrote %d records, want the %d of the largest batch", got, want)
	}
}

// The metadata cannot outgrow MaxMetaTotal, beyond which ReadBackup would refuse it. Deleting a key frees its room.
func TestMetadataIsLimitedInTotal(t *testing.T) {
	j := startForTest(t, config("/j", newCrashFS()))
	const overhead, entrySize = 8 + len("000"), journal.MaxMetaValue
	var batches []*journal.Batch
	room := journal.MaxMetaTotal - j.Stats().MetaBytes
	for ; room > 0; room -= entrySize {
		batches = append(batches, metaBatch(fmt.Sprintf("%03d", len(batches)), min(room, entrySize)-overhead))
	}
	if err := errors.Join(j.appendTogether(t, batches...)...); err != nil {
		t.Fatalf("appending metadata up to the limit = %v, want nil", err)
	}

	j.append(t, &journal.Batch{Meta: []journal.Meta{{Key: "000"}}})
	if err := j.Append(t.Context(), metaBatch("new", entrySize-overhead+1)); !errors.Is(err, journal.ErrInvalid) {
		t.Errorf("Append(one byte more than was deleted) = %v, want ErrInvalid", err)
	}
	if err := j.Append(t.Context(), metaBatch("new", entrySize-overhead)); err != nil {
		t.Errorf("Append(as much as was deleted) = %v, want nil", err)
	}
}

// A backlog that is too large for one commit is split, and none of its batches is refused or forgotten.
func TestBacklogIsCommittedInParts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const perBatch = journal.MaxBatch / recordSize
		j := startForTest(t, config("/j", newCrashFS()))
		records := make([]byte, perBatch*recordSize)

		results := j.appendTogether(t,
			&journal.Batch{Records: records}, &journal.Batch{Records: records}, &journal.Batch{Records: records})
		if err := errors.Join(results...); err != nil {
			t.Errorf("appending three large batches = %v, want nil", err)
		}
		if s := j.Stats(); s.Commits != 2 || s.Records != 3*perBatch || s.QueueBatches != 0 || s.QueueBytes != 0 {
			t.Errorf("Stats() = %+v, want 2 commits, %d records and an empty queue", s, 3*perBatch)
		}
	})
}

// The journal writes what Assign has made of a batch. If that is invalid, only this batch of its group fails.
func TestAssignChangesBatch(t *testing.T) {
	fs := newCrashFS()
	cfg := config("/j", fs)
	cfg.Assign = func(b *journal.Batch) { b.Records = b.User.([]byte) }
	j := startForTest(t, cfg)

	got := j.appendTogether(t, &journal.Batch{User: record(1, anyDeadline)},
		&journal.Batch{User: []byte("no record")}, &journal.Batch{User: record(3, anyDeadline)})
	if want := []error{nil, journal.ErrInvalid, nil}; !slices.EqualFunc(got, want, errors.Is) {
		t.Errorf("the results of the batches = %v, want %v", got, want)
	}
	expectDurable(t, fs, 1, 3)
}

// Committed learns the result of each batch before its writer does, and does not see the journal's own commits.
func TestCommittedGetsEachResultFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := newCrashFS()
		cfg := config("/j", fs)
		var got []error
		cfg.Committed = func(_ *journal.Batch, err error) {
			time.Sleep(time.Millisecond) // lets a writer that was answered too early run ahead
			got = append(got, err)
		}
		j := startForTest(t, cfg)
		j.append(t, batch(record(1, startTime)))
		j.squeeze(t, startTime)

		fs.failEvery("sync", syscall.EIO)
		if err := j.Append(t.Context(), metaBatch("key", 1)); !errors.Is(err, syscall.EIO) {
			t.Errorf("Append with a failing fsync = %v, want EIO", err)
		}
		if want := []error{nil, syscall.EIO}; !slices.EqualFunc(got, want, errors.Is) {
			t.Errorf("Committed got %v, want %v", got, want)
		}
		if v, ok := j.Get("key"); ok {
			t.Errorf("Get(key of the failed batch) = %q, want none", v)
		}
	})
}

// A batch that is never committed is never acknowledged, whether its writer gives up or the journal closes.
func TestUncommittedBatchIsNotAcknowledged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j, err := journal.Open(config("/j", newCrashFS()))
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()

		// Only the first of these batches is queued before the deadline.
		for range 2 {
			err := j.Append(ctx, batch(record(1, anyDeadline)))
			if queued := j.Stats().QueueBatches; !errors.Is(err, context.DeadlineExceeded) || queued != 1 {
				t.Errorf("Append without Run = %v with %d batches queued, want a timeout and 1", err, queued)
			}
		}

		time.AfterFunc(time.Second, func() { _ = j.Close() })
		for _, when := range []string{"before", "after"} {
			if err := j.Append(t.Context(), batch(record(2, anyDeadline))); !errors.Is(err, journal.ErrClosed) {
				t.Errorf("Append %s Close = %v, want ErrClosed", when, err)
			}
		}
	})
}
