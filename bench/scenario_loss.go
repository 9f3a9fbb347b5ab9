package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	lossRate     = 20 // revocations per second
	blockedTable = slowPropagation + ", TCP to one node blocked"
)

func lossTable(percent int) string {
	return fmt.Sprintf("%s, %d %% packet loss", slowPropagation, percent)
}

// measureLoss runs a node and a Redis on each of three hosts, so that the same rules drop the packets of both.
func measureLoss(ctx context.Context, r *rig) error {
	hosts, err := r.startHosts(ctx, 3)
	if err != nil {
		return err
	}
	if err := r.scope(func(r *rig) error { return measureRandomLoss(ctx, r, hosts) }); err != nil {
		return err
	}
	return measureBlocked(ctx, r, hosts) // with new servers, whose connections are not backing off
}

func measureRandomLoss(ctx context.Context, r *rig, hosts []host) error {
	systems, err := r.startSystemsOn(ctx, hosts)
	if err != nil {
		return err
	}
	for _, percent := range []int{0, 5, 20} {
		if err := dropPackets(ctx, hosts, atRandom(percent)); err != nil {
			return err
		}
		if err := r.sideBySide(ctx, lossTable(percent), enoughForP99*time.Second/lossRate, systems); err != nil {
			return err
		}
		if err := r.verifyLoss(ctx, hosts, percent); err != nil {
			return err
		}
	}
	return dropPackets(ctx, hosts, atRandom(0))
}

func atRandom(percent int) string { return fmt.Sprint("numgen random mod 100 < ", percent) }

func (r *rig) verifyLoss(ctx context.Context, hosts []host, percent int) error {
	counts, err := countPackets(ctx, hosts)
	if err != nil {
		return err
	}
	if counts["tcp sent"] == 0 {
		return errors.New("the servers have bypassed the firewall")
	}
	for _, protocol := range []string{"tcp", "udp"} {
		sent := counts[protocol+" sent"]
		dropped := sent - counts[protocol+" passed"]
		if !plausibleLoss(sent, dropped, float64(percent)/100) {
			return fmt.Errorf("%g of %g %s packets were dropped, want %d %%", dropped, sent, protocol, percent)
		}
		if dropped > 0 {
			r.add(lossTable(percent), strings.ToUpper(protocol)+" packets", lost, dropped/sent)
		}
	}
	return nil
}

// measureBlocked drops all TCP between the last host and the others, for longer than a stream takes to time out.
func measureBlocked(ctx context.Context, r *rig, hosts []host) error {
	systems, err := r.startSystemsOn(ctx, hosts)
	if err != nil {
		return err
	}
	last := len(hosts) - 1
	if err := errors.Join(
		dropPackets(ctx, hosts[:last], "ip protocol tcp ip saddr "+hosts[last].ip),
		dropPackets(ctx, hosts[last:], "ip protocol tcp"),
	); err != nil {
		return err
	}
	for _, s := range systems {
		s.timeout = 2 * time.Second
	}
	if err := r.sideBySide(ctx, blockedTable, 10*time.Second, systems); err != nil {
		return err
	}
	return nil
}

// startSystemsOn returns revokd and Redis, warmed up. Both take their writes on the first host, as Redis must.
func (r *rig) startSystemsOn(ctx context.Context, hosts []host) ([]*system, error) {
	nodes, err := r.startClusterOn(ctx, hosts)
	if err != nil {
		return nil, err
	}
	revokd, err1 := r.revokdSystem(ctx, nodes)
	redis, err2 := r.redisSystem(ctx, hosts)
	if err := errors.Join(err1, err2); err != nil {
		return nil, err
	}
	revokd.writeToFirstNode()
	_, err1 = revokd.propagate(ctx, lossRate, time.Second/4)
	_, err2 = redis.propagate(ctx, lossRate, time.Second/4)
	return []*system{revokd, redis}, errors.Join(err1, err2)
}

// sideBySide measures all systems at once, which the low rate allows. Their writes are out of phase, so that they do
// not compete for a core or the disk. A revocation that does not arrive is a figure here, not a failure.
func (r *rig) sideBySide(ctx context.Context, table string, span time.Duration, systems []*system) error {
	if r.quick {
		span = time.Second
	}
	fmt.Println("   " + table)
	var wg sync.WaitGroup
	measured, errs := make([]propagation, len(systems)), make([]error, len(systems))
	start := time.Now().Add(span / 100) // after the subscribers have been told what to expect
	for i, s := range systems {
		phase := time.Duration(i) * time.Second / lossRate / time.Duration(len(systems))
		wg.Go(func() { measured[i], errs[i] = s.propagateFrom(ctx, start.Add(phase), lossRate, span) })
	}
	wg.Wait()
	for i, s := range systems {
		if errs[i] != nil {
			return fmt.Errorf("%s: %s: %w", table, s.name, errs[i])
		}
		last := measured[i].lastArrivals()
		r.addSamples(table, s.name, []sample{{last, map[metric]float64{slowest: slices.Max(last).Seconds()}}})
	}
	return nil
}
