package node

import (
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/shared/health"
)

// A cluster warns if the failure of one more voter would lose the quorum. A single voter does not warn, and neither
// does a cluster that has lost its quorum already.
func TestWarnsWhenOneMoreFailureLosesQuorum(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		voters, down int
		want         string // the beginning of the warning; empty: none
	}{
		{voters: 1, down: 0, want: ""}, // a single voter is the operator's choice
		{voters: 2, down: 0, want: "two voters lose the quorum if either fails"},
		{voters: 3, down: 0, want: ""},
		{voters: 3, down: 1, want: "one more failure loses the quorum: only 2 of 3"},
		{voters: 3, down: 2, want: ""}, // the quorum is lost already
		{voters: 4, down: 1, want: "one more failure loses the quorum: only 3 of 4"},
		{voters: 5, down: 1, want: ""}, // one more may fail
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

			if got := len(m.nodes["a"].health.List().Of(health.VoterMissing)) > 0; got != (c.voters == 5) {
				t.Errorf("voter_missing with %d of %d voters down = %t, want %t", c.down, c.voters, got, !got)
			}
			risks := m.nodes["a"].health.List().Of(health.OneVoter, health.TwoVoters, health.QuorumAtRisk)
			got := strings.Join(risks.Lines(), "; ")
			if !strings.HasPrefix(got, c.want) || (got == "") != (c.want == "") {
				t.Errorf("conditions with %d of %d voters down = %q, want %q", c.down, c.voters, got, c.want)
			}
		})
	}
}
