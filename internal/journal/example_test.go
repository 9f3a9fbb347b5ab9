package journal_test

import (
	"context"
	"fmt"
	"os"

	"github.com/revokd/revokd/internal/journal"
)

func Example() {
	dir, err := os.MkdirTemp("", "journal")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)

	// The first round writes two records, and the second replays them.
	for range 2 {
		j, err := journal.Open(journal.Config{Dir: dir, RecordSize: 4})
		if err != nil {
			panic(err)
		}
		stats, err := j.Replay(context.Background(), func(records []byte) error {
			fmt.Printf("%q\n", records)
			return nil
		}, nil)
		if err != nil {
			panic(err)
		}

		ctx, cancel := context.WithCancel(context.Background())
		done := make(chan error, 1)
		go func() { done <- j.Run(ctx) }()
		if stats.Records == 0 {
			if err := j.Append(ctx, &journal.Batch{Records: []byte("oneatwob")}); err != nil {
				panic(err) // the batch may not be durable
			}
		}

		cancel()
		if err := <-done; err != nil {
			panic(err)
		}
		if err := j.Close(); err != nil {
			panic(err)
		}
	}
	// Output: "oneatwob"
}
