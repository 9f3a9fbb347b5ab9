package voters

import "testing"

// catchUp reports that each letter of names has caught up with each letter of with.
func (n *scriptedNode) catchUp(names, with string) {
	for _, v := range configOf(names).Voters {
		n.step(CaughtUp{v.Name, v.Incarnation, n.Hash(), configOf(with).Voters})
	}
}

// withSilent returns the successor of c in which the named voter is silent.
func withSilent(c Config, name string) Config {
	return c.with(Voter{Name: name, Incarnation: inc(name[0]), Silent: true})
}

// A list settles when a majority has each caught up with a majority. The silent E counts on neither side.
func TestSettlingNeedsAMajorityOnBothSides(t *testing.T) {
	for _, test := range []struct {
		names, with string
		want        bool
	}{
		{"ABC", "ABC", true},
		{"AB", "ABCDE", false},
		{"ABE", "ABCDE", false},
		{"ABX", "ABCDE", false},
		{"ABC", "AB", false},
		{"ABC", "ABE", false},
	} {
		n := newScriptedNode(t, Config{})
		n.hear("B", withSilent(configOf("ABCDE"), "E"))
		n.catchUp(test.names, test.with)
		n.restart()
		if got := n.Status().Settled; got != test.want {
			t.Errorf("Settled after %s caught up with %s = %t, want %t", test.names, test.with, got, test.want)
		}
	}
}

// A node takes a peer's word that their list has settled, but not its word about another list.
func TestSettlingIsLearnedFromPeersWithTheSameList(t *testing.T) {
	old := configOf("ABCD")
	c := old.without("D")
	n := newScriptedNode(t, old)
	n.hear("BC", c)
	n.receive("D", message{kind: kindHello, cur: old, settled: true})
	if n.Status().Settled {
		t.Fatal("Settled before a peer says so = true, want false")
	}

	n.receive("B", message{kind: kindHello, settled: true})
	n.restart()
	if !n.Status().Settled {
		t.Error("Settled after a peer says so = false, want true")
	}
}

// A silent voter asks for its vote once it has caught up with enough others to overlap every majority.
func TestSilentVoterCatchesUpWithEveryMajority(t *testing.T) {
	for size, need := range map[int]int{3: 2, 4: 2, 5: 3, 6: 3} {
		n := newScriptedNode(t, withSilent(configOf("ABCDEF"[:size]), "A"))
		for i, name := range letters(need + 1) {
			n.catchUp("A", name)
			if got, want := n.step(Tick{}).has(kindPrepare), i == need; got != want {
				t.Errorf("%d voters, caught up with %d others: Tick begins a ballot = %t, want %t", size, i, got, want)
			}
		}
	}
}

// Both steps back to a vote give a list that is settled at once, so they must begin from a settled one.
func TestNewIncarnationWaitsForASettledList(t *testing.T) {
	for name, entry := range map[string]Voter{
		"not recorded": {Name: "A", Incarnation: inc(9)},
		"silent":       {Name: "A", Incarnation: inc('A'), Silent: true},
	} {
		t.Run(name, func(t *testing.T) {
			n := newScriptedNode(t, Config{})
			n.hear("BC", configOf("BC").with(entry))
			n.catchUp("A", "BC")
			if sent := n.step(Tick{}); sent.has(kindPrepare) {
				t.Fatalf("Step(Tick) under an unsettled list sent %v, want no prepare request", sent)
			}

			n.catchUp("BC", "BC")
			n.nextPrepare()
		})
	}
}

// A removal waits if the voters that remain, without the silent ones, would be no majority.
func TestRemovalLeavesAQuorum(t *testing.T) {
	for names, want := range map[string]bool{"ABC": false, "ABCD": true, "ABCDE": true} {
		n := newScriptedNode(t, withSilent(configOf(names), "B"))
		if got := n.step(Propose{Op: Remove, Name: "C", Until: 9000}, Tick{}).has(kindPrepare); got != want {
			t.Errorf("%v: removal of C begins = %t, want %t", n.Config(), got, want)
		}
	}
}

// After a loss a record may be on only one survivor, so the list must settle before it can change again.
func TestAcceptLossLeavesTheListUnsettled(t *testing.T) {
	n := newScriptedNode(t, configOf("ABCDE"))
	stepAndCheckResult(t, n.Machine, AcceptLoss{Names: []string{"C", "D", "E"}}, nil)
	checkList(t, "Config()", n.Config(), Config{Losses: 1, Number: 2, Voters: configOf("AB").Voters})
	if n.Status().Settled {
		t.Error("Settled = true, want false")
	}
}

// AcceptLoss gives a silent voter its vote only if no voter is left to catch up with.
func TestAcceptLossOnASilentVoter(t *testing.T) {
	for _, test := range []struct {
		lost  []string
		votes bool
	}{
		{[]string{"D"}, false},
		{[]string{"B", "C", "D"}, true},
		{[]string{"A", "B", "C", "D"}, true},
	} {
		n := newScriptedNode(t, withSilent(configOf("ABCD"), "A"))
		stepAndCheckResult(t, n.Machine, AcceptLoss{Names: test.lost}, nil)
		if got := n.Votes(); got != test.votes {
			t.Errorf("Votes() after the loss of %v = %t, want %t", test.lost, got, test.votes)
		}
	}
}

// On a restored node AcceptLoss continues the list of the backup, with the new directory in place of the old one.
func TestAcceptLossAfterARestore(t *testing.T) {
	n := restoredNode(t)
	stepAndCheckResult(t, n.Machine, AcceptLoss{Names: []string{"A"}}, ErrNotVoter)
	stepAndCheckResult(t, n.Machine, AcceptLoss{Names: []string{"C"}}, nil)
	checkList(t, "Config()", n.Config(), Config{Losses: 1, Number: 2, Voters: []Voter{n.self, voterNamed("B")}})
}

// On an empty node AcceptLoss would make a list that outranks that of the cluster.
func TestAcceptLossWithoutAListIsRefused(t *testing.T) {
	stepAndCheckResult(t, newScriptedNode(t, Config{}).Machine, AcceptLoss{}, ErrNoConfig)
}

// TooFew tells the operator to accept a loss, so it must not be set while a majority is left.
func TestTooFewMeansThatNoMajorityIsLeft(t *testing.T) {
	n := newScriptedNode(t, withSilent(configOf("ABCDE"), "E"))
	n.step(PeerSeen{"B", inc('B')}, PeerSeen{"D", inc(9)})
	if n.Status().TooFew {
		t.Error("TooFew with three of five voters = true, want false")
	}

	n.step(PeerSeen{"C", inc(9)})
	if !n.Status().TooFew {
		t.Error("TooFew with two of five voters = false, want true")
	}
}
