package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"
)

const (
	slowPropagation   = "Propagation to 3 nodes, 20 revocations/s"
	mediumPropagation = "Propagation to 3 nodes, 250 revocations/s"
	fastPropagation   = "Propagation to 3 nodes, 1 000 revocations/s"
	stressPropagation = "Propagation to 5 nodes, 1 000 revocations/s"
)

func measurePropagation(ctx context.Context, r *rig) error {
	systems, err := r.startSystems(ctx, 3)
	if err != nil {
		return err
	}
	return comparePropagation(ctx, r, "", systems)
}

// comparePropagation fills a table for each rate. The suffix ends their titles.
func comparePropagation(ctx context.Context, r *rig, suffix string, systems []*system) error {
	for _, c := range []struct {
		table             string
		perSecond, rounds int
		span              time.Duration
	}{
		{fastPropagation, 1000, 5, 700 * time.Millisecond},
		{mediumPropagation, 250, 5, 700 * time.Millisecond},
		{slowPropagation, 20, 7, time.Second},
	} {
		if err := r.takeTurns(ctx, c.table+suffix, c.rounds, c.span, atRate(ctx, systems, c.perSecond)...); err != nil {
			return err
		}
	}
	return nil
}

// measureStress has no goal: on two cores it measures the run queue.
func measureStress(ctx context.Context, r *rig) error {
	systems, err := r.startSystems(ctx, 5)
	if err != nil {
		return err
	}
	return r.takeTurns(ctx, stressPropagation, 3, 700*time.Millisecond, atRate(ctx, systems, 1000)...)
}

func (r *rig) startSystems(ctx context.Context, count int) ([]*system, error) {
	revokd, err := r.startRevokd(ctx, count)
	if err != nil {
		return nil, err
	}
	redis, err := r.redisSystem(ctx, onLoopback(count))
	if err != nil {
		return nil, err
	}
	nats, err := r.natsSystem(ctx, count)
	return []*system{revokd, redis, nats}, err
}

// atRate measures the time from when a revocation is due until the last subscriber has it.
func atRate(ctx context.Context, systems []*system, perSecond int) (list []contender) {
	for _, s := range systems {
		list = append(list, contender{s.name, func(span time.Duration) (sample, error) {
			p, err := s.propagate(ctx, perSecond, span)
			if err != nil {
				return sample{}, err
			}
			values := map[metric]float64{ack: quantile(p.acks, 50).Seconds(), cpu: p.cpu.Seconds()}
			return sample{p.lastArrivals(), values}, nil
		}})
	}
	return list
}

// propagation has times from when each revocation was due.
type propagation struct {
	acks     []time.Duration
	arrivals [][]time.Duration // by revocation and node
	cpu      time.Duration     // of all nodes, per revocation
}

// lastArrivals returns when each revocation had reached all subscribers.
func (p propagation) lastArrivals() (last []time.Duration) {
	for _, arrivals := range p.arrivals {
		last = append(last, slices.Max(arrivals))
	}
	return last
}

// propagate revokes at a fixed rate, and fails unless all subscribers get everything.
func (s *system) propagate(ctx context.Context, perSecond int, span time.Duration) (propagation, error) {
	p, err := s.propagateFrom(ctx, time.Now(), perSecond, span)
	if slices.Contains(p.lastArrivals(), never) {
		return p, fmt.Errorf("a subscriber has missed some of %d revocations", len(p.arrivals))
	}
	return p, err
}

// propagateFrom revokes perSecond ids a second for span, beginning no earlier than start, and times their arrival at
// each node. A revocation that a node has missed gets the constant never as its latency.
func (s *system) propagateFrom(
	ctx context.Context, start time.Time, perSecond int, span time.Duration,
) (p propagation, err error) {
	ids := make([]string, max(1, int(float64(perSecond)*span.Seconds())))
	for i := range ids {
		ids[i] = newID()
		if s.expect == nil {
			continue
		}
		if err := s.expect(ids[i]); err != nil {
			return p, err
		}
	}
	arrived, complete := s.seen.await(ids)

	time.Sleep(time.Until(start))
	acked, used := make([]time.Time, len(ids)), cpuTime(s.pids)
	due, err := openLoop(len(ids), perSecond, func(i int) error {
		err := s.revoke(ctx, i, ids[i])
		acked[i] = time.Now()
		return err
	})
	if err != nil {
		return p, err
	}

	select {
	case <-complete:
	case <-ctx.Done():
		return p, ctx.Err()
	case <-time.After(cmp.Or(s.timeout, 30*time.Second)):
		s.seen.await(nil) // so that a late arrival does not race with the reads below
	}

	// Latencies count from when a write was due, so that a delay in sending it is included.
	p.cpu = (cpuTime(s.pids) - used) / time.Duration(len(ids))
	for i, id := range ids {
		var arrivals []time.Duration
		for _, at := range arrived[id] {
			if at.IsZero() {
				at = due[i].Add(never)
			}
			arrivals = append(arrivals, at.Sub(due[i]))
		}
		p.acks, p.arrivals = append(p.acks, acked[i].Sub(due[i])), append(p.arrivals, arrivals)
	}
	return p, nil
}

// sightings notes when the subscriber of each node first learns of an id.
type sightings struct {
	nodes int

	mu       sync.Mutex // guards the fields below
	arrived  map[string][]time.Time
	missing  int
	complete chan struct{}
}

// await replaces the ids that are looked for. arrived may be read once complete is closed, or after the next call.
func (s *sightings) await(ids []string) (arrived map[string][]time.Time, complete <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.arrived, s.missing, s.complete = map[string][]time.Time{}, s.nodes*len(ids), make(chan struct{})
	for _, id := range ids {
		s.arrived[id] = make([]time.Time, s.nodes)
	}
	return s.arrived, s.complete
}

func (s *sightings) saw(node int, id string) {
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	at := s.arrived[id]
	if at == nil || !at[node].IsZero() {
		return
	}
	at[node] = now
	s.missing--
	if s.missing == 0 {
		close(s.complete)
	}
}
