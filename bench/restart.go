package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/redis/go-redis/v9"
)

// The table and the rows that goals and comparisons name.
const (
	restartTable  = "restart/start"
	warmStart     = "revokd, warm"
	coldStart     = "revokd, cold"
	redisSnapshot = "Redis, RDB snapshot, warm"
	redisLog      = "Redis, AOF, warm"
)

func runRestart(ctx context.Context, r *Result, o options) error {
	small, large, rounds, missed := 1_000_000, 10_000_000, 2, []int{0, 100, 100_000}
	if o.quick {
		small, large, rounds, missed = 10_000, 50_000, 1, []int{0, 100}
	}
	if o.front {
		rounds = 1 // the passes repeat it
	}
	r.table(Table{
		ID: restartTable, Title: "From the start of the process until it is ready and holds all",
		Note: "warm: files in the page cache; cold: dropped from it. Redis has its AOF as it was written, or a snapshot.",
	})
	// with measures the starts of a node with n records, and then does more with it.
	with := func(n, rounds int, more func(c *cluster) error) error {
		dir, err := os.MkdirTemp("", "revokd-bench")
		if err != nil {
			return err
		}
		defer os.RemoveAll(dir)
		c, err := filled(ctx, o.program, dir, n)
		defer c.stop()
		if err == nil {
			err = startAgain(ctx, r, o, c, n, rounds)
		}
		if err == nil {
			err = more(c)
		}
		if err != nil {
			return fmt.Errorf("%s records: %w", size(n), err)
		}
		return nil
	}
	err := with(small, rounds, func(c *cluster) error {
		if err := redisStarts(ctx, r, o, c.home, small, rounds); err != nil || o.front {
			return err
		}
		return catchUp(ctx, r, c, small, missed, rounds)
	})
	if err != nil || o.front {
		return err
	}
	return with(large, 1, func(c *cluster) error { return join(ctx, r, c, large) })
}

// startAgain ends and starts a lone node.
func startAgain(ctx context.Context, r *Result, o options, c *cluster, n, rounds int) error {
	a := c.nodes[0]
	params := map[string]float64{"records": float64(n)}
	for range rounds {
		for _, cold := range []bool{false, true} {
			if cold && o.front {
				continue
			}
			if err := a.end(ctx); err != nil {
				return err
			}
			name := warmStart
			if cold {
				name = coldStart
				if err := forget(c.home); err != nil {
					r.absent("a cold start", err)
					name = warmStart
				}
			}
			began := time.Now()
			if err := c.start(ctx, a); err != nil {
				return err
			}
			took := time.Since(began)
			if err := c.hold(ctx, patience, int64(n), a); err != nil {
				return err
			}
			r.add(restartTable, name, size(n), "s", took.Seconds(), params)
		}
	}
	progress("%s records: starts done", size(n))
	return nil
}

// forget drops files from the page cache.
func forget(dir string) error {
	return filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		f, err := os.OpenFile(path, os.O_RDWR, 0)
		if errors.Is(err, unix.ETXTBSY) {
			return nil // the program
		}
		if err != nil {
			return err
		}
		defer f.Close()
		if err := f.Sync(); err != nil { // what is dirty stays
			return err
		}
		return unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)
	})
}

// redisStarts is the same for Redis, which is filled once for both of its formats.
func redisStarts(ctx context.Context, r *Result, o options, dir string, n, rounds int) error {
	own := filepath.Join(dir, "redis")
	if err := os.Mkdir(own, 0o755); err != nil {
		return err
	}
	withLog := []string{"--appendonly", "yes", "--appendfsync", "everysec", "--auto-aof-rewrite-percentage", "0"}
	kinds := []struct {
		name string
		args []string
	}{{redisLog, withLog}, {redisSnapshot, nil}}
	if o.front {
		kinds = kinds[1:] // its faster way
	}
	s, err := startRedis(ctx, own, nil, kinds[0].args...)
	if err != nil {
		r.absent("Redis", err)
		return nil
	}
	ask := func(s *server, f func(c *redis.Client) error) error {
		defer s.stop()
		c := redis.NewClient(&redis.Options{Addr: s.addr, ReadTimeout: time.Minute})
		defer c.Close()
		return f(c)
	}
	if err := ask(s, func(c *redis.Client) error {
		return errors.Join(fillRedis(s, 0, n, lifetime), c.Save(ctx).Err())
	}); err != nil {
		return err
	}
	for range rounds {
		for _, kind := range kinds {
			began := time.Now()
			if s, err = startRedis(ctx, own, nil, kind.args...); err != nil {
				return err
			}
			took := time.Since(began)
			if err := ask(s, func(c *redis.Client) error {
				held, err := c.DBSize(ctx).Result()
				if err == nil && held != int64(n) {
					err = fmt.Errorf("%s: %d keys of %d", kind.name, held, n)
				}
				return err
			}); err != nil {
				return err
			}
			r.add(restartTable, kind.name, size(n), "s", took.Seconds(), map[string]float64{"records": float64(n)})
		}
	}
	progress("%s records: Redis done", size(n))
	return nil
}

const missedNothing = "missed nothing: only the start"

func missedTable(n int) string { return fmt.Sprintf("restart/missed/%d", n) }

// join adds an empty node to a cluster that holds n records.
func join(ctx context.Context, r *Result, c *cluster, n int) error {
	r.table(Table{
		ID: missedTable(n), Reference: missedNothing, Ratio: "time",
		Title: fmt.Sprintf("A node is new or was away, with %s records: from its start until it holds all", size(n)),
		Note:  "Real processes, on loopback. A node that was away reads its own journal first.",
	})
	a := &agent{name: fmt.Sprintf("n%d", len(c.nodes)+1)}
	c.nodes = append(c.nodes, a)
	return timeStart(ctx, r, c, a, n, n, "a new node: everything")
}

// timeStart starts a node, and adds the time until it holds so many records to the table of n.
func timeStart(ctx context.Context, r *Result, c *cluster, a *agent, n, held int, row string) error {
	began := time.Now()
	if err := c.start(ctx, a); err != nil {
		return err
	}
	if err := c.hold(ctx, patience, int64(held), a); err != nil {
		return err
	}
	r.add(missedTable(n), row, "time", "s", time.Since(began).Seconds(), map[string]float64{"records": float64(n)})
	return nil
}

// catchUp makes the node one of three, takes the third away, revokes, and brings the third back.
func catchUp(ctx context.Context, r *Result, c *cluster, n int, missed []int, rounds int) error {
	for len(c.nodes) < 3 {
		if err := join(ctx, r, c, n); err != nil {
			return err
		}
	}
	if err := c.voters(ctx, 3); err != nil {
		return err
	}
	third, held, next := c.nodes[2], n, absentFrom+n<<8
	for _, m := range missed {
		for range rounds {
			if err := third.end(ctx); err != nil {
				return err
			}
			row := missedNothing
			if m > 0 {
				row = "missed " + size(m)
				if err := c.nodes[0].stream(ctx, next, next+m); err != nil {
					return err
				}
			}
			next, held = next+m, held+m
			if err := c.hold(ctx, patience, int64(held), c.nodes[0], c.nodes[1]); err != nil {
				return err
			}
			if err := timeStart(ctx, r, c, third, n, held, row); err != nil {
				return err
			}
		}
		progress("%s records: missed %s done", size(n), size(m))
	}
	return nil
}
