package main

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"time"
)

// footprintTable is of logouts of a shape. One of a single token takes as much as one of a session.
func footprintTable(shape int) string {
	return "Memory and restart, 1 M logouts " + logoutScopes[shape]
}

var logoutScopes = map[int]string{sessionShape: "of a session", userShape: "everywhere"}

func measureFootprint(ctx context.Context, r *rig) error {
	for _, shape := range []int{sessionShape, userShape} {
		table, count := footprintTable(shape), r.scaled(1_000_000)
		fmt.Println("   " + table)
		if err := r.scope(func(r *rig) error {
			if _, err := r.nodeFootprint(ctx, table, count, shape); err != nil {
				return err
			}
			return r.redisFootprint(ctx, table, count, shape)
		}); err != nil {
			return err
		}
	}
	return nil
}

// nodeFootprint fills a node with revocations of a shape, and restarts it with its journal in the page cache.
func (r *rig) nodeFootprint(ctx context.Context, table string, count, shape int) (*node, error) {
	n, err := r.startNode(ctx)
	if err != nil {
		return nil, err
	}
	empty, err := residentBytes(n.proc.Pid())
	if err != nil {
		return nil, err
	}
	if err := r.fillAndStop(ctx, n, count, []int{shape}); err != nil {
		return nil, err
	}
	began := time.Now()
	if err := n.start(ctx); err != nil {
		return nil, err
	}
	r.add(table, revokdName, restart, time.Since(began).Seconds())
	return n, errors.Join(n.holds(count, []int{shape}), r.addMemory(table, revokdName, n.proc.Pid(), empty, count))
}

// redisFootprint restarts Redis from a snapshot, which is faster than from its append-only file.
func (r *rig) redisFootprint(ctx context.Context, table string, count, shape int) error {
	s, err := r.startRedis(ctx, "redis")
	if err != nil {
		return err
	}
	empty, err := residentBytes(s.pid())
	if err != nil {
		return err
	}
	if err := errors.Join(s.fill(ctx, count, []int{shape}), s.Save(ctx).Err()); err != nil {
		return err
	}
	s.kill()
	began := time.Now()
	if s, err = r.startRedis(ctx, "redis"); err != nil {
		return err
	}
	r.add(table, redisName, restart, time.Since(began).Seconds())
	return errors.Join(s.holds(ctx, count), r.addMemory(table, redisName, s.pid(), empty, count))
}

// addMemory adds what a process holds above its empty size. With few entries that would be noise.
func (r *rig) addMemory(table, subject string, pid, empty, count int) error {
	if count < 10_000 {
		return nil
	}
	full, err := residentBytes(pid)
	if full > empty {
		r.add(table, subject, memory, float64(full-empty)/float64(count))
	}
	return err
}

var growthSizes = []int{10_000, 100_000, 1_000_000, 10_000_000}

func growthTable(count int) string { return fmt.Sprintf("Growth: %s revoked tokens", size(count)) }

func measureGrowth(ctx context.Context, r *rig) error {
	probes, err := newProbes(smallStore) // the size only chooses their users, and none is revoked here
	if err != nil {
		return err
	}
	for _, nominal := range growthSizes {
		table, count := growthTable(nominal), r.scaled(nominal)
		if err := r.scope(func(r *rig) error {
			n, err := r.nodeFootprint(ctx, table, count, tokenShape)
			if err != nil {
				return err
			}
			if err := r.measureStarts(ctx, startTable(nominal), n, count); err != nil {
				return err
			}
			stores, err := r.storesInMemory(ctx, []*node{n}, count, 1)
			if err != nil {
				return err
			}
			return lookups{table, probes, count, 1}.compare(ctx, r, inLoop, stores)
		}); err != nil {
			return err
		}
		debug.FreeOSMemory()
	}
	return nil
}
