package main

import (
	"bytes"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

func wantParts(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q is missing in\n%s", part, text)
		}
	}
}

// The README shows the committed results and nothing else, and the report has the same rows.
func TestReadme(t *testing.T) {
	all, err := readResults("results")
	if err != nil || len(all) == 0 {
		t.Fatalf("%d results: %v", len(all), err)
	}
	have, err := os.ReadFile("../README.md")
	if err != nil {
		t.Fatal(err)
	}
	want, err := withFigures(have, all)
	if err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile("results/report.md")
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(have, want) || !bytes.Contains(page, []byte(frontPage(all))) {
		t.Error("README.md or the report differs from the results: make readme-figures")
	}
}

// wholeRun is a quiet run of one commit, in which each row and each goal has its figures.
func wholeRun() []*Result {
	var all []*Result
	for pass := range passes + 1 {
		r := &Result{Scenario: "gateway", Pass: pass, Machine: Environment{Commit: "abc", CPU: "Z80", Cores: 2}}
		add := func(at address) { r.add(at[0], at[1], at[2], "us", 1, nil) }
		for _, c := range slices.Concat(firstPage(), secondPage()) {
			add(c.own)
			add(c.rival)
		}
		for _, group := range goals() {
			for _, g := range group.goals {
				add(g.figure)
				add(g.over)
			}
		}
		all = append(all, r)
	}
	return all
}

func TestWithFigures(t *testing.T) {
	got, err := withFigures([]byte("before\n"+readmeBegin+"\nstale\n"+readmeEnd+"\nafter"), wholeRun())
	if err != nil {
		t.Fatal(err)
	}
	text := string(got)
	wantParts(t, text, "before\n", "commit abc", readmePage()[0].what, "\nafter")
	if strings.Contains(text, "stale") || strings.Count(text, "| level |") != len(readmePage()) {
		t.Errorf("the old block is left, or the rows are not %d:\n%s", len(readmePage()), text)
	}
	if again, err := withFigures(got, wholeRun()); err != nil || !bytes.Equal(got, again) {
		t.Errorf("not the same when made again: %v", err)
	}
	if _, err := withFigures([]byte("no lines"), wholeRun()); err == nil {
		t.Error("a README without the lines is accepted")
	}
}

func TestWarnings(t *testing.T) {
	if list, err := warnings(wholeRun()), complete(wholeRun()); len(list) > 0 || err != nil {
		t.Fatal(list, err)
	}
	for want, spoil := range map[string]func(r *Result){
		"not of one commit:** abc, def":   func(r *Result) { r.Machine.Commit = "def" },
		"not of one machine":              func(r *Result) { r.Machine.Cores = 8 },
		"not committed:** gateway-front2": func(r *Result) { r.Machine.Commit += dirty },
		"not quiet:** gateway-front2":     func(r *Result) { r.Others = 0.2 },
		"in part:** gateway-front2":       func(r *Result) { r.Failed = []string{"broke"} },
		"A quick run":                     func(r *Result) { r.Quick = true },
		"Figures are missing":             func(r *Result) { r.Figures = r.Figures[1:] },
	} {
		all := wholeRun()
		spoil(all[2])
		wantParts(t, frontPage(all), want)
	}
}

func TestGapsAreAnError(t *testing.T) {
	first := goals()[0].goals[0]
	for what, at := range map[string]address{
		firstPage()[0].what: firstPage()[0].rival, secondPage()[0].what: secondPage()[0].own, first.what: first.figure,
	} {
		all := wholeRun()
		for _, r := range all {
			r.figure(at).Subject = "renamed"
		}
		wantParts(t, fmt.Sprint(complete(all)), what)
	}
}

// pairs makes a run of each two values: that of revokd, and that of a rival.
func pairs(unit string, values ...float64) (runs []*Result) {
	for pair := range slices.Chunk(values, 2) {
		r := new(Result)
		r.add("t", "own", "m", unit, pair[0], nil)
		r.add("t", "rival", "m", unit, pair[1], nil)
		runs = append(runs, r)
	}
	return runs
}

func TestComparisons(t *testing.T) {
	for want, runs := range map[string][]*Result{
		"| 2 us | 8 us | 4x (2x to 10x) | better |":        pairs("us", 1, 10, 2, 8, 3, 6),
		"| 2/s | 8/s | 0.25x (0.1x to 0.5x) | **worse** |": pairs("/s", 1, 10, 2, 8, 3, 6),
		"| 2x (0.9x to 2x) | level |":                      pairs("us", 10, 9, 1, 2, 1, 2),
		"| 1x (1x to 1x) | level |":                        pairs("us", 100, 102, 100, 102, 100, 102),
		"| 3x (2x to 4x) | better, **in 2 of 3 runs** |":   pairs("us", 1, 2, 1, 4, 0, 4),
		"| a check | a rival | | | | **not measured** |\n": nil,
	} {
		wantParts(t, comparisonTable([]comparison{versus("a check", "a rival", "t", "m", "own", "rival")}, runs, 3), want)
	}
}

