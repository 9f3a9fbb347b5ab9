package cluster

import (
	"errors"
	"testing"
)

// A key is used when all have it, and removed when nobody encrypts with it; who does not answer may lack it, or seal with it.
func TestMayChangeGossipKeys(t *testing.T) {
	ring := func(node string, ids ...string) NodeKeys { return NodeKeys{Node: node, IDs: ids} }
	silent := NodeKeys{Node: "n3", Err: errors.New("refused")}
	type rings = []NodeKeys
	for name, c := range map[string]struct {
		rings       rings
		use, remove string // why not
	}{
		"all have it and nobody uses it": {rings{ring("n1", "old", "new"), ring("n2", "old", "new")}, "", ""},
		"one uses it":                    {rings{ring("n1", "new", "old"), ring("n2", "old", "new")}, "", "n1 encrypts with it"},
		"all use it":                     {rings{ring("n1", "new"), ring("n2", "new", "old")}, "", "n1 encrypts with it; n2 encrypts with it"},
		"one lacks it":                   {rings{ring("n1", "old", "new"), ring("n2", "old")}, "n2 lacks it", ""},
		"nobody has it":                  {rings{ring("n1", "old"), ring("n2")}, ErrUnknownKey.Error(), ErrUnknownKey.Error()},
		"one does not answer":            {rings{ring("n1", "old", "new"), ring("n2", "old", "new"), silent}, "n3 does not answer: refused", "n3 does not answer: refused"},
		"a voter is not listed":          {rings{ring("n1", "old", "new")}, "n2 is a voter and missing", "n2 is a voter and missing"},
		"many lack it": {
			rings{ring("n1", "new"), ring("n2"), ring("c"), ring("d"), ring("e"), ring("f"), ring("g"), ring("h"), ring("i"), ring("j"), ring("k")},
			"n2 lacks it; c lacks it; d lacks it; e lacks it; f lacks it; g lacks it; h lacks it; i lacks it; 2 more", "n1 encrypts with it",
		},
	} {
		for remove, want := range map[bool]string{false: c.use, true: c.remove} {
			got := ""
			if err := checkKeyChange(c.rings, []string{"n1", "n2"}, "new", remove); err != nil {
				got = err.Error()
				if reason, ok := errors.AsType[*ReasonError](err); ok {
					got = reason.Why
				}
			}
			if got != want {
				t.Errorf("%s, remove %t: %q, want %q", name, remove, got, want)
			}
		}
	}
}

// A member is gone when it is dead for a node that has no session with it, and does not vote.
func TestPresent(t *testing.T) {
	for name, c := range map[string]struct {
		seen Seen
		why  string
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
			t.Errorf("%s: %q, want %q", name, why, c.why)
		}
	}
}
