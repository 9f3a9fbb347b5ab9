package node

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/revokd/revokd/revocation"
)

// The pause after a failed dial doubles up to a limit. After a dial that timed out there is no pause, because it would
// only delay the recovery from a partition.
func TestDialBacksOffUnlessTimedOut(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		var takes time.Duration
		dial := func(context.Context, string, string) (Stream, error) {
			time.Sleep(takes) // virtual time
			return nil, errors.New("no connection")
		}
		cfg := Config{Name: "a", Key: revocation.Key{1}, Durability: DurabilityMemory, Clock: newRuntimeClock()}
		cfg.Cluster = &ClusterConfig{Dial: dial}
		n, err := New(cfg)
		if err != nil {
			t.Fatalf("New: %v", err)
		}
		defer n.Close()

		m := n.members
		d := new(dialState)
		for i, step := range []struct{ takes, backoff time.Duration }{
			{0, minDialBackoff},
			{0, 2 * minDialBackoff},
			{0, 4 * minDialBackoff},
			{0, maxDialBackoff},
			{0, maxDialBackoff},
			{3 * time.Second, 0},
			{dialTimeout, 0},
			{0, minDialBackoff},
		} {
			takes = step.takes
			m.dialAndServe(t.Context(), "b", "b:7950", d)
			if pause := d.nextAttempt - cfg.Clock.Mono(); pause < step.backoff/2 || pause > step.backoff {
				t.Errorf("dial %d: pause = %s, want %s to %s", i, pause, step.backoff/2, step.backoff)
			}
			woken := len(m.changed) > 0
			if woken != (step.backoff == 0) {
				t.Errorf("dial %d: dialer woken = %t, want %t", i, woken, step.backoff == 0)
			}
			if woken {
				<-m.changed
			}
		}
	})
}
