package clustercmd

import (
	"regexp"
	"strings"
	"testing"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// Both "revokd status" and "revokd members" name a node that is down or unreachable, and say if the quorum is lost.
// Each case is the output of n1 about its only peer, n2. If n2 is a voter, a quorum needs both nodes.
func TestUnreachableNodesAreNamed(t *testing.T) {
	for _, c := range []struct {
		name            string
		status          string // what gossip reports about n2
		voter           bool   // n2 is a voter
		connected       bool   // n1 has a replication stream to n2
		wantState       string // the STATE column of n2 in the table of members
		wantUnreachable string // the text of the "unreachable" line, or "" if there should be none
	}{
		{name: "connected", status: "alive", voter: true, connected: true, wantState: "ready"},
		{name: "only gossip fails", status: "dead", voter: true, connected: true, wantState: "ready"},
		{name: "a non-voter needs no stream", status: "alive", wantState: "ready"},
		{name: "a non-voter has left", status: "left", wantState: "down"},
		{name: "a dead non-voter", status: "dead", wantState: "down", wantUnreachable: "n2 (dead)"},
		{name: "a dead voter", status: "dead", voter: true, wantState: "down", wantUnreachable: "n2 (dead): no quorum"},
		{
			name: "a voter has left", status: "left", voter: true, wantState: "down",
			wantUnreachable: "n2 (left): no quorum",
		},
		{
			name: "a voter was never seen", status: "unseen", voter: true, wantState: "down",
			wantUnreachable: "n2 (unseen): no quorum",
		},
		{
			name: "only streams fail", status: "alive", voter: true, wantState: "unreachable",
			wantUnreachable: "n2 (alive, but no stream to b:7950): no quorum",
		},
	} {
		members := &revokdv1.MembersResponse{
			Voters: &revokdv1.Voters{Number: 1, Names: []string{"n1"}},
			Members: []*revokdv1.Member{
				{Name: "n1", Status: "alive", State: "ready", Self: true, Voter: true},
				{
					Name: "n2", Status: c.status, State: "ready", Voter: c.voter, Connected: c.connected,
					ApiAddr: "b:7950",
				},
			},
		}
		if c.voter {
			members.Voters.Names = []string{"n1", "n2"}
		}

		var status, table strings.Builder
		printStatus(&status, &revokdv1.StatusResponse{Ready: true}, members)
		printMembers(&table, members)
		for command, out := range map[string]string{"status": status.String(), "members": table.String()} {
			_, rest, _ := strings.Cut(out, "\nunreachable")
			line, _, _ := strings.Cut(rest, "\n")
			if got := strings.TrimLeft(line, ": "); got != c.wantUnreachable {
				t.Errorf("%s: %s calls %q unreachable, want %q:\n%s", c.name, command, got, c.wantUnreachable, out)
			}
		}

		// The table of members also shows n2's state in its row.
		row := `(?m)^n2 +` + c.status + ` +` + c.wantState + ` `
		if !regexp.MustCompile(row).MatchString(table.String()) {
			t.Errorf("%s: printMembers printed:\n%swant a row %s", c.name, &table, row)
		}
	}
}
