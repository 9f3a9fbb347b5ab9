package replication

import (
	"testing"
	"time"
)

// A view outlasts a change to a later list of voters, but grows no younger until that list has answered.
func TestViewOutlastsAChangeOfVoters(t *testing.T) {
	two, three := []string{"a", "b"}, []string{"a", "b", "c"}
	for _, test := range []struct {
		name string
		next SetVoters
		kept bool
	}{
		{"a voter is added", SetVoters{Voters{6, 8, three}, true}, true},
		{"this node is removed", SetVoters{Voters{6, 8, two[1:]}, false}, true},
		{"an earlier list", SetVoters{Voters{4, 8, three}, true}, false},
		{"another list with the same number", SetVoters{Voters{5, 8, three}, true}, false},
		{"a list with another directory of this node", SetVoters{Voters{6, 8, three}, false}, false},
	} {
		p := newPair(t, nil)
		for side := range 2 {
			p.step(side, SetVoters{Voters{5, 7, two}, true})
		}
		p.exchange(10 * time.Millisecond)
		want, _ := p.r[0].FreshSince()
		if want == never {
			t.Fatal("no view")
		}
		if !test.kept {
			want = never
		}
		p.step(0, test.next)
		p.exchange(1100 * time.Millisecond)
		if got, _ := p.r[0].FreshSince(); got != want {
			t.Errorf("%s: fresh since %s, want %s", test.name, got, want)
		}
		p.step(1, SetVoters{test.next.Voters, true})
		began := p.now.Mono
		p.exchange(10 * time.Millisecond)
		if got := p.r[0].View("b"); got < began {
			t.Errorf("%s: the peer is not asked again when it has the list too", test.name)
		}
	}
}

// The only voter needs no view. When it gets company, its view is as old as that moment.
func TestLoneVoterGetsCompany(t *testing.T) {
	p := newPair(t, nil)
	p.step(0, SetVoters{Voters{1, 7, []string{"a"}}, true})
	p.step(0, SetVoters{Voters{2, 8, []string{"a", "c"}}, true})
	changed := p.now.Mono
	p.exchange(10 * time.Millisecond)
	if quorum, all := p.r[0].FreshSince(); quorum != changed || all != changed {
		t.Errorf("fresh since %s and %s, want %s", quorum, all, changed)
	}
}
