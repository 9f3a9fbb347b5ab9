package cluster

import (
	"errors"
	"testing"
)

// A key may become primary only if all members have it, and may be removed only if none encrypts with it. A member that
// cannot be asked prevents both.
func TestKeyChangeMustBeSafeForAllMembers(t *testing.T) {
	// ring lists a node's keys. The first is the primary key, with which the node encrypts.
	ring := func(node string, ids ...string) NodeKeys { return NodeKeys{Node: node, IDs: ids} }
	silent := NodeKeys{Node: "n3", Err: errors.New("refused")}
	type rings = []NodeKeys

	for name, c := range map[string]struct {
		rings             rings
		useErr, removeErr string // why the key "new" may not be used, or removed; empty if it may
	}{
		"all have it and nobody uses it": {rings: rings{ring("n1", "old", "new"), ring("n2", "old", "new")}},
		"one uses it": {
			rings:     rings{ring("n1", "new", "old"), ring("n2", "old", "new")},
			removeErr: "n1 encrypts with it",
		},
		"all use it": {
			rings:     rings{ring("n1", "new"), ring("n2", "new", "old")},
			removeErr: "n1 encrypts with it; n2 encrypts with it",
		},
		"one lacks it": {
			rings:  rings{ring("n1", "old", "new"), ring("n2", "old")},
			useErr: "n2 lacks it",
		},
		"nobody has it": {
			rings:     rings{ring("n1", "old"), ring("n2")},
			useErr:    ErrUnknownKey.Error(),
			removeErr: ErrUnknownKey.Error(),
		},
		"one does not answer": {
			rings:     rings{ring("n1", "old", "new"), ring("n2", "old", "new"), silent},
			useErr:    "n3 does not answer: refused",
			removeErr: "n3 does not answer: refused",
		},
		"a voter is not listed": {
			rings:     rings{ring("n1", "old", "new")},
			useErr:    "n2 is a voter and missing",
			removeErr: "n2 is a voter and missing",
		},
		"many lack it": {
			rings: rings{
				ring("n1", "new"), ring("n2"), ring("c"), ring("d"), ring("e"), ring("f"), ring("g"), ring("h"),
				ring("i"), ring("j"), ring("k"),
			},
			useErr: "n2 lacks it; c lacks it; d lacks it; e lacks it; f lacks it; g lacks it; h lacks it; " +
				"i lacks it; 2 more",
			removeErr: "n1 encrypts with it",
		},
	} {
		for remove, want := range map[bool]string{false: c.useErr, true: c.removeErr} {
			got := ""
			voters := []string{"n1", "n2"}
			if err := checkKeyChange(c.rings, voters, "new", remove); err != nil {
				got = err.Error()
				if reason, ok := errors.AsType[*ReasonError](err); ok {
					got = reason.Why
				}
			}
			if got != want {
				t.Errorf("%s: checkKeyChange(remove=%t) = %q, want %q", name, remove, got, want)
			}
		}
	}
}

// A member counts as gone, and may be forgotten, only if it is not running, has no replication session and is not a
// voter.
func TestMemberIsPresentWhileAliveConnectedOrAVoter(t *testing.T) {
	for name, c := range map[string]struct {
		seen Seen
		why  string // empty if the member is gone
	}{
		"dead":               {Seen{Status: "dead"}, ""},
		"left":               {Seen{Status: "left"}, ""},
		"alive":              {Seen{Status: "alive", Voter: true}, "alive"},
		"suspect":            {Seen{Status: "suspect"}, "suspect"},
		"of a later version": {Seen{Status: "asleep"}, "asleep"},
		"connected":          {Seen{Status: "dead", Connected: true, Voter: true}, "connected"},
		"a dead voter": {
			Seen{Status: "dead", Voter: true}, "a voter (add another first, then: revokd voters remove n2)",
		},
		"a voter unlisted": {Seen{Voter: true}, "a voter (add another first, then: revokd voters remove n2)"},
		"not known":        {Seen{}, ""},
	} {
		if why := c.seen.whyPresent("n2"); why != c.why {
			t.Errorf("%s: whyPresent() = %q, want %q", name, why, c.why)
		}
	}
}
