//go:build long && nightly

package clients_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/revokd/revokd/test/internal/harness"
)

// TestNightlyStartingCrowd starts 50 services at once beside two million records, as a million logouts everywhere
// leave them. It measures what that costs the nodes. The figures in docs/reference/node-details.md are from 2027-01-01:
//
//	go test -tags long,nightly -timeout 30m -run TestNightlyStartingCrowd -v ./test/clients
func TestNightlyStartingCrowd(t *testing.T) {
	// sizing.md gives that many records a machine of 528 MiB, a fifth of which is for the heap.
	const machine = 528 * mib
	limited := filepath.Join(t.TempDir(), "revokd")
	script := fmt.Appendf(nil, "#!/bin/sh\nGOMEMLIMIT=%d exec '%s' \"$@\"\n", machine/5, harness.Program(t, ""))
	if err := os.WriteFile(limited, script, 0o700); err != nil {
		t.Fatal(err)
	}

	// With no more right to the processors than a service, the nodes are slow: a write may not be confirmed in time,
	// and a check may be refused. But every replica becomes ready, and no revoked token passes.
	t.Run("equal priority", func(t *testing.T) {
		c := newStartedCluster(t, []string{"", "", ""}, 2_000_000)
		c.niceness = 0
		o := c.start(t, 50)
		o.wantOneCopy(t)
		if o.Accepted > 0 || o.Sessions > 50*5 {
			t.Errorf("%d revoked tokens were accepted, and 50 replicas began %d sessions, want 0 and at most 5 each",
				o.Accepted, o.Sessions)
		}
	})

	for name, program := range map[string]string{"no limit": "", "in a container": limited} {
		t.Run(name, func(t *testing.T) {
			c := newStartedCluster(t, []string{program, program, program}, 2_000_000)
			var before, peak [3]int64
			for i, m := range c.Nodes {
				before[i] = harness.RSS(t, m.Proc)
			}

			outcome := make(chan startOutcome, 1)
			go func() { outcome <- c.start(t, 50) }()
			for ; len(outcome) == 0; time.Sleep(100 * time.Millisecond) { // between samples
				for i, m := range c.Nodes {
					peak[i] = max(peak[i], harness.RSS(t, m.Proc))
				}
			}

			(<-outcome).wantRight(t)
			for i, m := range c.Nodes {
				t.Logf("%s has grown from %d to %d MiB", m.Name, before[i]/mib, peak[i]/mib)
				if program == limited && peak[i] > machine {
					t.Errorf("%s took %d MiB, want at most %d", m.Name, peak[i]/mib, machine/mib)
				}
			}
		})
	}
}
