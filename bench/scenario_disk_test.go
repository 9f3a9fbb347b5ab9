package main

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

// The report of a slow disk fails unless the strace log of every server shows that its fsyncs were delayed.
func TestSlowDiskMustBeInForce(t *testing.T) {
	const (
		thread  = "7 sigaltstack(NULL, {ss_sp=NULL, ss_flags=SS_DISABLE, ss_size=0}) = 0 <0.000011>\n"
		delayed = "7 fdatasync(12)     = 0 (DELAYED) <0.002400>\n"
		resumed = "7 fsync(9 <unfinished ...>\n" + thread + "7 <... fsync resumed>) = 0 (DELAYED) <0.002400>\n"
		short   = "7 fdatasync(12)     = 0 (DELAYED) <0.001564>\n"
		plain   = "7 fdatasync(12)     = 0 <0.003000>\n"
	)
	for _, c := range []struct {
		redisLogs []string
		want      string // in the error
	}{
		{[]string{delayed, resumed}, ""},
		{[]string{delayed + short + delayed}, ""},
		{[]string{delayed, short + delayed + short}, "Redis2.strace: the median fsync took only"},
		{[]string{delayed, delayed + plain + delayed}, "Redis2.strace: an fsync was not delayed"},
		{[]string{delayed, thread}, "Redis2.strace: no fsync"},
		{nil, "no server of Redis"},
	} {
		d := newSlowDisk(t.TempDir(), fsyncDelay)
		for contender, logs := range map[string][]string{revokdName: {delayed}, redisName: c.redisLogs} {
			for i, log := range logs {
				d.command(contender, nil)
				if err := os.WriteFile(d.logs[contender][i], []byte(log), 0o600); err != nil {
					t.Fatal(err)
				}
			}
		}

		var r result
		err := d.report(&r, "t")
		if (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("report with the logs %q = %v, want the error %q (none if empty)", c.redisLogs, err, c.want)
		}
		want := []figure{{"t", revokdName, p50, 0.0024}, {"t", redisName, p50, 0.0024}}
		if err == nil && !slices.Equal(r.Figures, want) {
			t.Errorf("report with the logs %q added %v, want %v", c.redisLogs, r.Figures, want)
		}
	}
}

// A SET with WAIT returns only after the fsync of both the primary and the replica. Redis does not promise this, but
// the comparison of writes rests on it. A busy machine cannot fail a lower bound.
func TestWaitIncludesFsync(t *testing.T) {
	if _, err := prepare(t.Context(), "", t.TempDir(), "slowdisk", nil); err != nil {
		t.Skip(err)
	}
	for _, slow := range []string{"primary", "replica"} {
		t.Run(slow, func(t *testing.T) {
			t.Parallel()
			inScope(t, options{}, func(r *rig) error {
				const delay = 50 * time.Millisecond
				start := func(name string, flags ...string) *redisServer {
					r.slowDisk = nil
					if name == slow {
						r.slowDisk = newSlowDisk(r.dir, delay)
					}
					s, err := r.startRedis(t.Context(), name, slices.Concat(fsyncAlways, flags)...)
					if err != nil {
						t.Fatal(err)
					}
					return s
				}
				primary := start("primary", "--repl-diskless-sync-delay", "0")
				replica := start("replica", "--replicaof", loopback.ip+" "+portOf(primary.addr))
				if err := awaitReplicas(t.Context(), []*redisServer{primary, replica}); err != nil {
					return err
				}

				write := func(int) error { return primary.setAndWait(t.Context(), newID()) }
				for _, callers := range []int{1, manyCallers} {
					s, err := closedLoop(callers, write)(10 * delay)
					if err != nil {
						return err
					}
					if fastest := slices.Min(s.latencies); fastest < delay {
						t.Errorf("setAndWait with %d callers took %v, want at least %v", callers, fastest, delay)
					}
				}
				return nil
			})
		})
	}
}
