package history

import (
	"testing"
	"time"

	"github.com/revokd/revokd/internal/revocation"
)

// A check that began after the write had returned, at 10 s, must see it. Its only excuse is an outage during the
// check, or within the second before it.
func TestJudgeExcusesOnlyOutages(t *testing.T) {
	strict, missed := Strictness{Strict: 1}, Strictness{Excused: 1, Missed: 1}
	for name, test := range map[string]struct {
		changes []time.Duration // the times at which outages begin and end
		check   span
		verdict revocation.Status
		want    Strictness
		stale   int
	}{
		"seen":                  {nil, span{11 * s, 11 * s}, revoked, strict, 0},
		"missed":                {nil, span{10*s + 1, 11 * s}, active, strict, 1},
		"begun before":          {nil, span{10 * s, 11 * s}, active, Strictness{}, 0},
		"unknown":               {nil, span{11 * s, 11 * s}, unknown, Strictness{}, 0},
		"in an outage":          {[]time.Duration{5 * s}, span{11 * s, 11 * s}, active, missed, 0},
		"seen in an outage":     {[]time.Duration{5 * s}, span{11 * s, 11 * s}, revoked, Strictness{Excused: 1}, 0},
		"an outage meanwhile":   {[]time.Duration{12 * s, 13 * s}, span{11 * s, 14 * s}, active, missed, 0},
		"an outage afterwards":  {[]time.Duration{12 * s}, span{11 * s, 12*s - 1}, active, strict, 1},
		"reconnecting":          {[]time.Duration{s, 10 * s}, span{11 * s, 11 * s}, active, Strictness{0, 1, 1, s}, 0},
		"reconnecting too long": {[]time.Duration{s, 10 * s}, span{11*s + 1, 12 * s}, active, strict, 1},
		"between outages":       {[]time.Duration{s, 2 * s, 13 * s}, span{11 * s, 12 * s}, active, strict, 1},
	} {
		now := 10 * s
		j := New(Config{MaxStaleness: 3 * s, Reconnect: s})
		j.now = func() time.Duration { return now }
		rev, reach := j.Invoke("a", 100*s), j.Reach()
		j.End(rev, Quorum)
		for i, at := range test.changes {
			now = at
			reach.Set(i%2 == 1)
			reach.Set(i%2 == 1)
		}

		j.Replica("n1", reach).Saw(rev, test.check.from, test.check.to, test.verdict)
		if c := j.Counts(); c.Strictness != test.want || c.Broken[Stale] != test.stale {
			t.Errorf("%s: Counts() has %v and %v; want %v and %d stale",
				name, c.Strictness, c.Broken, test.want, test.stale)
		}
	}
}
