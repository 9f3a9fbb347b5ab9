package process

import (
	"math"
	"runtime/debug"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/hashicorp/go-hclog"
)

// cgroupMemoryLimit finds the limit in cgroup v1 and v2, also if an ancestor has it. It returns 0 if there is none.
func TestMemoryLimitIsReadFromCgroups(t *testing.T) {
	for _, c := range []struct {
		name  string
		files map[string]string
		want  int64
	}{
		{"a container", map[string]string{
			"proc/self/cgroup":         "0::/\n",
			"sys/fs/cgroup/memory.max": "268435456\n",
		}, 256 * mib},
		{"a container without a limit", map[string]string{
			"proc/self/cgroup":         "0::/\n",
			"sys/fs/cgroup/memory.max": "max\n",
		}, 0},
		{"a systemd service whose slice has the limit", map[string]string{
			"proc/self/cgroup": "0::/system.slice/revokd.service\n",
			"sys/fs/cgroup/system.slice/revokd.service/memory.max": "max\n",
			"sys/fs/cgroup/system.slice/memory.max":                "1073741824\n",
		}, 1024 * mib},
		{"v1, in a container that sees the host's cgroup path", map[string]string{
			"proc/self/cgroup": "9:name=systemd:/docker/abc\n4:cpu,cpuacct:/docker/abc\n3:memory:/docker/abc\n",

			"sys/fs/cgroup/memory/memory.limit_in_bytes": "536870912\n",
		}, 512 * mib},
		{"v1 without a limit", map[string]string{
			"proc/self/cgroup":                           "3:memory:/\n",
			"sys/fs/cgroup/memory/memory.limit_in_bytes": "9223372036854771712\n",
		}, 0},
		{"no cgroups", nil, 0},
		{"a malformed file", map[string]string{"proc/self/cgroup": "what\n"}, 0},
	} {
		files := fstest.MapFS{}
		for name, text := range c.files {
			files[name] = &fstest.MapFile{Data: []byte(text)}
		}
		if got := cgroupMemoryLimit(files); got != c.want {
			t.Errorf("%s: cgroupMemoryLimit = %d, want %d", c.name, got, c.want)
		}
	}
}

// Without --max-memory, records get three quarters of a small cgroup limit. An explicit value is kept, with a warning
// if it is close to the limit.
func TestRecordBudgetFitsCgroupLimit(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "off") // keeps fitMemory from limiting the heap of the test process
	for _, c := range []struct {
		maxMemory, limit, want int64  // --max-memory, the cgroup's limit, and the budget; 0 means not set
		wantLog                string // a text that the log must contain; empty: nothing is logged
	}{
		{limit: 0, want: 0},
		{limit: 512 * mib, want: 384 * mib, wantLog: "three quarters"},
		{limit: 8 * mib, want: 16 * mib, wantLog: "three quarters"}, // 16 MiB is the smallest possible budget
		{limit: 64 << 30, want: 0},                                  // the default budget of 8 GiB fits into 64 GiB
		{maxMemory: 100 * mib, limit: 512 * mib, want: 100 * mib},
		{maxMemory: 1024 * mib, limit: 0, want: 1024 * mib},
		{maxMemory: 1024 * mib, limit: 1280 * mib, want: 1024 * mib},
		{maxMemory: 1024 * mib, limit: 1279 * mib, want: 1024 * mib, wantLog: "may kill"},
		{maxMemory: 1024 * mib, limit: 256 * mib, want: 1024 * mib, wantLog: "may kill"},
		{maxMemory: 512 * mib, limit: 512 * mib, want: 512 * mib, wantLog: "may kill"},
	} {
		logged := new(strings.Builder)
		log := hclog.New(&hclog.LoggerOptions{Output: logged})
		got, tight := fitMemory(c.maxMemory, c.limit, log)
		if want := map[string]int64{"may kill": c.limit}[c.wantLog]; tight != want {
			t.Errorf("fitMemory(%d, %d) has the tight limit %d, want %d", c.maxMemory, c.limit, tight, want)
		}
		logMatches := strings.Contains(logged.String(), c.wantLog)
		if c.wantLog == "" {
			logMatches = logged.Len() == 0
		}
		if got != c.want || !logMatches {
			t.Errorf("fitMemory(%d, %d) = %d and logs %q, want %d and %q",
				c.maxMemory, c.limit, got, logged, c.want, c.wantLog)
		}
	}
}

// limitHeap sets the runtime's memory limit, but not below minHeapLimit. It does nothing for 0, or if GOMEMLIMIT is
// set.
func TestLimitHeapRespectsMinimumAndGOMEMLIMIT(t *testing.T) {
	// SetMemoryLimit(-1) only reads the limit. math.MaxInt64 means that there is none.
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	for _, c := range []struct {
		share, want int64
		env         string // the value of GOMEMLIMIT
	}{
		{share: 0, want: math.MaxInt64},
		{share: 128 * mib, want: 128 * mib},
		{share: mib, want: minHeapLimit},
		{share: 128 * mib, want: math.MaxInt64, env: "off"},
	} {
		t.Setenv("GOMEMLIMIT", c.env)
		debug.SetMemoryLimit(math.MaxInt64)
		limitHeap(c.share)
		if got := debug.SetMemoryLimit(-1); got != c.want {
			t.Errorf("limitHeap(%d) with GOMEMLIMIT=%s leaves the limit at %d, want %d", c.share, c.env, got, c.want)
		}
	}
}
