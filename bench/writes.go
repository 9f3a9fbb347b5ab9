package main

import (
	"context"
	"fmt"
	"time"
)

// manyCallers is the concurrency at which throughput over the network is measured.
const manyCallers = 64

func writesTable(nodes, callers int) string {
	return fmt.Sprintf("Writes with fsync: %s, %s", counted(nodes, "node"), counted(callers, "caller"))
}

func counted(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

func measureWrites(ctx context.Context, r *rig) error {
	if err := r.scope(func(r *rig) error { return compareWrites(ctx, r, 1, 1, manyCallers) }); err != nil {
		return err
	}
	return compareWrites(ctx, r, 3, manyCallers)
}

// compareWrites lets callers share one Go client, and one client of the primary of Redis.
func compareWrites(ctx context.Context, r *rig, count int, callers ...int) error {
	nodes, err := r.startCluster(ctx, count)
	if err != nil {
		return err
	}
	c, err := r.openClient(ctx, nodes[0])
	if err != nil {
		return err
	}
	redis, err := r.startReplicatedRedis(ctx, onLoopback(count))
	if err != nil {
		return err
	}
	revoke := func(int) error { return revokeByID(ctx, c, newID()) }
	set := func(int) error { return redis[0].Set(ctx, newID(), 1, lifetime).Err() }
	for _, n := range callers {
		if err := r.takeTurns(ctx, writesTable(count, n), 5, 350*time.Millisecond,
			contender{revokdName, closedLoop(n, revoke)}, contender{redisName, closedLoop(n, set)}); err != nil {
			return err
		}
	}
	return nil
}
