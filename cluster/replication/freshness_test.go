package replication

import (
	"testing"
	"time"
)

// FreshSince is the time as of which a replica has all records of a majority of the voters. When the voters change to
// a later configuration, it keeps its value until the new voters answer. After a change to a configuration that is not
// a successor, the value is dropped.
func TestFreshnessSurvivesChangeOfVoters(t *testing.T) {
	two, three := []string{"a", "b"}, []string{"a", "b", "c"}
	config := func(number uint64, names []string) Voters {
		return Voters{Number: number, Hash: otherVotersHash, Names: names}
	}
	for _, test := range []struct {
		name string
		next SetVoters // replaces configuration 5
		kept bool      // FreshSince should keep its value
	}{
		{name: "a voter is added", next: SetVoters{Voters: config(6, three), Self: true}, kept: true},
		{name: "this node is removed", next: SetVoters{Voters: config(6, []string{"b"}), Self: false}, kept: true},
		{name: "an earlier configuration", next: SetVoters{Voters: config(4, three), Self: true}},
		{name: "another configuration with the same number", next: SetVoters{Voters: config(5, three), Self: true}},
		{
			name: "this node is listed with another data directory",
			next: SetVoters{Voters: config(6, three), Self: false},
		},
	} {
		// Both nodes become fresh under configuration 5.
		p := newPair(t, nil)
		for side := range 2 {
			p.step(side, SetVoters{Voters: Voters{Number: 5, Hash: testVotersHash, Names: two}, Self: true})
		}
		p.exchange(10 * time.Millisecond)
		want, _ := p.replicas[nodeA].FreshSince()
		if want == never {
			t.Fatal("before the change, FreshSince() = never, want a time")
		}
		if !test.kept {
			want = never
		}

		// Only a learns of the change, so the answers of b no longer count.
		p.step(nodeA, test.next)
		p.exchange(1100 * time.Millisecond) // longer than the probe interval
		if got, _ := p.replicas[nodeA].FreshSince(); got != want {
			t.Errorf("%s: FreshSince() = %s, want %s", test.name, got, want)
		}

		// As soon as b learns of it too, its answers count again. View(b), the time as of which a has all records of b,
		// then advances.
		p.step(nodeB, SetVoters{Voters: test.next.Voters, Self: true})
		began := p.now.Mono
		p.exchange(10 * time.Millisecond)
		if got := p.replicas[nodeA].View("b"); got < began {
			t.Errorf("%s: View(b) = %s, want at least %s", test.name, got, began)
		}
	}
}

// A sole voter is always fresh. When a second voter is added, staleness is measured from that moment.
func TestSoleVoterIsFreshUntilVoterIsAdded(t *testing.T) {
	p := newPair(t, nil)
	// Node a is the only voter, and then adds c, which is not connected and so never answers.
	p.step(nodeA, SetVoters{Voters: Voters{Number: 1, Hash: testVotersHash, Names: []string{"a"}}, Self: true})
	p.step(nodeA, SetVoters{Voters: Voters{Number: 2, Hash: otherVotersHash, Names: []string{"a", "c"}}, Self: true})
	changed := p.now.Mono
	p.exchange(10 * time.Millisecond)

	if quorum, all := p.replicas[nodeA].FreshSince(); quorum != changed || all != changed {
		t.Errorf("FreshSince() = %s, %s; want %s for both", quorum, all, changed)
	}
}
