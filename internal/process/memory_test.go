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
func TestFitMemory(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "off") // keeps fitMemory from limiting the heap of the test process
	for _, c := range []struct {
		given, limit, want int64  // --max-memory, the cgroup's limit, and the budget; 0 means not set
		says               string // a text that the log must contain; empty: nothing is logged
	}{
		{0, 0, 0, ""},
		{0, 512 * mib, 384 * mib, "three quarters"},
		{0, 8 * mib, 16 * mib, "three quarters"},
		{0, 64 << 30, 0, ""}, // the default fits
		{100 * mib, 512 * mib, 100 * mib, ""},
		{512 * mib, 512 * mib, 512 * mib, "may kill"},
	} {
		logged := new(strings.Builder)
		log := hclog.New(&hclog.LoggerOptions{Output: logged})
		got := fitMemory(c.given, c.limit, log)
		if got != c.want || !strings.Contains(logged.String(), c.says) || c.says == "" && logged.String() != "" {
			t.Errorf("fitMemory(%d, %d) = %d and logs %q, want %d and %q",
				c.given, c.limit, got, logged, c.want, c.says)
		}
	}
}

// limitHeap sets the runtime's memory limit, but not below minHeapLimit. It does nothing for 0, or if GOMEMLIMIT is
// set.
func TestLimitHeap(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	for _, c := range []struct {
		share, want int64
		set         string // the value of GOMEMLIMIT
	}{
		{0, math.MaxInt64, ""},
		{128 * mib, 128 * mib, ""},
		{mib, minHeapLimit, ""},
		{128 * mib, math.MaxInt64, "off"},
	} {
		t.Setenv("GOMEMLIMIT", c.set)
		debug.SetMemoryLimit(math.MaxInt64)
		limitHeap(c.share)
		if got := debug.SetMemoryLimit(-1); got != c.want {
			t.Errorf("limitHeap(%d) with GOMEMLIMIT=%s leaves the limit at %d, want %d", c.share, c.set, got, c.want)
		}
	}
}
