package peer

import (
	"math"
	"testing"
	"time"

	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// The staleness that a client reports is capped. A missing or negative one counts as unknown.
func TestReportedAgeIsClamped(t *testing.T) {
	for _, c := range []struct {
		ms   *int64
		want time.Duration
		ok   bool
	}{
		{nil, 0, false}, // an earlier release
		{new(int64(-1)), 0, false},
		{new(int64(math.MinInt64)), 0, false},
		{new(int64(0)), 0, true},
		{new(int64(1500)), 1500 * time.Millisecond, true},
		{new(int64(math.MaxInt64)), maxViewAge, true},
	} {
		var a reportedAge
		m := &pb.ExchangeMessage{ViewAgeMs: c.ms}
		a.update(m)
		if got, ok := a.ViewAge(); ok != c.ok || ok && got != c.want {
			t.Errorf("ViewAge after update(%v) = %s, %t, want %s, %t", m, got, ok, c.want, c.ok)
		}
	}
}
