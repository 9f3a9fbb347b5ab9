package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// pageRows are the table of docs/performance.md.
func pageRows(all results) []row {
	cached := cachedRow(all)
	return withLosses([]row{
		cached,
		farRow(pythonLibrary), farRow(nodeLibrary), farRow(javaLibrary),
		fleetRow(pythonLibrary), fleetRow(nodeLibrary), fleetRow(javaLibrary),
		remoteRow,
		{stalenessTable, accepted, revokdName, cached.other},
		logoutRow,
	}, all)
}

// readmeRows are some of pageRows. They have the language in which a new token gains least.
func readmeRows(all results) []row {
	ratio := func(l library) float64 {
		p, _ := farRow(l).shown(all) // without figures it is NaN, which is the least
		return p.ratio()
	}
	least := slices.MaxFunc(libraries, func(a, b library) int { return cmp.Compare(ratio(a), ratio(b)) })
	return []row{cachedRow(all), farRow(least), remoteRow, logoutRow}
}

func pageFigures(all results) string {
	text := "Nothing was measured.\n"
	if runs := all.ofPage().inOrder(); len(runs) > 0 {
		text = fmt.Sprintf("The benchmark measured %s.\n", runs[0].source())
	}
	return text + pageWarning(all) + "\n" + rowsTable(pageRows(all), all).markdown() + worstNeighbour(all)
}

// worstNeighbour is a paragraph about the one with the most slow logouts, and among equals the highest median. It
// names its own commit, because that scenario is measured apart.
func worstNeighbour(all results) string {
	runs := all[neighboursScenario]
	if len(runs) == 0 {
		return ""
	}
	r := runs[0]
	sick := slices.DeleteFunc(slices.Clone(r.Figures), func(f figure) bool {
		return f.Table != sickTable || f.Metric != overSecond
	})
	if len(sick) == 0 {
		return ""
	}

	of := func(f figure, m metric) float64 {
		v, _ := r.value(f.Table, f.Subject, m) // each neighbour has all figures
		return v
	}
	worst := slices.MaxFunc(sick, func(a, b figure) int {
		return cmp.Or(cmp.Compare(a.Value, b.Value), cmp.Compare(of(a, p50), of(b, p50)))
	})
	return fmt.Sprintf("\nBeside the worst of %d sick neighbours, %s, %s of logouts took over 1 s, and their median "+
		"was %s instead of %s (one run, commit %s).\n", len(sick), worst.Subject, overSecond.format(worst.Value),
		p50.format(of(worst, p50)), p50.format(of(worst, p50Alone)), r.Machine.Commit,
	) + warning(doubts(results{neighboursScenario: runs}))
}

// readmeFigures has only latencies, and so needs no column for the figure.
func readmeFigures(all results) string {
	t := rowsTable(readmeRows(all), all)
	for i, cells := range t.lines {
		t.lines[i] = slices.Delete(cells, 1, 2)
	}
	t.lines[0][0] = "Median latency"
	t.firstNumber--
	return t.markdown() + pageWarning(all)
}

func (all results) ofPage() results {
	shown := results{}
	for _, name := range pageScenarios {
		shown[name] = all[name]
	}
	return shown
}

// pageWarning is empty if all pageScenarios have run in full, on one commit and one quiet machine.
func pageWarning(all results) string {
	shown := all.ofPage()
	list := append(doubts(shown), naming("Runs are missing", func(s scenario) bool {
		return slices.Contains(pageScenarios, s.name) && len(shown[s.name]) < wholeRuns
	})...)
	if len(distinct(shown.inOrder(), result.source)) > 1 {
		list = append(list, "The rows are not of one commit and one machine.")
	}
	return warning(list)
}

// plainWords replace the terms of the report, for readers who do not know the benchmark.
var plainWords = strings.NewReplacer(
	string(p50), "median latency",
	string(accepted), "share of tokens",
	string(restart), "time to start",
	"Memory and restart, 1 M logouts "+logoutScopes[sessionShape], "A server that starts with 1 M revoked sessions",
	"Memory and restart, 1 M logouts "+logoutScopes[userShape], "A server that starts with 1 M users logged out",
	string(memory), "memory for each",
	lookupTable(largeStore, len(shapes)), "A check in a Go service, among 1 M revocations",
	lookupTable(smallStore, len(shapes)), "A check in a Go service, among 10 000 revocations",
	activeTokens.suffix, "",
	strings.TrimPrefix(singleName, revokdName), ", with an embedded node",
	farSuffix, ", 0.5 ms from the server",
	remoteTable(1)+strings.TrimPrefix(checkByRedis, revokdName), "Verifying and checking a token at the server",
	stalenessTable, "Revoked tokens that pass right after their revocation has returned",
	"A revocation to ", "A revocation reaches the last of ",
	" revocations/s", " a second",
	"Writes with fsync: ", "Revocations stored with fsync, ",
)

func inPlainWords(text string) string { return plainWords.Replace(text) }
