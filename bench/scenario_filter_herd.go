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

const goClientName = "the Go client"

func (l library) herdTable(processes int) string {
	return fmt.Sprintf("%d processes in %s load the filter at once, 1 M revocations", processes, l.language)
}

func (l library) lostNodeTable() string {
	return "A service in " + l.language + " whose node is killed"
}

// measureHerds lets a fleet of each language load the filter, and then kills the node. Its command has a line with the
// worker of each library.
func measureHerds(ctx context.Context, r *rig) error {
	n, err := r.filledNode(ctx, r.scaled(largeStore), len(shapes))
	if err != nil {
		return err
	}

	commands := strings.Split(r.command, "\n")
	for i, l := range libraries {
		if err := r.scope(func(r *rig) error {
			r.command = commands[i]
			return l.measureHerd(ctx, r, n)
		}); err != nil {
			return fmt.Errorf("%s: %w", l.language, err)
		}

		// The next herd must also wait until the node has built the filter.
		if err := n.stop(ctx); err != nil {
			return err
		}
		if err := n.start(ctx); err != nil {
			return err
		}
	}
	return r.measureLostNode(ctx, n, commands)
}

// measureHerd times logouts while workers follow the node without a filter, and then while all load one. The processes
// have started before, which would otherwise take the node's cores.
func (l library) measureHerd(ctx context.Context, r *rig, n *node) error {
	l.timed = 0 // none needs a full warm-up
	f, table := nodeFleet(revokdName, n), l.herdTable(r.fleetSize())
	if err := l.startFleets(ctx, r, f); err != nil {
		return err
	}
	fmt.Println("   " + table)

	before, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	if err := r.timeLogouts(before, table, "logouts before", f); err != nil {
		return err
	}

	loading, loaded := context.WithCancel(ctx)
	defer loaded()
	var wg sync.WaitGroup
	var failure firstError
	began := time.Now()
	for _, w := range f.workers {
		wg.Go(func() {
			failure.set(w.open(filterName, f.addr))
			failure.set(w.awaitFilter(loading, 0))
		})
	}
	logouts := make(chan error)
	go func() { logouts <- r.timeLogouts(loading, table, "logouts meanwhile", f) }()
	wg.Wait()
	took := time.Since(began)
	loaded()

	if err := errors.Join(<-logouts, failure.get()); err != nil {
		return err
	}
	r.add(table, "all filters", complete, took.Seconds())
	return nil
}

// timeLogouts revokes a token every 50 ms until ctx ends, and at least one.
func (r *rig) timeLogouts(ctx context.Context, table, subject string, f *fleet) error {
	var latencies []time.Duration
	for ; len(latencies) == 0 || ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
		began := time.Now()
		if err := f.revoke(newLogin()); err != nil {
			return err
		}
		latencies = append(latencies, time.Since(began))
	}
	r.add(table, subject, p50, quantile(latencies, 50).Seconds())
	r.add(table, subject, slowest, slices.Max(latencies).Seconds())
	return nil
}

// measureLostNode adds for how long new good tokens pass. All contenders run at once, because they mostly wait.
func (r *rig) measureLostNode(ctx context.Context, n *node, commands []string) error {
	type service struct {
		table, name string
		accepts     func() bool
	}
	c, err := r.openClient(ctx, n)
	if err != nil {
		return err
	}
	goAccepts := func() bool {
		_, err := store{check: checkBy(c)}.acceptNew()
		return err == nil
	}

	var services []service
	for i, l := range libraries {
		r.command = commands[i]
		for _, name := range []string{revokdName, filterName} {
			w, err := r.startWorker(nil)
			if err != nil {
				return err
			}
			r.onExit(w.stop)
			if err := w.connect(ctx, name, n.addr); err != nil {
				return fmt.Errorf("%s: %s: %w", l.language, name, err)
			}
			accepts := func() bool { return w.check(1, 1, newLogin().words()) == nil }
			services = append(services, service{l.lostNodeTable(), name, accepts})
		}
		services = append(services, service{l.lostNodeTable(), goClientName, goAccepts})
	}

	n.proc.Kill()
	n.proc = nil
	outage, cancel := context.WithTimeout(ctx, r.scaledOutage())
	defer cancel()
	var spans []func() time.Duration
	for _, s := range services {
		spans = append(spans, lastSuccess(outage, s.accepts))
	}

	<-outage.Done()
	for i, s := range services {
		r.add(s.table, s.name, serves, spans[i]().Seconds())
	}
	return ctx.Err()
}
