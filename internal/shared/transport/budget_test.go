package transport

import (
	"context"
	"errors"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

// dialsWithin dials addr again and again for d, and returns how often the budget has allowed that. Each dial takes a
// millisecond and ends with err.
func dialsWithin(ctx context.Context, b *Budget, addr string, d time.Duration, err error) (dials int) {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	for ctx.Err() == nil {
		_, _, _ = b.dial(ctx, addr, func() (net.Conn, error) { // only the count matters
			dials++
			time.Sleep(time.Millisecond) // in virtual time
			return nil, err
		})
	}
	return dials
}

// The budget holds back only the dials that a node will have to accept, and only while that node is silent.
func TestBudgetLimitsDialsToSilentAddress(t *testing.T) {
	const d, unlimited = 10 * time.Second, 10_000
	for _, test := range []struct {
		name        string
		err         error
		patience    time.Duration
		least, most int
	}{
		{name: "connected but silent", least: freeDials + 6, most: freeDials + 12},
		{name: "the same in the background", patience: d, least: 1, most: 2},
		{name: "refused", err: errors.New("refused"), least: unlimited, most: unlimited + 1},
		{name: "timed out", err: os.ErrDeadlineExceeded, least: unlimited, most: unlimited + 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			got := dialsWithin(WithPatience(t.Context(), test.patience), new(Budget), "a", d, test.err)
			if got < test.least || got > test.most {
				t.Errorf("%s: %d dials in %v, want %d to %d", test.name, got, d, test.least, test.most)
			}
		})
	}
}

func TestBudgetEndsWithAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const moment = minDialPause / 4
		b := new(Budget)
		dialsWithin(t.Context(), b, "a", time.Minute, nil)
		if !b.Silent("a") || b.Silent("b") {
			t.Fatalf("Silent = %t for the dialed address and %t for another one", b.Silent("a"), b.Silent("b"))
		}

		b.addrs["a"].heard()
		for _, addr := range []string{"a", "b"} {
			if got := dialsWithin(t.Context(), b, addr, moment, nil); got != freeDials {
				t.Errorf("%d dials to %s start at once, want %d", got, addr, freeDials)
			}
		}
	})
}
