package clustercmd

import (
	"regexp"
	"strings"
	"testing"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// Both status and members name a node that is down or unreachable, and say if the quorum is lost.
func TestUnreachableNodesAreNamed(t *testing.T) {
	for _, c := range []struct {
		name      string
		status    string // of n2, by gossip
		voter     bool
		connected bool
		state     string // in the table of members
		want      string
	}{
		{"connected", "alive", true, true, "ready", ""},
		{"only gossip fails", "dead", true, true, "ready", ""},
		{"a non-voter needs no session", "alive", false, false, "ready", ""},
		{"a non-voter has left", "left", false, false, "down", ""},
		{"a dead non-voter", "dead", false, false, "down", "n2 (dead)"},
		{"a dead voter", "dead", true, false, "down", "n2 (dead): no quorum"},
		{"a voter has left", "left", true, false, "down", "n2 (left): no quorum"},
		{"a voter was never seen", "unseen", true, false, "down", "n2 (unseen): no quorum"},
		{"only streams fail", "alive", true, false, "unreachable", "n2 (alive, but no stream to b:7950): no quorum"},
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
			if got := strings.TrimLeft(line, ": "); got != c.want {
				t.Errorf("%s: %s calls %q unreachable, want %q:\n%s", c.name, command, got, c.want, out)
			}
		}
		if row := `(?m)^n2 +` + c.status + ` +` + c.state + ` `; !regexp.MustCompile(row).MatchString(table.String()) {
			t.Errorf("%s: membersText printed:\n%swant a row %s", c.name, &table, row)
		}
	}
}
