package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"time"
)

// fsyncDelay is what a slow disk adds to each fsync, as a network volume does.
const fsyncDelay = 2 * time.Millisecond

const (
	slowDiskSuffix = ", slow disk"
	fsyncTable     = "An fsync on the slow disk"
)

// measureSlowDisk repeats propagation and writes. NATS is left out, because it does not fsync a write.
func measureSlowDisk(ctx context.Context, r *rig) error {
	if err := adoptOrphans(); err != nil { // strace detaches, and its CPU time would count as that of other programs
		return err
	}
	for _, compare := range []func(context.Context, *rig) error{slowDiskPropagation, slowDiskWrites} {
		if err := r.scope(func(r *rig) error {
			r.slowDisk = newSlowDisk(r.dir, fsyncDelay)
			return compare(ctx, r)
		}); err != nil {
			return err
		}
	}
	return nil
}

func slowDiskPropagation(ctx context.Context, r *rig) error {
	revokd, err := r.startRevokd(ctx, 3)
	if err != nil {
		return err
	}
	redis, err := r.redisSystem(ctx, onLoopback(3))
	if err != nil {
		return err
	}

	if err := comparePropagation(ctx, r, slowDiskSuffix, []*system{revokd, redis}); err != nil {
		return err
	}
	return r.slowDisk.report(r.result, fsyncTable+": propagation")
}

func slowDiskWrites(ctx context.Context, r *rig) error {
	if err := compareWrites(ctx, r, 3, slowDiskSuffix); err != nil {
		return err
	}
	return r.slowDisk.report(r.result, fsyncTable+": writes")
}

// slowDisk delays the fsyncs of servers with strace, which also logs how long each took. A nil one delays nothing.
type slowDisk struct {
	dir   string // for the logs
	delay time.Duration
	logs  map[string][]string // by contender, one for each server
}

func newSlowDisk(dir string, delay time.Duration) *slowDisk {
	return &slowDisk{dir: dir, delay: delay, logs: map[string][]string{}}
}

// command returns the command line of a contender's server on this disk.
func (d *slowDisk) command(contender string, args []string) []string {
	if d == nil {
		return args
	}
	log := filepath.Join(d.dir, fmt.Sprintf("%s%d.strace", contender, len(d.logs[contender])+1))
	d.logs[contender] = append(d.logs[contender], log)

	// With -D the server keeps the process id. strace stops a new thread at every system call until it has made a
	// traced one, so sigaltstack is traced too, with which each thread of a Go program begins.
	return slices.Concat([]string{
		"strace", "-D", "-f", "-qq", "--seccomp-bpf", "-T", "-o", log,
		"-e", "trace=fsync,fdatasync,sigaltstack", "-e", "signal=none",
		"-e", fmt.Sprint("inject=fsync,fdatasync:delay_enter=", d.delay.Microseconds()),
	}, args)
}

// report adds the time of each contender's fsyncs to a table. It fails unless every server has had the delay.
func (d *slowDisk) report(r *result, table string) error {
	for _, contender := range []string{revokdName, redisName} {
		var all []time.Duration
		for _, log := range d.logs[contender] {
			times, err := d.delayedFsyncs(log)
			if err != nil {
				return fmt.Errorf("the slow disk was not in force: %s: %w", filepath.Base(log), err)
			}
			all = append(all, times...)
		}
		if len(all) == 0 {
			return fmt.Errorf("no server of %s was on the slow disk", contender)
		}
		r.add(table, contender, p50, quantile(all, 50).Seconds())
	}
	return nil
}

// finishedFsync matches the line of strace with the result of an fsync, and its seconds.
var finishedFsync = regexp.MustCompile(`(?m)^.*\bf(?:data)?sync\b.* = .*?( \(DELAYED\))? <([0-9.]+)>$`)

// delayedFsyncs returns the time of each fsync in a log of strace. It fails unless all were delayed.
func (d *slowDisk) delayedFsyncs(log string) (times []time.Duration, err error) {
	text, err := os.ReadFile(log)
	if err != nil {
		return nil, err
	}

	for _, match := range finishedFsync.FindAllStringSubmatch(string(text), -1) {
		line, delayed, seconds := match[0], match[1] != "", match[2]
		took, err := time.ParseDuration(seconds + "s")
		if err != nil || !delayed {
			return nil, fmt.Errorf("an fsync was not delayed: %s", line)
		}
		times = append(times, took)
	}
	if len(times) == 0 {
		return nil, errors.New("no fsync was seen")
	}
	// Not the minimum: strace starts its clock after the delay's, and may have to wait for the CPU in between.
	if median := quantile(times, 50); median < d.delay {
		return nil, fmt.Errorf("the median fsync took only %v", median)
	}
	return times, nil
}

// canDelayFsync fails with errMissing where strace is not installed, is too old, or may not trace.
func canDelayFsync(ctx context.Context, tmp string) error {
	if err := installed("strace"); err != nil {
		return err
	}
	d := newSlowDisk(tmp, fsyncDelay)
	if _, err := loopback.run(ctx, "", d.command("probe", []string{"true"})...); err != nil {
		return fmt.Errorf("tracing with strace is %w: %w", errMissing, err)
	}
	return nil
}
