package sim

import (
	"slices"
	"time"

	"github.com/revokd/revokd/cluster/replication"
)

// Spread is the result of [RunSpread]: the propagation latency of single records in a large cluster.
type Spread struct {
	Result
	Links, Dead int
	Copies      int // records stored, summed over all nodes
	P50, P99    time.Duration
	Max         time.Duration // latency from a record's commit on its writer to its arrival on a node
}

// RunSpread writes single records at random nodes within 100 ms, and measures how fast they spread. The nodes have the
// production topology for their number, with one link in ten permanently down.
func RunSpread(seed uint64, nodes, records int) Spread {
	var s Spread
	w := New(Options{Seed: seed, Nodes: nodes, Calm: true, large: true, Config: func(c *replication.Config) {
		c.ProbeEvery = time.Second
	}})

	s.Links = len(w.links)
	for _, l := range w.links {
		if w.chance(0.1) {
			l.dead = true
			s.Dead++
		}
	}

	// A key first appears on its writer, so latency is measured from its first arrival.
	began := make(map[replication.Key]time.Duration)
	var took []time.Duration
	w.onNewKey = func(k replication.Key) {
		if began[k] == 0 {
			began[k] = w.now
		}
		took = append(took, w.now-began[k])
	}
	for _, h := range w.hosts {
		h.store.onNewKey = w.onNewKey
	}

	// Let the sessions come up before the writes begin.
	w.run(500 * time.Millisecond)
	for i := range records {
		w.after(w.randomDuration(0, 100*time.Millisecond), func() {
			w.nodes[w.rng.IntN(nodes)].write(makeRecord(uint64(i), epoch, uint32(epoch/1000)+3600), replication.Urgent)
		})
	}
	for w.now < 10*time.Second && len(took) < nodes*records && len(w.result.Failures) == 0 {
		w.run(w.now + 10*time.Millisecond)
	}

	slices.Sort(took)
	s.Copies = len(took)
	if len(took) > 0 {
		s.P50 = took[len(took)/2]
		s.P99 = took[len(took)*99/100]
		s.Max = took[len(took)-1]
	}
	if len(took) < nodes*records {
		w.failf("%d of %d copies are missing", nodes*records-len(took), nodes*records)
	}
	s.Result = w.Result()
	return s
}
