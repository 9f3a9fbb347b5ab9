package process

import (
	"fmt"
	"io/fs"
	"math"
	"os"
	"path"
	"runtime/debug"
	"strconv"
	"strings"

	"github.com/hashicorp/go-hclog"
)

// cgroupMemoryLimit returns the smallest memory limit in bytes of this process's cgroups and their ancestors, or 0 if
// there is none. In /proc/self/cgroup, cgroup v2 has a line 0::PATH and v1 a line per controller; see cgroups(7).
// Walking up to the root also covers containers, which mount their own cgroup as the root.
func cgroupMemoryLimit(root fs.FS) int64 {
	groups, err := fs.ReadFile(root, "proc/self/cgroup")
	if err != nil {
		return 0
	}

	least := int64(math.MaxInt64)
	for line := range strings.Lines(string(groups)) {
		parts := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(parts) != 3 {
			continue
		}

		// parts[1] names the controller in cgroup v1, and is empty in v2.
		mount, file := "sys/fs/cgroup", "memory.max"
		if parts[1] != "" {
			mount, file = "sys/fs/cgroup/memory", "memory.limit_in_bytes"
		}
		if parts[1] != "" && parts[1] != "memory" {
			continue
		}

		// The limits of all ancestors apply too.
		for at := path.Join("/", parts[2]); ; at = path.Dir(at) {
			text, err := fs.ReadFile(root, path.Join(mount, at, file))
			// "max", which means no limit, fails to parse.
			if n, numErr := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64); err == nil && numErr == nil && n > 0 {
				least = min(least, n)
			}
			if at == "/" {
				break
			}
		}
	}

	if least > 1<<50 { // cgroup v1 reports no limit as a huge number
		return 0
	}
	return least
}

const (
	defaultRecordBudget = 8 << 30  // the memory budget that ttlstore uses if none is set
	minRecordBudget     = 16 << 20 // the smallest budget that ttlstore accepts
	minHeapLimit        = 32 << 20 // the smallest soft limit to set for the Go heap
	mib                 = 1 << 20
)

// FitMemory returns the memory budget for revocation records, and limits the Go heap to fit the process's cgroup.
// records is the value of --max-memory in bytes, or 0 if that is not set. Call FitMemory before creating the cache of
// verified tokens, whose size is derived from the heap limit. If records leaves the heap less than its share of the
// cgroup's limit, tightLimit is that limit. Otherwise it is 0.
func FitMemory(records int64, log hclog.Logger) (budget, tightLimit int64) {
	return fitMemory(records, cgroupMemoryLimit(os.DirFS("/")), log)
}

// FitReplica limits the Go heap of a sidecar or gateway to half of the cgroup's memory limit. That is more than a node
// gets, because this heap holds the connections of all applications. Unlike [FitMemory], it sets no budget for
// revocation records, because a replica must hold all of them.
func FitReplica() { limitHeap(cgroupMemoryLimit(os.DirFS("/")) / 2) }

// limitHeap sets the Go runtime's soft memory limit to share bytes, but at least minHeapLimit. It does nothing if share
// is 0 or GOMEMLIMIT is set.
func limitHeap(share int64) {
	if share > 0 && os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(max(share, minHeapLimit))
	}
}

// fitMemory implements [FitMemory] for a cgroup memory limit of limit bytes (0: none). If --max-memory is not set,
// revocation records get at most three quarters of the limit, because rejecting writes is better than being OOM-killed.
func fitMemory(records, limit int64, log hclog.Logger) (budget, tightLimit int64) {
	if limit == 0 {
		return records, 0
	}

	heap := limit / 5 // a fifth is enough: records live outside the Go heap
	switch {
	case records == 0 && limit/4*3 < defaultRecordBudget:
		records = max(limit/4*3, minRecordBudget)
		log.Info("--max-memory is three quarters of the memory limit of the container or service",
			"limit", formatMiB(limit), "max_memory", formatMiB(records))
	case records > limit-heap:
		tightLimit = limit
		log.Warn("--max-memory leaves too little of the memory limit of the container or service: "+
			"the kernel may kill the node before it refuses writes",
			"limit", formatMiB(limit), "max_memory", formatMiB(records))
	}

	limitHeap(heap)
	return records, tightLimit
}

func formatMiB(n int64) string { return fmt.Sprintf("%dMiB", n/mib) }
