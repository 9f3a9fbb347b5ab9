package node

import (
	"strings"
	"testing"
)

// A cluster warns if the failure of one more voter would lose the quorum. A single voter does not warn, and neither
// does a cluster that has lost its quorum already.
func TestWarnsWhenOneMoreFailureLosesQuorum(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		voters, down int
		want         string // the beginning of the warning
	}{
		{1, 0, ""},
		{2, 0, "two voters acknowledge a write from one disk"},
		{3, 0, ""},
		{3, 1, "one more failure loses the quorum: only 2 of 3"},
		{3, 2, ""}, // the quorum is lost already
		{4, 1, "one more failure loses the quorum: only 3 of 4"},
		{5, 1, ""},
	} {
		inVirtualTime(t, func(t *testing.T) {
			names := []string{"a", "b", "c", "d", "e"}[:c.voters]
			m := newVotingMesh(t, names, c.voters)
			for _, name := range names[c.voters-c.down:] {
				m.stops[name]()
			}
			m.waitUntil("a has lost their sessions", func() bool {
				return len(m.nodes["a"].Peers()) == c.voters-c.down-1
			})

			got := strings.Join(m.nodes["a"].Warnings(), "; ")
			if !strings.HasPrefix(got, c.want) || (got == "") != (c.want == "") {
				t.Errorf("Warnings() with %d of %d voters down = %q, want %q", c.down, c.voters, got, c.want)
			}
		})
	}
}
