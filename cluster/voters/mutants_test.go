//go:build mutants

// These tests need planted switches. Run them with: go run ./test/mutants voters-rules

package voters

import (
	"strings"
	"testing"
)

// describe names the rules in a set.
func describe(disabled rule) (name, what string) {
	var names, whats []string
	for _, r := range rules {
		if disabled&r.rule != 0 {
			names, whats = append(names, r.name), append(whats, r.what)
		}
	}
	return strings.Join(names, "+"), strings.Join(whats, "; ")
}

// Each scripted history fails when the rules that it is meant for are disabled, and each rule has such a history.
// test/mutants parses the lines that this test logs.
func TestMutants(t *testing.T) {
	by := map[rule][]string{}
	var order []rule
	var all rule
	for _, h := range histories {
		if err := h.play(noRuleDisabled); err != nil {
			t.Fatalf("%s: play with all rules = %v, want nil", h.name, err)
		}
		for _, disabled := range h.needs {
			if err := h.play(disabled); err == nil {
				name, _ := describe(disabled)
				t.Errorf("%s: play without %s = nil, want a violation", h.name, name)
			}
			if by[disabled] == nil {
				order = append(order, disabled)
			}
			by[disabled] = append(by[disabled], h.name)
			all |= disabled
		}
	}

	for _, r := range rules {
		if all&r.rule == 0 {
			t.Errorf("no history disables %s, want at least one", r.name)
		}
	}

	for _, disabled := range order {
		name, what := describe(disabled)
		t.Run(name, func(t *testing.T) {
			t.Logf("%s\t%s\tTestHistories: %s", name, what, strings.Join(by[disabled], ", "))
		})
	}
}

// Random histories are harsh enough to find a violation when one of these rules is disabled.
func TestRandomFaultsDetectDisabledRules(t *testing.T) {
	for _, disabled := range []rule{
		ruleSameHash, ruleBootstrap, ruleSettle, rulePersist, ruleIncarnation, ruleCatchUpSameList,
	} {
		name, _ := describe(disabled)
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(1000) {
				if len(chaos(seed, disabled).errs) > 0 {
					return
				}
			}
			t.Error("1000 random histories found no violation, want at least one")
		})
	}
}
