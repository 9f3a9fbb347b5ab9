package sim

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func loadScripts(t *testing.T) map[string]Script {
	files, err := filepath.Glob("testdata/scenarios/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("Glob() = %v, %v; want some scenario files", files, err)
	}

	list := make(map[string]Script)
	for _, name := range files {
		b, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		list[strings.TrimSuffix(filepath.Base(name), ".txt")] = ParseScript(string(b))
	}
	return list
}

// Each script in testdata/scenarios runs without violating a guarantee. TestMutants runs them with planted bugs.
func TestGuaranteesHoldInScriptedScenarios(t *testing.T) {
	t.Parallel()
	for name, s := range loadScripts(t) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r, err := s.Run("")
			if err != nil || len(r.Failures) > 0 {
				t.Fatalf("Run() = %q, %v; want no failures", r.Failures, err)
			}
		})
	}
}
