package peer

import (
	"math"
	"testing"
	"time"

	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// ViewAge returns the staleness that a client replica has reported, capped at maxViewAge. A missing or negative value
// counts as unknown.
func TestReportedAgeIsClamped(t *testing.T) {
	for _, c := range []struct {
		ms   *int64
		want time.Duration
		ok   bool
	}{
		{ms: nil, want: 0, ok: false},
		{ms: new(int64(-1)), want: 0, ok: false},
		{ms: new(int64(math.MinInt64)), want: 0, ok: false},
		{ms: new(int64(0)), want: 0, ok: true},
		{ms: new(int64(1500)), want: 1500 * time.Millisecond, ok: true},
		{ms: new(int64(math.MaxInt64)), want: maxViewAge, ok: true},
	} {
		var a reportedAge
		m := &pb.ExchangeMessage{ViewAgeMs: c.ms}
		a.update(m)
		if got, ok := a.ViewAge(); ok != c.ok || ok && got != c.want {
			t.Errorf("ViewAge after update(%v) = %s, %t, want %s, %t", m, got, ok, c.want, c.ok)
		}
	}
}
