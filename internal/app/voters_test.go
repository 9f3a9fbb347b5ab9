package app

import (
	"fmt"
	"strings"
	"testing"
)

func TestNameVoters(t *testing.T) {
	for _, c := range []struct {
		names, join string
		expect      int
		secret, dev bool
		want        string // number, names, and whether --join names them; or the error
	}{
		{names: "a b c", want: "3 [a b c] false"},
		{names: "a b c", expect: 3, want: "3 [a b c] false"},
		{names: "a b c", expect: 1, want: "1 [] false"},
		{names: "a", want: "1 [a] false"},
		{names: "a b", join: "a:1 b:1 c:1", secret: true, want: "2 [a b] false"},
		{join: "a:1 b:1 c:1", secret: true, want: "3 [] true"},
		{join: "a:1 b:1 c:1", secret: true, expect: 3, want: "3 [] true"},
		{join: "a:1 b:1 c:1", secret: true, expect: 1, want: "1 [] false"},
		{join: "a:1 b:1", secret: true, want: "0 [] false"},
		{join: "a:1 b:1 dns+c:1", secret: true, want: "0 [] false"},
		{join: "a:1 b:1 c:1", want: "0 [] false"}, // such a node has always only joined
		{join: "a:1 b:1 c:1", expect: 3, want: "3 [] false"},
		{names: "a b c", expect: 2, want: "--bootstrap-expect, --first-voters: conflict"},
		{names: "a b a", want: "--first-voters: conflict: a name occurs twice"},
		{names: "a:7956 b:7956", want: "--first-voters: malformed"},
		{names: "a b", dev: true, want: "--first-voters: conflict: nodes with --dev"},
	} {
		cfg := AgentConfig{Dev: c.dev}
		k := &cfg.Cluster
		k.FirstVoters, k.Gossip.Seeds = strings.Fields(c.names), strings.Fields(c.join)
		k.BootstrapExpect, k.SeedsVote = c.expect, c.secret
		err := cfg.chooseFirstVoters()
		got := fmt.Sprint(k.BootstrapExpect, k.FirstVoters, k.SeedsVote)
		if err != nil {
			got = err.Error()
		}
		if !strings.HasPrefix(got, c.want) {
			t.Errorf("%+v: %s", c, got)
		}
	}
}
