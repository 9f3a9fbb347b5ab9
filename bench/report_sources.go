package main

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// source says what a run has measured, when and where. It differs between scenarios after some were repeated.
func (r result) source() string {
	return fmt.Sprintf("commit %s on %s, on %s", r.Machine.Commit, r.Date, r.Machine.Hardware)
}

// sources are numbered from 1, in this order.
func (all results) sources() []string { return distinct(all.inOrder(), result.source) }

// sourcesText names the only source, or lists them with their scenarios.
func sourcesText(all results) string {
	const shared = "Callers and servers share the cores."
	sources := all.sources()
	if len(sources) == 1 {
		return fmt.Sprintf("The benchmark measured %s. %s\n", sources[0], shared)
	}
	var b strings.Builder
	b.WriteString(shared + " Compare times only within one source:\n\n")
	for i, source := range sources {
		fmt.Fprintf(&b, "%d. %s\n", i+1, naming(source, func(s scenario) bool {
			return slices.Contains(distinct(all[s.name], result.source), source)
		})[0])
	}
	return b.String()
}

// withSources adds a column with the number of each row's source, if there are several. runs has the run of each row.
func (t table) withSources(all results, runs []result) table {
	sources := all.sources()
	if len(sources) < 2 {
		return t
	}
	t.lines[0] = append(t.lines[0], "Source")
	for i, r := range runs {
		number := "" // of a row that was not measured
		if at := slices.Index(sources, r.source()); at >= 0 {
			number = strconv.Itoa(at + 1)
		}
		t.lines[i+1] = append(t.lines[i+1], number)
	}
	return t
}
