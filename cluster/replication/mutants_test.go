//go:build faults

package replication

import (
	"maps"
	"slices"
	"testing"
)

// mutants lists the planted bugs that the simulator cannot find, by the name of the safety rule that each disables.
var mutants = map[string]struct {
	what string // the bug
	test string // the test that guards the rule
	// holds runs that test's scenario with the mutant, and reports for each of its assertions whether it held.
	holds func(t *testing.T, mutant string) []bool
}{
	"fence-always": {
		"a node abandons its origins whenever a peer reports a clone", "TestFencingIsRateLimited",
		func(t *testing.T, mutant string) []bool { return []bool{countFences(t, mutant) == fenceBurst} },
	},
	"fenced-votes": {
		"a fenced node votes before it has reissued its records", "TestFencedNodeDoesNotVote",
		func(t *testing.T, mutant string) []bool { return []bool{!votesWhileFenced(t, mutant)} },
	},
	"hearsay": {
		"a peer may claim more records than their writer has", "TestRogueCannotAdvanceVectorOrFreshness",
		rogueDefence("hearsay"),
	},
	"hearsay-views": {
		"a non-voter's views of the voters count", "TestRogueCannotAdvanceVectorOrFreshness",
		rogueDefence("hearsay-views"),
	},
	"other-key": {
		"a node with another fingerprint key is let in", "TestIncompatiblePeerIsRejected",
		func(t *testing.T, mutant string) []bool {
			message := buildMessage(func(w *writer) {
				w.hello(hello{version: 3, keyID: 99, name: "b", boot: 1})
			})
			return []bool{newReplica(t, mutant).rejectsPeer(message)}
		},
	},
	"non-voters": {
		"everybody's acknowledgements and views count", "TestVotesCountUnderOneConfiguration",
		func(t *testing.T, mutant string) []bool {
			confirms, views := peerCountsForQuorum(t, 7, false, mutant)
			return []bool{!confirms, !views}
		},
	},
	"other-hash": {
		"acknowledgements and views count under other voters too", "TestVotesCountUnderOneConfiguration",
		func(t *testing.T, mutant string) []bool {
			confirms, views := peerCountsForQuorum(t, 8, true, mutant)
			return []bool{!confirms, !views}
		},
	},
	"raise-early": {
		"the vector rises over a gap", "TestRefusedRecordHoldsTheVector",
		func(t *testing.T, mutant string) []bool { return []bool{newPairWithRefusal(t, mutant).vectorIsAt(2)} },
	},
	"stale-doubts": {
		"a settled claim keeps the claims of other peers from being verified", "TestMajorityProceedsDuringPartition",
		func(t *testing.T, mutant string) []bool { return []bool{verifiedClaimsCase.run(t, mutant) == nil} },
	},
	"unasked": {
		"relayed records are merged without a pull", "TestRogueCannotAdvanceVectorOrFreshness", rogueDefence("unasked"),
	},
}

// rogueDefence returns a function that runs the case of TestRogueCannotAdvanceVectorOrFreshness for the named rule.
func rogueDefence(rule string) func(*testing.T, string) []bool {
	return func(t *testing.T, mutant string) []bool {
		return []bool{defences[rule](newRogueTest(t, func(c *Config) { c.Mutant = disableRule(mutant) }))}
	}
}

// Each scenario passes with all safety rules, and fails when its rule is disabled. test/mutants parses the log.
func TestMutants(t *testing.T) {
	for _, name := range slices.Sorted(maps.Keys(mutants)) {
		m := mutants[name]
		t.Run(name, func(t *testing.T) {
			for _, mutant := range []string{"", name} {
				for i, held := range m.holds(t, mutant) {
					if held != (mutant == "") {
						t.Errorf("with mutant %q, assertion %d held = %v, want %v", mutant, i, held, !held)
					}
				}
			}
			if !t.Failed() {
				t.Logf("%s\t%s\t%s", name, m.what, m.test)
			}
		})
	}
}
