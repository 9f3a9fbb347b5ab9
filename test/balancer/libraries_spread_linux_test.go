//go:build long && nightly

package balancer_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/test/internal/applab"
	"github.com/revokd/revokd/test/internal/harness"
)

// TestNightlyLibrariesSpread: processes with the same URL end up at all nodes. Each draws its node at random, so the
// test starts groups of processes until each library has been seen at each node. With a fair draw, the chance that it
// runs out of groups is below one in a million.
func TestNightlyLibrariesSpread(t *testing.T) {
	const (
		groups, size = 10, 4
		surveyed     = 25 * time.Second // the first survey begins within 20 s
	)
	s := applab.NewLibrarySite(t, 3, 0)
	seen := map[string]map[string]int{} // processes by command and node
	left := slices.Clone(s.Commands)
	for _, command := range left {
		seen[command] = map[string]int{}
	}

	for group := 0; group < groups && len(left) > 0; group++ {
		started := map[*applab.LibraryProcess]string{}
		for _, command := range left {
			for i := range size {
				started[s.Launch(command, fmt.Sprint(group, "-", i), s.Near)] = command
			}
		}
		s.AwaitAccepted("good", slices.Collect(maps.Keys(started)))
		time.Sleep(surveyed) // nothing tells from outside that a process has chosen to stay

		for p, command := range started {
			seen[command][nodeOf(s, p).Name]++
			p.Kill()
		}
		left = slices.DeleteFunc(left, func(command string) bool { return len(seen[command]) == len(s.Nodes) })
	}

	for _, command := range s.Commands {
		t.Logf("spread: the processes of %s use %v", applab.RuntimeOf(command), seen[command])
	}
	for _, command := range left {
		t.Errorf("the processes of %s use %v, want all nodes", applab.RuntimeOf(command), seen[command])
	}
}

// nodeOf returns the node that a process asks about a new token. No other process may ask meanwhile.
func nodeOf(s *applab.LibrarySite, p *applab.LibraryProcess) *harness.Member {
	s.T.Helper()
	var before []string
	for _, m := range s.Nodes {
		before = append(before, verdictCounts(s, m))
	}
	s.Must(p.Expect("new", revocation.Active))
	for i, m := range s.Nodes {
		if verdictCounts(s, m) != before[i] {
			return m
		}
	}
	s.T.Fatalf("%s has asked no node", p.Name)
	return nil
}

// verdictCounts returns the lines of a node's metrics that count its verdicts for libraries.
func verdictCounts(s *applab.LibrarySite, m *harness.Member) string {
	s.T.Helper()
	res, err := m.HTTP.Get("https://" + s.Hosts[m].At(7950) + "/metrics")
	s.Must(err)
	defer res.Body.Close()
	metrics, err := harness.ReadBody(res)
	s.Must(err)
	return strings.Join(slices.DeleteFunc(strings.Split(metrics, "\n"), func(line string) bool {
		return !strings.HasPrefix(line, "revokd_sync_verdicts_total")
	}), "\n")
}
