//go:build mutants

// These tests need planted switches. Run them with: go run ./test/mutants replication-rules

package sim

import (
	"fmt"
	"maps"
	"slices"
	"testing"
)

// needsRogue lists the mutants that only a run with a rogue can detect.
var needsRogue = map[string]bool{"no-meter": true, "no-bounds": true}

// Each planted bug is caught by every scenario that names it or, if none does, by a random run. test/mutants parses the
// log.
func TestMutants(t *testing.T) {
	byScript := make(map[string][]string)
	list := loadScripts(t)
	for _, name := range slices.Sorted(maps.Keys(list)) {
		for _, m := range list[name].Mutants {
			if Mutants[m] == "" {
				t.Errorf("scenario %s names the mutant %q, want a key of Mutants", name, m)
			}
			byScript[m] = append(byScript[m], name)
		}
	}

	for _, name := range slices.Sorted(maps.Keys(Mutants)) {
		t.Run(name, func(t *testing.T) {
			by := ""
			for _, script := range byScript[name] {
				r, err := list[script].Run(name)
				if err != nil || len(r.Failures) == 0 {
					t.Fatalf("scenario %s: Run() = %q, %v; want a failure and no error", script, r.Failures, err)
				}
				t.Log(script, r.Failures[0])
				by = "scenario " + byScript[name][0]
			}
			if by == "" {
				by = firstCatchingSeed(t, name)
			}
			t.Logf("%s\t%s\t%s", name, Mutants[name], by)
		})
	}
}

// firstCatchingSeed returns the first seed whose random run catches the mutant.
func firstCatchingSeed(t *testing.T, mutant string) string {
	const most = 40
	for seed := uint64(1); seed <= most; seed++ {
		if r := Run(Seeded(seed,
			Options{Clients: clientsBySeed, Mutant: mutant, Rogue: needsRogue[mutant]})); len(r.Failures) > 0 {
			t.Log(r.Failures[0])
			return fmt.Sprint("seed ", seed)
		}
	}
	t.Fatalf("Run passed for %d seeds, want a failure", most)
	return ""
}
