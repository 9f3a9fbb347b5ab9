package replication

import (
	"testing"
	"time"
)

// ticks counts the ticks that a replica asks for in a time in which nothing arrives.
func ticks(r *Replica, now Now, d time.Duration) (n int) {
	for end := now.Mono + d; ; n++ {
		if now.Mono = r.Deadline(); now.Mono > end {
			return n
		}
		r.Step(now, Tick{})
		for len(r.Fill(now, 1, nil)) > 0 {
		}
	}
}

func TestIdleReplicaSleeps(t *testing.T) {
	for _, tt := range []struct {
		name   string
		client bool
		side   int
	}{
		{"a node with a client", true, 0},
		{"a client", true, 1},
		{"a node with a node", false, 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			p := newPair(t, func(side int, c *Config) { c.Client = tt.client && side == 1 })
			// The peer answers nothing meanwhile, so the open probes reach their limit too.
			if n := ticks(p.r[tt.side], p.now, 30*time.Second); n > 60 {
				t.Errorf("%d ticks in 30 s", n)
			}
		})
	}
}
