package main

import (
	"slices"
	"strings"
	"testing"
)

// filterRuns returns a run of the library's filter scenario for each triple of latencies: Redis, revokd, the filter.
func filterRuns(l library, values ...float64) (runs []result) {
	for times := range slices.Chunk(values, 3) {
		var r result
		for i, name := range []string{redisName, revokdName, filterName} {
			r.add(l.filterFarTable(), name, p50, times[i])
		}
		runs = append(runs, r)
	}
	return runs
}

// The page shows a library with and without its filter, both from the run in which the filter has its median ratio.
func TestFilterRowIsOfOneRun(t *testing.T) {
	all := results{"java-filter": filterRuns(javaLibrary, 10, 20, 1, 10, 40, 2, 10, 30, 5)}
	got := pageFigures(pageRows(all), all)
	if want := "| Redis | 10 s | 40 s, **4x worse** | 2 s, 5x better |"; !strings.Contains(got, want) {
		t.Errorf("pageFigures =\n%s\nwant %s in it", got, want)
	}
}

// The README shows the filter of the language in which it gains least.
func TestReadmeShowsLeastFilterGain(t *testing.T) {
	all := results{
		"python-filter": filterRuns(pythonLibrary, 10, 20, 1),
		"node-filter":   filterRuns(nodeLibrary, 10, 20, 3),
		"java-filter":   filterRuns(javaLibrary, 10, 20, 2),
	}
	got := slices.DeleteFunc(readmeRows(all), func(w row) bool { return w.own != filterName })
	if want := []row{filterRow(nodeLibrary.filterFarTable(), p50)}; !slices.Equal(got, want) {
		t.Errorf("readmeRows has %v about the filter, want %v", got, want)
	}
}

// The longer good tokens pass in an outage, the better.
func TestOutageGoalIsALowerBound(t *testing.T) {
	for seconds, want := range map[float64]string{29: "reached", 0: "**missed**"} {
		var r result
		r.add(javaLibrary.lostNodeTable(), filterName, serves, seconds)
		r.add(javaLibrary.lostNodeTable(), goClientName, serves, 30)

		all := results{"herd": {r}}
		lines := goalsTable(filterGoals(all), all).lines
		if len(lines) != 2 || lines[1][len(lines[1])-1] != want {
			t.Errorf("goalsTable(%g s beside 30 s) = %q, want %s", seconds, lines[1:], want)
		}
	}
}
