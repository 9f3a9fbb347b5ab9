package main

import (
	"context"
	"fmt"
	"time"
)

// manyCallers is the concurrency at which throughput over the network is measured.
const manyCallers = 64

// The ways to write to Redis. With replicas, only the second has the guarantee of a write to a cluster.
const (
	redisSetName  = "Redis, `SET` alone"
	redisWaitName = "Redis, `SET` and `WAIT 1`"
)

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
	if err := r.scope(func(r *rig) error { return compareWrites(ctx, r, 1, "") }); err != nil {
		return err
	}
	return compareWrites(ctx, r, 3, "")
}

// compareWrites lets callers share one Go client, and one client of the primary of Redis. The suffix ends the titles.
func compareWrites(ctx context.Context, r *rig, count int, suffix string) error {
	nodes, err := r.startCluster(ctx, count)
	if err != nil {
		return err
	}
	c, err := r.openClient(ctx, nodes[0])
	if err != nil {
		return err
	}
	servers, err := r.startReplicatedRedis(ctx, onLoopback(count))
	if err != nil {
		return err
	}

	revoke := func(int) error { return revokeByID(ctx, c, newID()) }
	set := func(int) error { return servers[0].Set(ctx, newID(), 1, lifetime).Err() }
	setAndWait := func(int) error { return servers[0].setAndWait(ctx, newID()) }
	for _, n := range []int{1, manyCallers} {
		list := []contender{{revokdName, closedLoop(n, revoke)}, {redisSetName, closedLoop(n, set)}}
		if count > 1 {
			list = append(list, contender{redisWaitName, closedLoop(n, setAndWait)})
		}
		if err := r.takeTurns(ctx, writesTable(count, n)+suffix, 7, 250*time.Millisecond, list...); err != nil {
			return err
		}
	}
	return nil
}

// setAndWait returns when the primary and one replica have the key, which is a quorum of three. WAIT promises only
// that the replica has received it, but with fsyncAlways a replica answers after its fsync: see TestWaitIncludesFsync.
func (s *redisServer) setAndWait(ctx context.Context, id string) error {
	pipe := s.Pipeline()
	pipe.Set(ctx, id, 1, lifetime)
	pipe.Do(ctx, "WAIT", 1, 0) // without a timeout it cannot answer that no replica has the key
	_, err := pipe.Exec(ctx)
	return err
}
