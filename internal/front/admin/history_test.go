package admin

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"google.golang.org/protobuf/types/known/timestamppb"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// Paging through the audit logs of several nodes returns each line once, newest first, even if the nodes end their
// searches early at random.
func TestMergeResultsPagesThroughAllLinesNewestFirst(t *testing.T) {
	for seed := range uint64(300) {
		// Give up to four nodes a random log. A line is just its time in seconds, and the newest comes first.
		r := rand.New(rand.NewPCG(seed, 0))
		nodes := map[string][]int{}
		for i := range 1 + r.IntN(4) {
			at := 1000
			for range r.IntN(30) {
				at -= 1 + r.IntN(20)
				nodes[fmt.Sprint("n", i)] = append(nodes[fmt.Sprint("n", i)], at)
			}
		}

		time := func(i int) *timestamppb.Timestamp { return &timestamppb.Timestamp{Seconds: int64(i)} }
		// search fakes one node's search. It resumes at the index before or the time until, and returns up to most
		// lines. At each line it stops early with a chance of 1 in 5, as a node does when it has read too much.
		search := func(node, before string, until, most int) *revokdv1.AuditResponse {
			lines, from, m := nodes[node], 0, &revokdv1.AuditResponse{}
			if before != "" {
				fmt.Sscan(before, &from)
			}
			for from < len(lines) && until > 0 && lines[from] > until {
				from++
			}
			for i := from; i < len(lines) && before != cursorEnd; i++ {
				m.Back = time(lines[i])
				if len(m.GetLines()) == most || i > from && r.IntN(5) == 0 {
					m.Next = fmt.Sprint(i)
					break
				}
				m.Lines = append(m.Lines, &revokdv1.AuditLine{Node: node, Time: time(lines[i]), Place: fmt.Sprint(i + 1)})
			}
			return m
		}

		// Read all pages, with 7 lines each.
		seen, before := map[string][]int{}, ""
		last := 1001 // the time of the previous line; at first later than all lines
		for pages := 0; ; pages++ {
			from, err := parseCursor(before)
			if err != nil || pages > 1000 {
				t.Fatalf("seed %d: parseCursor for page %d: %v, want no error and at most 1000 pages", seed, pages, err)
			}
			var parts []*nodeResults
			for node := range nodes {
				until := 0
				if from.Nodes[node] == "" && !from.Until.IsZero() {
					until = int(from.Until.Unix())
				}
				parts = append(parts, &nodeResults{node: node, AuditResponse: search(node, from.Nodes[node], until, 7)})
			}
			found := &revokdv1.AuditResponse{}
			mergeResults(found, parts, from, 7)

			for _, l := range found.GetLines() {
				if at := int(l.GetTime().GetSeconds()); at > last {
					t.Fatalf("seed %d: mergeResults returned the time %d after %d, want the newest first",
						seed, at, last)
				} else {
					last = at
				}
				seen[l.GetNode()] = append(seen[l.GetNode()], last)
			}
			before = found.GetNext()
			if before == "" {
				break
			}
		}

		if !maps.EqualFunc(seen, nodes, slices.Equal) {
			t.Errorf("seed %d: mergeResults returned the lines %v, want %v", seed, seen, nodes)
		}
	}
}
