//go:build mutants

// These tests need planted switches. Run them with: go run ./test/mutants replication-rules

package replication

import (
	"maps"
	"slices"
	"testing"
)

// disabledRule is the rule that the replicas of a test run without, or "".
var disabledRule string

// Without is what the planted switches ask.
func (*mapStore) Without(rule string) bool { return rule == disabledRule }

// mutants lists the planted bugs that the simulator cannot find, by the name of the safety rule that each disables.
var mutants = map[string]struct {
	what string // the bug
	test string // the test that guards the rule
	// holds runs that test's scenario, and reports for each of its assertions whether it held.
	holds func(t *testing.T) []bool
}{
	"fence-always": {
		"a node abandons its origins whenever a peer reports a clone", "TestFencingIsRateLimited",
		func(t *testing.T) []bool { return []bool{countFences(t) == fenceBurst} },
	},
	"fenced-votes": {
		"a fenced node votes before it has reissued its records", "TestFencedNodeDoesNotVote",
		func(t *testing.T) []bool { return []bool{!votesWhileFenced(t)} },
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
		func(t *testing.T) []bool {
			message := buildMessage(func(w *writer) {
				w.hello(hello{version: 3, keyID: 99, name: "b", boot: 1})
			})
			return []bool{newReplica(t).rejectsPeer(message)}
		},
	},
	"non-voters": {
		"everybody's acknowledgements and views count", "TestVotesCountUnderOneConfiguration",
		func(t *testing.T) []bool {
			confirms, views := peerCountsForQuorum(t, 7, false)
			return []bool{!confirms, !views}
		},
	},
	"other-hash": {
		"acknowledgements and views count under other voters too", "TestVotesCountUnderOneConfiguration",
		func(t *testing.T) []bool {
			confirms, views := peerCountsForQuorum(t, 8, true)
			return []bool{!confirms, !views}
		},
	},
	"raise-early": {
		"the vector rises over a gap", "TestRefusedRecordHoldsTheVector",
		func(t *testing.T) []bool { return []bool{newPairWithRefusal(t).vectorIsAt(2)} },
	},
	"stale-doubts": {
		"a settled claim keeps the claims of other peers from being verified", "TestMajorityProceedsDuringPartition",
		func(t *testing.T) []bool { return []bool{verifiedClaimsCase.run(t) == nil} },
	},
	"unasked": {
		"relayed records are merged without a pull", "TestRogueCannotAdvanceVectorOrFreshness", rogueDefence("unasked"),
	},
}

// rogueDefence returns a function that runs the case of TestRogueCannotAdvanceVectorOrFreshness for the named rule.
func rogueDefence(rule string) func(*testing.T) []bool {
	return func(t *testing.T) []bool {
		return []bool{defences[rule](newRogueTest(t, nil))}
	}
}

// Each scenario passes with all safety rules, and fails when its rule is disabled. test/mutants parses the log.
func TestMutants(t *testing.T) {
	for _, name := range slices.Sorted(maps.Keys(mutants)) {
		m := mutants[name]
		t.Run(name, func(t *testing.T) {
			defer func() { disabledRule = "" }()
			for _, mutant := range []string{"", name} {
				disabledRule = mutant
				for i, held := range m.holds(t) {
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
