package journal_test

import (
	"errors"
	"slices"
	"testing"

	"github.com/revokd/revokd/journal"
)

func TestAppendLater(t *testing.T) {
	for name, cause := range map[string]func(*testing.T, running){
		"Flush":          func(_ *testing.T, j running) { j.Flush() },
		"another append": func(t *testing.T, j running) { j.append(t, &journal.Batch{Meta: []journal.Meta{{Key: "k"}}}) },
		"the end of Run": func(_ *testing.T, j running) { j.stop() },
		"a full queue": func(t *testing.T, j running) {
			ignore := func(error) {}
			err := errors.Join(j.AppendLater(new(journal.Batch), ignore), j.AppendLater(new(journal.Batch), ignore))
			if !errors.Is(err, journal.ErrBusy) {
				t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := config(t.TempDir(), nil)
			cfg.QueueBatches = 4
			j, _ := start(t, cfg)
			done := make(chan uint64, 3)
			for n := range uint64(3) {
				err := j.AppendLater(batch(record(n, 1000)), func(err error) {
					if err != nil {
						t.Error(err)
					}
					done <- n
				})
				if err != nil {
					t.Fatal(err)
				}
			}
			cause(t, j)
			if order := []uint64{<-done, <-done, <-done}; !slices.IsSorted(order) {
				t.Errorf("committed in the order %v", order)
			}
			if n := j.Stats().Commits; n != 1 {
				t.Errorf("%d commits", n)
			}
			j.end(t)
			j, held := start(t, cfg)
			defer j.end(t)
			if len(held) != 3 {
				t.Errorf("after a restart: %v", held)
			}
		})
	}
}
