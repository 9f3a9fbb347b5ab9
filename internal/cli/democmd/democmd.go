// Package democmd has the command demo: a tour of three nodes and an embedded client.
//
// The nodes are real ones, with their own ports and journals, but they run in the process of the command. That way no
// process can be left behind, and the demo can shorten their expiry margin without a flag that would be unsafe in
// production. They share a [clock.Holder], so that nothing expires before it has been counted.
//
// # Goroutines
//
// Each node runs in a goroutine that ends before the command does. The steps that measure propagation write and
// poll in goroutines, and wait for them.
package democmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/revokd/revokd/internal/cli/cmdutil"
)

const (
	// minRecords is the smallest --records. Memory is mapped in steps of 2 MiB, which would distort the reported bytes
	// per entry for a smaller load.
	minRecords = 100_000
	maxRecords = 10_000_000
)

// Commands returns the top-level commands of this package.
func Commands(c *cmdutil.Env) []*cobra.Command {
	var records int
	var keep bool
	cmd := &cobra.Command{
		Use:   "demo",
		Short: "Watch three nodes revoke, gossip, recover and evict, in half a minute",
		Long: `Start three nodes and an embedded Go client on free loopback ports, and show step by step what they
do. Every figure is measured in this run. The data is in a temporary directory, which is removed at
the end, also after Ctrl-C.`,
		Example: `  revokd demo
  revokd demo --records 1000000
  revokd demo --keep`,
		Args: cmdutil.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if records < minRecords || records > maxRecords {
				return cmdutil.Usagef("--records: out of range: %d to %d", minRecords, maxRecords)
			}

			// A closed pipe or terminal must not kill the process before it has removed its directory.
			signal.Ignore(syscall.SIGPIPE)
			ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGHUP)
			defer stop()
			d := &demo{
				out: c.Stdout, progress: c.Stderr, version: c.Version, recordCount: records, elapsed: stopwatch(),
			}
			return d.run(ctx, keep)
		},
	}

	cmd.Flags().IntVar(&records, "records", 200_000, "number of revocations to load, from 100000 to 10 million")
	cmd.Flags().BoolVar(&keep, "keep", false, "leave the cluster up until Ctrl-C, and print the address of its console")
	return []*cobra.Command{cmd}
}

// demo is one run of the command.
type demo struct {
	out, progress io.Writer
	version       string
	recordCount   int
	elapsed       func() time.Duration // the clock for latencies

	cluster
	abort     context.CancelCauseFunc // ends the run early: a node has failed, or nobody reads the output
	peakUsage tableUsage              // what node 1 holds after the load
}

// run runs the steps in order. If keep is set, the cluster then stays up until ctx is canceled.
func (d *demo) run(ctx context.Context, keep bool) (err error) {
	ctx, d.abort = context.WithCancelCause(ctx)
	defer d.abort(nil)
	d.dir, err = os.MkdirTemp("", "revokd-demo-")
	if err != nil {
		return fmt.Errorf("demo: no directory for the journals (set TMPDIR): %w", err)
	}
	defer func() { err = errors.Join(err, d.close()) }()

	began := time.Now()
	for i, step := range []struct {
		title string
		run   func(context.Context) error
	}{
		{"Start three nodes and an embedded Go client", d.startCluster},
		{"When a revocation returns, every node and replica rejects the token", d.revokeToken},
		{"That holds for a paused replica too", d.pauseReplica},
		{"Log out everywhere: one cutoff for all of a user's tokens", d.logOutEverywhere},
		{"Streams fail, and gossip delivers", d.deliverByGossip},
		{"A node goes down and catches up", d.showCatchUp},
		{fmt.Sprintf("Load %s revocations", formatCount(int64(d.recordCount))), d.loadRevocations},
		{"Entries are evicted when their tokens have expired", d.awaitEviction},
	} {
		d.printf("%d. %s", i+1, step.title)
		if err := step.run(ctx); err != nil {
			return stepError(ctx, i+1, err)
		}
	}
	d.printf("Done in %.0f s. Next: add logout to an application with docs/tutorial.md", time.Since(began).Seconds())
	if !keep {
		return nil
	}

	d.printf(`
The cluster runs until Ctrl-C. Console: http://%[2]s/console/cluster
  T=$(%[1]s dev token --addr %[2]s --sub alice)
  %[1]s logout --addr %[2]s "$T"
  %[1]s check --addr %[3]s "$T"`, cmdutil.ProgramName(), d.nodes[0].addr, d.nodes[1].addr)
	<-ctx.Done()
	if cause := context.Cause(ctx); !errors.Is(cause, context.Canceled) {
		return fmt.Errorf("demo: %w", cause)
	}
	return nil
}

// stepError returns the error to report for a failed step. If ctx was canceled, it reports the cause of the
// cancellation instead of err.
func stepError(ctx context.Context, step int, err error) error {
	cause := context.Cause(ctx)
	if errors.Is(cause, context.Canceled) {
		return errors.New("demo: interrupted")
	}
	if cause != nil {
		err = cause
	}
	return fmt.Errorf("demo: step %d failed: %w", step, err)
}

// printf prints one line, and aborts the demo if the output cannot be written.
func (d *demo) printf(format string, args ...any) {
	if _, err := fmt.Fprintf(d.out, format+"\n", args...); err != nil {
		d.abort(err)
	}
}

// printResult prints one line of a step's results.
func (d *demo) printResult(format string, args ...any) { d.printf("   "+format, args...) }

// formatCount formats a count with commas between the thousands.
func formatCount(n int64) string {
	if n < 1000 {
		return fmt.Sprint(n)
	}
	return fmt.Sprintf("%s,%03d", formatCount(n/1000), n%1000)
}

// formatMillis formats a delay in milliseconds.
func formatMillis(d time.Duration) string { return fmt.Sprintf("%.1f ms", d.Seconds()*1000) }
