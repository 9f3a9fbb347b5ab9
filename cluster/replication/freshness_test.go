package replication

import (
	"testing"
	"time"
)

// When the voters change to a later configuration, FreshSince keeps its value until the new voters answer. After a
// change to a configuration that is not a successor, the value is dropped.
func TestFreshnessSurvivesChangeOfVoters(t *testing.T) {
	two, three := []string{"a", "b"}, []string{"a", "b", "c"}
	config := func(number uint64, names []string, votes bool) SetVoters {
		return SetVoters{Voters: Voters{Number: number, Hash: 8, Names: names}, Self: votes}
	}
	for _, test := range []struct {
		name string
		next SetVoters
		kept bool
	}{
		{"a voter is added", config(6, three, true), true},
		{"this node is removed", config(6, two[1:], false), true},
		{"an earlier configuration", config(4, three, true), false},
		{"another configuration with the same number", config(5, three, true), false},
		{"this node is listed with another data directory", config(6, three, false), false},
	} {
		// Both nodes become fresh under configuration 5.
		p := newPair(t, nil)
		for side := range 2 {
			p.step(side, SetVoters{Voters: Voters{Number: 5, Hash: 7, Names: two}, Self: true})
		}
		p.exchange(10 * time.Millisecond)
		want, _ := p.replicas[0].FreshSince()
		if want == never {
			t.Fatal("before the change, FreshSince() = never, want a time")
		}
		if !test.kept {
			want = never
		}

		// Only a learns of the change, so the answers of b no longer count.
		p.step(0, test.next)
		p.exchange(1100 * time.Millisecond)
		if got, _ := p.replicas[0].FreshSince(); got != want {
			t.Errorf("%s: FreshSince() = %s, want %s", test.name, got, want)
		}

		// As soon as b learns of it too, a probes b again.
		p.step(1, SetVoters{test.next.Voters, true})
		began := p.now.Mono
		p.exchange(10 * time.Millisecond)
		if got := p.replicas[0].View("b"); got < began {
			t.Errorf("%s: View(b) = %s, want at least %s", test.name, got, began)
		}
	}
}

// A sole voter is always fresh. When a second voter is added, staleness is measured from that moment.
func TestSoleVoterIsFreshUntilVoterIsAdded(t *testing.T) {
	p := newPair(t, nil)
	p.step(0, SetVoters{Voters: Voters{Number: 1, Hash: 7, Names: []string{"a"}}, Self: true})
	p.step(0, SetVoters{Voters: Voters{Number: 2, Hash: 8, Names: []string{"a", "c"}}, Self: true})
	changed := p.now.Mono
	p.exchange(10 * time.Millisecond)

	if quorum, all := p.replicas[0].FreshSince(); quorum != changed || all != changed {
		t.Errorf("FreshSince() = %s, %s; want %s for both", quorum, all, changed)
	}
}
