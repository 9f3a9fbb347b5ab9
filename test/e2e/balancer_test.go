//go:build unix

package e2e_test

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/internal/harness"
)

// A node that lags fails its health check long before it is stale, but only if that can lead callers to a better one.
func TestLaggingNodeDrains(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name   string
		others syscall.Signal
		flags  []string
		drains bool
	}{
		{"the others are silent", syscall.SIGSTOP, nil, true},
		{"the others refuse connections, as a firewall can", syscall.SIGKILL, nil, true},
		{"the others have stopped", syscall.SIGTERM, nil, false},
		{"it fails open", syscall.SIGSTOP, []string{"--max-staleness", "5m"}, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			f := harness.NewFleet(t, 3, test.flags...)
			n := f.Nodes[2] // it dials last
			activeAt := func(age time.Duration) func() error {
				return func() error {
					res, err := f.Check(n, "a")
					if err != nil || res.GetVerdict() != revokdv1.Verdict_VERDICT_ACTIVE ||
						res.GetAge().AsDuration() < age {
						return fmt.Errorf("%v: %w", res, err)
					}
					return nil
				}
			}

			f.Until("the node is fresh", activeAt(0))
			for _, other := range f.Nodes[:2] {
				if err := other.Proc.Signal(test.others); err != nil {
					t.Fatal(err)
				}
			}

			f.Until("the node lags, and still has verdicts", activeAt(5*time.Second))
			if ready := n.Proc.Ready(t.Context()); ready == test.drains {
				t.Errorf("Ready() = %v, want %v; log:\n%s", ready, !test.drains, n.Proc.Stderr())
			}
		})
	}
}
