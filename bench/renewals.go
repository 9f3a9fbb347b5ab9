package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// The table and its rows.
const (
	renewalsTable = "renewals"
	plainRecords  = "as many plain revocations"
	renewed       = "sessions that have renewed"
)

// runRenewals shows that a session costs as much as one revocation, however often it renews.
func runRenewals(ctx context.Context, r *Result, o options) error {
	n, times, rest := 100_000, 20, 15*time.Second
	if o.quick {
		n, times, rest = 3000, 4, 0
	}
	r.table(Table{
		ID: renewalsTable, Reference: plainRecords, Ratio: "journal",
		Title: fmt.Sprintf("%s sessions that renew %d times, each time at the next of three nodes", size(n), times),
		Note: "Each node is a repetition. \"loaded\" is right after the load. The other columns are measured after " +
			rest.String() + " of rest, with a stop and a start. The start lasts until the node is ready.",
	})
	loads := []struct {
		name string
		rest time.Duration // plain revocations leave a node nothing to clear away
		fill func(*cluster) error
	}{
		{plainRecords, 0, func(c *cluster) (err error) {
			for i, a := range c.nodes {
				err = errors.Join(err, a.stream(ctx, i*n/len(c.nodes), (i+1)*n/len(c.nodes)))
			}
			return err
		}},
		{renewed, rest, func(c *cluster) error { return renewAll(ctx, c, n, times) }},
	}
	for _, load := range loads {
		if err := weighLoad(ctx, r, o, load.name, n, load.rest, load.fill); err != nil {
			return fmt.Errorf("%s: %w", load.name, err)
		}
	}
	return nil
}

// renewAll renews n sessions, with one caller for each node.
func renewAll(ctx context.Context, c *cluster, n, times int) error {
	sessions, voters := newSessions(0, n), len(c.nodes)
	failed := make([]error, voters)
	var callers sync.WaitGroup
	for i := range voters {
		callers.Go(func() {
			for turn := range times {
				for batch := range slices.Chunk(sessions[i*n/voters:(i+1)*n/voters], 1000) {
					failed[i] = rotateAll(ctx, c.nodes[(i+turn)%voters].api, batch, voters)
					if failed[i] != nil {
						return
					}
					advance(batch)
				}
				if i == 0 && (turn+1)%10 == 0 {
					progress("%d of %d renewals", turn+1, times)
				}
			}
		})
	}
	callers.Wait()
	return errors.Join(failed...)
}

// weighLoad fills a new cluster with n records, and measures each node.
func weighLoad(
	ctx context.Context, r *Result, o options, name string, n int, rest time.Duration, fill func(*cluster) error,
) error {
	dir, err := os.MkdirTemp("", "revokd-bench")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	c, err := newCluster(ctx, o.program, dir, 3, nil, anyRate)
	if err != nil {
		return err
	}
	defer c.stop()
	if err := fill(c); err != nil {
		return err
	}
	if err := c.hold(ctx, patience, int64(n), c.nodes...); err != nil {
		return err
	}
	add := func(metric, unit string, value float64) { r.add(renewalsTable, name, metric, unit, value, nil) }
	nodes := c.nodes
	if o.quick {
		nodes = nodes[:1]
	}
	for _, a := range nodes {
		status, err := a.api.Status(ctx, connect.NewRequest(&revokdv1.StatusRequest{}))
		if err != nil {
			return err
		}
		add("records", "", float64(status.Msg.GetRecords()))
		add("table", "B", float64(status.Msg.GetMemoryBytes()))
		add("resident, loaded", "B", float64(residentSet(a.proc.Pid())))
		add("journal, loaded", "B", float64(status.Msg.GetJournal().GetBytes()))
	}
	time.Sleep(rest) // a node looks every 10 s whether its journal is worth a rewrite
	for _, a := range nodes {
		if err := a.end(ctx); err != nil {
			return err
		}
		journal, err := sizeOnDisk(filepath.Join(dir, a.name, "journal"))
		if err != nil {
			return err
		}
		add("journal", "B", float64(journal))
		began := time.Now()
		if err := c.start(ctx, a); err != nil {
			return err
		}
		add("start", "s", time.Since(began).Seconds())
		if err := c.hold(ctx, patience, int64(n), a); err != nil {
			return err
		}
		add("resident, started", "B", float64(residentSet(a.proc.Pid())))
	}
	return nil
}

// sizeOnDisk adds up the files of a directory that nobody writes to.
func sizeOnDisk(dir string) (bytes int64, err error) {
	err = filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		info, err := d.Info()
		if err == nil {
			bytes += info.Size()
		}
		return err
	})
	return bytes, err
}
