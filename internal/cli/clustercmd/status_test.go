package clustercmd

import (
	"strings"
	"testing"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

func TestStatusWarnsOfUnreachableVoters(t *testing.T) {
	type status = revokdv1.ReplicationStatus
	for name, c := range map[string]struct {
		status *status
		want   string
	}{
		"all connected":      {&status{Votes: true, Peers: 2}, ""},
		"with a non-voter":   {&status{Votes: true, Peers: 3}, ""},
		"one down":           {&status{Votes: true, Peers: 1}, "1 voter (see revokd members)"},
		"asked at non-voter": {&status{Peers: 2}, "1 voter (see revokd members)"},
		"two down":           {&status{Votes: true}, "2 voters (see revokd members): no quorum, so logouts fail"},
	} {
		c.status.VotersNumber, c.status.Voters = 1, []string{"n1", "n2", "n3"}
		var out strings.Builder
		statusText(&out, &revokdv1.StatusResponse{Ready: true, Replication: c.status})
		summary, _, _ := strings.Cut(out.String(), "\n\n")
		if _, got, _ := strings.Cut(summary, "\nunreachable    at least "); got != c.want {
			t.Errorf("%s: got %q, want %q in\n%s", name, got, c.want, summary)
		}
	}
}
