//go:build unix

package harness

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/agentproc"
)

// MetricOf returns the value of a time series of a node.
func MetricOf(t *testing.T, m *Member, series string) string {
	t.Helper()
	res, err := m.HTTP.Get(m.Proc.URL + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	text, err := ReadBody(res)
	_, rest, found := strings.Cut(text, "\n"+series+" ")
	if err != nil || !found {
		t.Fatalf("the metrics of %s lack %s (read error: %v)", m.Name, series, err)
	}
	value, _, _ := strings.Cut(rest, "\n")
	return value
}

// RSS returns the resident memory of a process in bytes.
func RSS(t *testing.T, p *agentproc.Process) int64 {
	text, err := os.ReadFile("/proc/" + strconv.Itoa(p.Pid()) + "/status")
	if err != nil {
		t.Error(err)
		return 0
	}
	_, after, _ := strings.Cut(string(text), "VmRSS:")
	kib, err := strconv.ParseInt(strings.Fields(after)[0], 10, 64)
	if err != nil {
		t.Error(err)
	}
	return kib << 10
}

// CPUTime returns the total CPU time of the processes, or 0 if /proc does not show it. Unlike elapsed time, it depends
// little on what else the machine is doing.
func CPUTime(all ...*agentproc.Process) (used time.Duration) {
	for _, p := range all {
		b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", p.Pid()))
		if err != nil {
			return 0
		}
		fields := strings.Fields(string(b[bytes.LastIndexByte(b, ')')+1:]))
		for _, text := range fields[11:13] { // ticks in user and in system mode, a hundredth of a second each
			ticks, err := strconv.Atoi(text)
			if err != nil {
				return 0
			}
			used += time.Duration(ticks) * 10 * time.Millisecond
		}
	}
	return used
}
