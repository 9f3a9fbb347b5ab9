package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

const (
	goClientName = "the Go client"
	// herdRate is how many new tokens each process checks in a second.
	herdRate = 100
)

func (l library) herdTable(processes int, name string) string {
	setting := cmp.Or(strings.TrimPrefix(name, revokdName), ", default settings")
	return fmt.Sprintf("%d processes in %s start at once, 2 M revocations%s", processes, l.language, setting)
}

func (l library) lostNodeTable() string {
	return "A service in " + l.language + " whose node is killed"
}

// measureHerds lets a fleet of each language load the filter, and then kills a node.
func measureHerds(ctx context.Context, r *rig) error {
	if err := r.scope(func(r *rig) error {
		n, err := r.nodeFilledWith(ctx, r.scaled(2*largeStore), []int{sessionShape, userShape})
		if err != nil {
			return err
		}
		return r.forEachLibrary(func(r *rig, l library) error { return l.measureHerd(ctx, r, n) })
	}); err != nil {
		return err
	}
	return r.measureLostNode(ctx)
}

// measureHerd starts the processes before it measures, because that would take the node's cores.
func (l library) measureHerd(ctx context.Context, r *rig, n *node) error {
	f := nodeFleet(noFilterName, n)
	f.workers = make([]*worker, r.fleetSize())
	r.onExit(func() { f.shrink(0) })
	if err := inParallel(ctx, len(f.workers), func(i int) (err error) {
		f.workers[i], err = r.startWorker(l.noJIT)
		return err
	}); err != nil {
		return err
	}

	for _, name := range []string{revokdName, filterName} {
		// Each herd must also wait until the node has built the filter.
		if err := n.stop(ctx); err != nil {
			return err
		}
		if err := n.start(ctx); err != nil {
			return err
		}
		f.pid = n.proc.Pid()

		table := l.herdTable(len(f.workers), name)
		fmt.Println("   " + table)
		if err := r.timeLogoutsBefore(ctx, table, f); err != nil {
			return err
		}
		if err := r.timeHerd(ctx, table, name, f); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

// timeLogoutsBefore times logouts while the workers follow the node without a filter and without traffic.
func (r *rig) timeLogoutsBefore(ctx context.Context, table string, f *fleet) error {
	open := func(i int) error { return f.workers[i].open(f.name, f.addr) }
	if err := inParallel(ctx, len(f.workers), open); err != nil {
		return err
	}
	if err := f.revoke(newLogin()); err != nil { // the first write after a start waits for earlier leases
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, r.shortened(3*time.Second))
	defer cancel()
	return r.timeLogouts(ctx, table, "logouts before", f)
}

// timeHerd gives all workers a new client at once, and each new tokens until it has its filter.
func (r *rig) timeHerd(ctx context.Context, table, name string, f *fleet) error {
	loading, loaded := context.WithCancel(ctx)
	defer loaded()
	logouts := make(chan error)
	go func() { logouts <- r.timeLogouts(loading, table, "logouts meanwhile", f) }()

	took, began, before := make([]time.Duration, len(f.workers)), time.Now(), cpuTime([]int{f.pid})
	err := allAtOnce(len(f.workers), func(i int) error {
		defer func() { took[i] = time.Since(began) }()
		if err := f.workers[i].open(name, f.addr); err != nil {
			return err
		}
		return f.workers[i].awaitFilter(loading, herdRate, 0)
	})
	used := cpuTime([]int{f.pid}) - before
	loaded()
	if err := errors.Join(<-logouts, err); err != nil {
		return err
	}

	const subject = "until a process has its filter"
	r.add(table, subject, fastest, slices.Min(took).Seconds())
	r.add(table, subject, p50, quantile(took, 50).Seconds())
	r.add(table, subject, slowest, slices.Max(took).Seconds())
	r.add(table, "the node, until the last has it", cpu, used.Seconds())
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
func (r *rig) measureLostNode(ctx context.Context) error {
	type service struct {
		table, name string
		accepts     func() bool
	}
	n, err := r.filledNode(ctx, r.scaled(denylistSize), len(shapes))
	if err != nil {
		return err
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
	commands := strings.Split(r.command, "\n")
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
