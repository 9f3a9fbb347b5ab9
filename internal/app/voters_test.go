package app

import (
	"fmt"
	"strings"
	"testing"
)

// The first voters of a new cluster (the nodes that count toward a quorum) come from --first-voters. With a cluster
// secret they may instead come from a --join list of at least three addresses, which the result shows as seedsVote.
// --bootstrap-expect 1 overrides both.
func TestFirstVotersComeFromFlagOrJoinList(t *testing.T) {
	for _, c := range []struct {
		names, join string // --first-voters and --join
		expect      int    // --bootstrap-expect
		secret, dev bool
		want        string // BootstrapExpect, FirstVoters and SeedsVote, or the start of the error
	}{
		{names: "a b c", want: "expect=3 voters=[a b c] seedsVote=false"},
		{names: "a b c", expect: 3, want: "expect=3 voters=[a b c] seedsVote=false"},
		{names: "a b c", expect: 1, want: "expect=1 voters=[] seedsVote=false"},
		{names: "a", want: "expect=1 voters=[a] seedsVote=false"},
		{names: "a b", join: "a:1 b:1 c:1", secret: true, want: "expect=2 voters=[a b] seedsVote=false"},
		{join: "a:1 b:1 c:1", secret: true, want: "expect=3 voters=[] seedsVote=true"},
		{join: "a:1 b:1 c:1", secret: true, expect: 3, want: "expect=3 voters=[] seedsVote=true"},
		{join: "a:1 b:1 c:1", secret: true, expect: 1, want: "expect=1 voters=[] seedsVote=false"},
		{join: "a:1 b:1", secret: true, want: "expect=0 voters=[] seedsVote=false"},
		{join: "a:1 b:1 dns+c:1", secret: true, want: "expect=0 voters=[] seedsVote=false"},
		{join: "a:1 b:1 c:1", want: "expect=0 voters=[] seedsVote=false"}, // without a secret, --join names no voters
		{join: "a:1 b:1 c:1", expect: 3, want: "expect=3 voters=[] seedsVote=false"},
		{names: "a b c", expect: 2, want: "--bootstrap-expect, --first-voters: conflict"},
		{names: "a b a", want: "--first-voters: conflict: a name occurs twice"},
		{names: "a:7956 b:7956", want: "--first-voters: malformed"},
		{names: "a b", dev: true, want: "--first-voters: conflict: nodes with --dev"},
	} {
		cfg := AgentConfig{Dev: c.dev}
		k := &cfg.Cluster
		k.FirstVoters = strings.Fields(c.names)
		k.Gossip.Seeds = strings.Fields(c.join)
		k.BootstrapExpect, k.SeedsVote = c.expect, c.secret

		err := cfg.chooseFirstVoters()
		got := fmt.Sprintf("expect=%d voters=%v seedsVote=%t", k.BootstrapExpect, k.FirstVoters, k.SeedsVote)
		if err != nil {
			got = err.Error()
		}
		if !strings.HasPrefix(got, c.want) {
			t.Errorf("chooseFirstVoters() with %+v gives %q, want %q", c, got, c.want)
		}
	}
}