func TestGoals(t *testing.T) {
	g, runs := quotient("g", "t", "m", "own", "rival"), pairs("us", 1, 1, 4, 2, 90, 10) // the median is 2
	for want, g := range map[string]goal{
		"| ≤ 3x | ≤ 2x | 2x | 3 | aim reached |":  g.atMost(3, 2),
		"| ≤ 3x | ≤ 1x | 2x | 3 | reached |":      g.atMost(3, 1),
		"| ≤ 1.5x |  | 2x | 3 | **missed** |":     g.atMost(1.5, 0),
		"| g |  | ≤ 1x | 2x | 3 | aim missed |":   g.aimsAtMost(1),
		"| ≥ 1x |  | 2x | 3 | reached |":          g.atLeast(1, 0),
		"| ≥ 3x | ≥ 4x | 2x | 3 | **missed** |":   g.atLeast(3, 4),
		"| ≤ 5 us |  | 4 us | 3 | reached |":      absolutely("g", "t", "m", "own", "us").atMost(5, 0),
		"| ≤ 5 us |  |  | 0 | **not measured** |": absolutely("g", "t", "m", "nobody", "us").atMost(5, 0),
	} {
		wantParts(t, goalTables([]goalGroup{{"title", []goal{g}}}, runs), want)
	}
}

func TestQuantilesOfFewCallsAreMarked(t *testing.T) {
	r, h := new(Result), histogram()
	for range 500 {
		record(h, time.Millisecond)
	}
	for _, want := range []string{"1 ms ?", "1 ms"} { // the second round makes it a thousand calls
		r.quantiles("t", "own", "ms", h, nil)
		if got := cell(r.figure(address{"t", "own", "p99"})); got != want {
			t.Errorf("%q and not %q", got, want)
		}
	}
}

func TestInfinityCostsOneFigureOnly(t *testing.T) {
	r := pairs("us", math.Inf(1), 2)[0]
	if err := r.write(t.TempDir()); err != nil || len(r.Figures) != 1 || len(r.Failed) != 1 {
		t.Errorf("%v: %+v", err, r)
	}
}

func TestJobs(t *testing.T) {
	chosen := []scenario{{name: "a", seconds: 10, frontSeconds: 1}, {name: "b", seconds: 10}, {name: "c", seconds: 20}}
	for want, o := range map[string]options{
		"[a-front1 a b a-front2 c a-front3]": {},
		"[a-front1 a-front2 a-front3]":       {front: true},
		"[a-front1 a b c]":                   {quick: true},
	} {
		if got := fmt.Sprint(jobs(chosen, o)); got != want {
			t.Errorf("%s and not %s", got, want)
		}
	}
	var total time.Duration
	for _, j := range jobs(scenarios(), options{}) {
		total += j.expected()
	}
	if total > 45*time.Minute {
		t.Errorf("a whole run is planned with %s", total)
	}
}

// -again keeps only results that nothing speaks against.
func TestJobIsDone(t *testing.T) {
	j, dir := job{scenario{name: "a"}, 2}, t.TempDir()
	if j.done(dir) {
		t.Error("done without a result")
	}
	for i, r := range []Result{{}, {Others: 0.5}, {Failed: []string{"broke"}}} {
		r.Scenario, r.Pass = j.name, j.pass
		if err := r.write(dir); err != nil {
			t.Fatal(err)
		}
		if got := j.done(dir); got != (i == 0) {
			t.Errorf("%+v: %t", r, got)
		}
	}
}

func TestTicksOfOthers(t *testing.T) {
	proc := t.TempDir()
	files := map[string]string{"stat": "cpu  9 9 9 9 9 9 9 5000 0 0\n"}
	for pid, parent := range map[int]int{1: 0, 30: 2, 40: 1, 50: 40, 60: 50} { // 50 is the scenario
		files[fmt.Sprint(pid, "/stat")] = fmt.Sprintf("%d (a) b) S %d 0 0 0 0 0 0 0 0 0 1 2 100 200 20\n", pid, parent)
	}
	for name, text := range files {
		path := filepath.Join(proc, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, want := ticksOfOthers(proc, 50), 5000+3+303; got != want {
		t.Errorf("%d and not %d", got, want)
	}
}
