package main

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"
)

const (
	afterFirstChecks = revokdName + ", first checks"
	afterPause       = revokdName + ", a pause of all nodes for 10 s"
	afterKill        = revokdName + ", a killed node"
	afterRestarts    = revokdName + ", a rolling restart"
)

func recoveryTable(count int) string { return fmt.Sprintf("Recovery of %s replicas", grouped(count)) }

// upset is a fault of the nodes, or a burst of work for them.
type upset struct {
	name   string
	cause  func() error // returns when the fault has ended
	repair func() error // follows the timed revocation; may be nil
}

func measureRecovery(ctx context.Context, r *rig) error {
	for _, count := range r.crowdSizes(manyReplicas, mostReplicas) {
		if err := r.scope(func(r *rig) error { return r.measureRecoveryOf(ctx, count) }); err != nil {
			return fmt.Errorf("%d replicas: %w", count, err)
		}
	}
	return nil
}

func (r *rig) measureRecoveryOf(ctx context.Context, count int) error {
	cluster, err := r.startSecureCluster(ctx)
	if err != nil {
		return err
	}
	w, err := r.openWriter(ctx, cluster.url)
	if err != nil {
		return err
	}
	c, err := r.openCrowd(ctx, count, target{Name: revokdName, Addr: cluster.url})
	if err != nil {
		return err
	}
	rest(ctx, r.shortened(firstRebalance)) // their dials would count as those of the first checks

	first := cluster.nodes[0]
	for _, u := range []upset{
		{name: afterFirstChecks, cause: func() error { _, err := c.tell(ctx, order{Verb: checkVerb}); return err }},
		{name: afterPause, cause: func() error { return cluster.pause(ctx, r.shortened(10*time.Second)) }},
		{
			name:   afterKill,
			cause:  func() error { first.proc.Kill(); return nil },
			repair: func() error { return cluster.start(ctx, first) },
		},
		{name: afterRestarts, cause: func() error { return cluster.restartInTurn(ctx) }},
	} {
		fmt.Printf("   %s: %s\n", recoveryTable(count), u.name)
		if err := r.measureUpset(ctx, c, w.revoke, u); err != nil {
			return fmt.Errorf("%s: %w", u.name, err)
		}
	}
	r.add(recoveryTable(count), oneDialName, dialsOfEach, 1)
	return nil
}

// measureUpset adds its figures also if the replicas do not recover, and then fails.
func (r *rig) measureUpset(ctx context.Context, c *crowd, revoke func(string) error, u upset) error {
	before, err := c.tell(ctx, order{Verb: countVerb})
	if err != nil {
		return err
	}
	stop := steadyWrites(5, revoke)
	defer stop()

	latency, failed, err := timeNextRevocation(ctx, c, revoke, u)
	if err != nil {
		return err
	}
	if u.repair != nil {
		if err := u.repair(); err != nil {
			return err
		}
	}
	rest(ctx, r.shortened(10*time.Second)) // replicas go on dialling after they have caught up
	after, err := c.tell(ctx, order{Verb: countVerb})
	if err != nil {
		return err
	}

	table := recoveryTable(c.size)
	r.add(table, u.name, failedWrites, float64(failed+stop().failed))
	r.add(table, u.name, refusedChecks, float64(after.Refused-before.Refused))
	r.add(table, u.name, dialsOfEach, float64(after.Dials-before.Dials)/float64(c.size))
	r.add(table, u.name, lastReplica, latency.Seconds())
	if latency == never {
		return fmt.Errorf("a replica lacks the next revocation after %s", arrivalTimeout)
	}
	return nil
}

// timeNextRevocation causes the upset, and returns the time from its end until the last replica has a new revocation.
// That is repeated if it fails.
func timeNextRevocation(
	ctx context.Context, c *crowd, revoke func(string) error, u upset,
) (latency time.Duration, failed int, err error) {
	id := newID()
	if err := c.expect(ctx, id); err != nil {
		return 0, 0, err
	}
	if err := u.cause(); err != nil {
		return 0, 0, err
	}

	ended := time.Now()
	for revoke(id) != nil {
		failed++
		if ctx.Err() != nil || time.Since(ended) > arrivalTimeout {
			return never, failed, ctx.Err()
		}
		rest(ctx, 200*time.Millisecond) // a call may fail at once
	}
	latencies, err := c.latencies(ctx, ended)
	if err != nil {
		return 0, 0, err
	}
	return latencies[0], failed, nil
}

// pause stops all nodes for a while, as a frozen host or a stalled disk would.
func (c *secureCluster) pause(ctx context.Context, d time.Duration) (err error) {
	for _, n := range c.nodes {
		err = errors.Join(err, n.proc.Signal(syscall.SIGSTOP))
	}
	rest(ctx, d) // the fault itself
	for _, n := range c.nodes {
		err = errors.Join(err, n.proc.Signal(syscall.SIGCONT))
	}
	return err
}

// restartInTurn stops each node gracefully, and waits until it is ready again.
func (c *secureCluster) restartInTurn(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for _, n := range c.nodes {
		if err := n.stop(ctx); err != nil {
			return err
		}
		if err := c.start(ctx, n); err != nil {
			return err
		}
	}
	return nil
}
