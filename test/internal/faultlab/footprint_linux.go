//go:build long

package faultlab

import (
	"fmt"
	"os"
	"strconv"
	"strings"

	"connectrpc.com/connect"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/internal/harness"
)

// Footprint is the resource usage of a node. RSS is in bytes.
type Footprint struct{ RSS, Records, Goroutines, Files int64 }

// TotalFootprint returns the goroutines and open files of all nodes together. The other fields are zero.
func (tr *Trial) TotalFootprint() Footprint {
	var sum Footprint
	for _, m := range tr.Nodes {
		u := tr.Footprint(m)
		sum.Goroutines += u.Goroutines
		sum.Files += u.Files
	}
	return sum
}

// Footprint measures a running node.
func (tr *Trial) Footprint(m *harness.Member) Footprint {
	t := tr.T
	t.Helper()
	var u Footprint
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", m.Proc.Pid()))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(status)) {
		if rest, ok := strings.CutPrefix(line, "VmRSS:"); ok {
			kb, err := strconv.ParseInt(strings.Fields(rest)[0], 10, 64)
			if err != nil {
				t.Fatal(err)
			}
			u.RSS = kb << 10
		}
	}

	files, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", m.Proc.Pid()))
	if err != nil {
		t.Fatal(err)
	}
	u.Files = int64(len(files))

	st, err := m.API.Status(t.Context(), connect.NewRequest(&revokdv1.StatusRequest{}))
	if err != nil {
		t.Fatal(err)
	}
	u.Records = st.Msg.GetRecords()

	res, err := m.HTTP.Get("https://" + tr.Hosts[m].At(7950) + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	out, err := harness.ReadBody(res)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(out) {
		if rest, ok := strings.CutPrefix(line, "go_goroutines "); ok {
			v, err := strconv.ParseFloat(strings.TrimSpace(rest), 64)
			if err != nil {
				t.Fatal(err)
			}
			u.Goroutines = int64(v)
		}
	}
	return u
}

// AwaitFootprint waits until the nodes have about as many goroutines and open files as in base. It compares totals,
// because clients and streams may have moved between nodes, and it allows for new journal files.
func (tr *Trial) AwaitFootprint(base Footprint) {
	tr.T.Helper()
	tr.Until("the nodes use as much as at the beginning", func() error {
		if u := tr.TotalFootprint(); u.Goroutines > base.Goroutines*21/20+30 || u.Files > base.Files+150 {
			return fmt.Errorf("%d goroutines, %d at the beginning; %d open files, %d at the beginning",
				u.Goroutines, base.Goroutines, u.Files, base.Files)
		}
		return nil
	})
}

// CheckMemory fails the test if a node uses more memory than [MemoryLimit] allows.
func (tr *Trial) CheckMemory(m *harness.Member, u Footprint) {
	tr.T.Helper()
	if limit := MemoryLimit(u.Records, 100*128<<10); u.RSS > limit {
		tr.T.Errorf("%s uses %d bytes for %d records, want at most %d", m.Name, u.RSS, u.Records, limit)
	}
}

// MemoryLimit returns the bytes that a node may use according to docs/operations/sizing.md. It adds up 60 bytes per
// record, doubled while the table grows, 64 MiB for requests, the given bytes for connections, and the program itself.
// Another 50 % is for uncollected garbage.
func MemoryLimit(records, connections int64) int64 {
	const program = 64 << 20
	return 3 * (2*60*records + 64<<20 + connections + program) / 2
}
