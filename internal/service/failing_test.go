package service

import (
	"testing"
	"time"

	"github.com/revokd/revokd/internal/shared/health"
)

// Rejected logouts are reported on a busy site and on a quiet one. One burst ends before its alert would fire.
func TestKeepsFailing(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name         string
		count        int
		every, later time.Duration // between two rejections, and from the last one to the question
		want         bool
	}{
		{"a few visitors", 19, time.Second, 0, false},
		{"a burst", 20, time.Second, 0, true},
		{"ten minutes after a burst", 500, time.Second, 10 * time.Minute, false},
		{"a busy site", 700, time.Second, time.Hour, true},
		{"a quiet site", 5, 3 * time.Hour, 3 * time.Hour, true},
		{"four on a quiet site", 4, 3 * time.Hour, 0, false},
		{"a day after the last one", 5, 3 * time.Hour, 24 * time.Hour, false},
	} {
		s := &health.Streak{TTL: rejectionTTL}
		now := time.Unix(1_800_000_000, 0)
		for range c.count {
			now = now.Add(c.every)
			s.Add("signature", now)
		}
		if _, got := keepsFailing(s, now.Add(c.later)); got != c.want {
			t.Errorf("%s: keepsFailing() = %t, want %t", c.name, got, c.want)
		}
	}
}
