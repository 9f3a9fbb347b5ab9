//go:build long

package partition_test

import (
	"testing"
	"time"

	"github.com/revokd/revokd/test/internal/harness"
)

// Five nodes that nobody uses send each other at most 2 KiB a second: leases, sessions and gossip, with TLS and all
// headers. REVOKD_IDLE_SECONDS is for how long they are watched.
func TestIdleTraffic(t *testing.T) {
	seconds := harness.FromEnv(t, "REVOKD_IDLE_SECONDS", 15)
	w := newNetwork(t, 5, "--max-staleness", "30s") // the default
	w.Form()
	time.Sleep(5 * time.Second) // until the traffic of the start is over

	before, began := map[*harness.Member]int{}, time.Now()
	for m, h := range w.Hosts {
		before[m] = h.Sent()
	}
	time.Sleep(time.Duration(seconds) * time.Second) // the window of the measurement
	lasted := time.Since(began).Seconds()

	for m, h := range w.Hosts {
		rate := float64(h.Sent()-before[m]) / lasted / float64(len(w.Hosts)-1)
		t.Logf("%s sends %.0f bytes a second to each of its peers", m.Name, rate)
		if rate < 50 {
			t.Errorf("%s sends %.0f bytes a second to each of its peers, want at least 50", m.Name, rate)
		}
		if rate > 2048 {
			t.Errorf("%s sends %.0f bytes a second to each of its peers, want at most 2048", m.Name, rate)
		}
	}
}
