package node

import (
	"testing"
	"time"

	"github.com/revokd/revokd/internal/shared/health"
	"github.com/revokd/revokd/internal/shared/view"
)

// A node reports a peer that gets revocations late, or with which anti-entropy has not completed for an hour. A peer
// that has just connected is not reported.
func TestConditionsOfAPeer(t *testing.T) {
	for _, c := range []struct {
		lag, compared time.Duration
		want          string
	}{
		{time.Millisecond, time.Minute, ""},
		{0, view.Oldest, ""}, // it has just connected
		{2 * time.Second, time.Minute, "n2 gets revocations late"},
		{time.Millisecond, 2 * time.Hour, "anti-entropy with n2 has not completed for an hour"},
	} {
		p, got := Peer{AuditAge: c.compared}, ""
		p.Name, p.Lag.Last = "n2", c.lag
		for _, condition := range health.Gather(p.conditions) {
			got += condition.Private()
		}
		if got != c.want {
			t.Errorf("conditions(lag %s, last anti-entropy %s ago) = %q, want %q", c.lag, c.compared, got, c.want)
		}
	}
}
