package journal_test

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/revokd/revokd/internal/journal"
)

// Batches from AppendLater are written in order and in a single commit, once something else triggers that commit. Each
// case is one such trigger.
func TestAppendLaterWaitsForNextCommit(t *testing.T) {
	for name, trigger := range map[string]func(*testing.T, runningJournal){
		"Flush": func(_ *testing.T, j runningJournal) { j.Flush() },
		"another append": func(t *testing.T, j runningJournal) {
			j.append(t, &journal.Batch{Meta: []journal.Meta{{Key: "k"}}})
		},
		"the end of Run": func(_ *testing.T, j runningJournal) { j.stop() },
		"a full queue": func(t *testing.T, j runningJournal) {
			ignore := func(error) {}
			// Three batches are queued and the limit is four, so the second of these is refused.
			err := errors.Join(j.AppendLater(new(journal.Batch), ignore), j.AppendLater(new(journal.Batch), ignore))
			if !errors.Is(err, journal.ErrBusy) {
				t.Fatalf("AppendLater beyond QueueBatches = %v, want ErrBusy", err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := config(t.TempDir(), nil)
			cfg.QueueBatches = 4
			j, _ := start(t, cfg)
			done := make(chan uint64, 3)
			for n := range uint64(3) {
				err := j.AppendLater(batch(record(n, anyDeadline)), func(err error) {
					if err != nil {
						t.Errorf("the result of batch %d = %v, want nil", n, err)
					}
					done <- n
				})
				if err != nil {
					t.Fatal(err)
				}
			}

			trigger(t, j)
			if order := []uint64{<-done, <-done, <-done}; !slices.IsSorted(order) {
				t.Errorf("the callbacks ran in the order %v, want [0 1 2]", order)
			}
			if n := j.Stats().Commits; n != 1 {
				t.Errorf("Stats().Commits = %d, want 1", n)
			}

			// All three records survive a restart.
			j.shutDown(t)
			j, held := start(t, cfg)
			defer j.shutDown(t)
			if len(held) != 3 {
				t.Errorf("Replay found records %v, want 3 records", recordNumbers(held))
			}
		})
	}
}

// AppendLater does not postpone a commit that an earlier batch waits for.
func TestAppendLaterDoesNotDelayEarlierBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := newCrashFS()
		j, err := journal.Open(config("/j", fs))
		if err != nil {
			t.Fatal(err)
		}
		_, _, err = replayAll(j)
		ignore := func(error) {}
		err = errors.Join(err, j.AppendAsync(batch(record(1, anyDeadline)), ignore), j.AppendLater(batch(), ignore))
		if err != nil {
			t.Fatal(err)
		}

		defer run(j).shutDown(t)
		synctest.Wait()
		expectDurable(t, fs, 1)
	})
}
