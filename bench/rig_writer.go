package main

import (
	"context"
	"fmt"
	"sync"
	"time"
)

// writeTimeout outlasts a pause of all nodes.
const writeTimeout = 30 * time.Second

// calls are what steadyWrites has measured.
type calls struct {
	latencies []time.Duration // also of those that have failed
	failed    int
}

// steadyWrites revokes new ids at a fixed rate like openLoop, but goes on after a failure, and until stop is called.
// stop waits for the calls under way. There is at least one.
func steadyWrites(perSecond int, revoke func(id string) error) (stop func() calls) {
	var wg sync.WaitGroup
	var mu sync.Mutex
	var made calls
	write := func(due time.Time) {
		err := revoke(newID())
		mu.Lock()
		defer mu.Unlock()
		made.latencies = append(made.latencies, time.Since(due))
		if err == nil {
			return
		}
		if made.failed == 0 {
			fmt.Printf("      the first revocation that failed: %.300v\n", err)
		}
		made.failed++
	}

	ctx, cancel := context.WithCancel(context.Background())
	wg.Go(func() {
		for next, more := time.Now(), true; more; more = ctx.Err() == nil {
			due := next
			wg.Go(func() { write(due) })
			next = next.Add(time.Second / time.Duration(perSecond))
			rest(ctx, time.Until(next)) // keeps the rate
		}
	})
	return func() calls {
		cancel()
		wg.Wait()
		return made
	}
}
