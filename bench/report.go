package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// published is the directory of the results that the manual shows.
const published = "bench/results"

// reportFiles returns the report and its plots, by their file names.
func reportFiles(all results) map[string]string {
	files := map[string]string{}
	var b strings.Builder
	fmt.Fprintf(&b, "# Benchmark report\n\n%s\n", provenance(all))
	fmt.Fprintf(&b, "## Summary\n\n%s\n", pageFigures(all))
	for _, group := range goalGroups {
		if t := goalsTable(group.goals, all); len(t.lines) > 1 {
			fmt.Fprintf(&b, "## %s\n\n%s\n", group.title, t.markdown())
		}
	}
	b.WriteString("The sections below have all figures of each scenario. A cell lists the runs in their order.\n")
	for _, s := range scenarios {
		if len(all[s.name]) == 0 {
			continue
		}
		first := all[s.name][0]
		fmt.Fprintf(&b, "\n## %s\n\nSource: %s. Software: %s.\n", s.name, first.source(), first.Machine.Software)
		if svg := plotOf(s.name, all); svg != "" {
			files[s.name+".svg"] = svg
			fmt.Fprintf(&b, "\n![A plot of the figures below](%s.svg)\n", s.name)
		}
		for _, t := range figureTables(all[s.name]) {
			b.WriteString("\n" + t.markdown())
		}
	}
	files["report.md"] = b.String()
	return files
}

func writeReport(dir string) (results, error) {
	all, err := readResults(dir)
	if err != nil {
		return nil, err
	}
	for name, text := range reportFiles(all) {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644))
	}
	return all, err
}

// summary is the report for a terminal, of the scenarios that have run.
func summary(all results) string {
	var parts []string
	for _, s := range scenarios {
		for _, t := range figureTables(all[s.name]) {
			parts = append(parts, t.text())
		}
	}
	measured := slices.DeleteFunc(pageRows(all), func(w row) bool { return len(w.pairs(all)) == 0 })
	tables := []table{rowsTable(measured, all)}
	for _, group := range goalGroups {
		tables = append(tables, goalsTable(group.goals, all))
	}
	for _, t := range tables {
		if len(t.lines) > 1 {
			parts = append(parts, t.text())
		}
	}
	for _, doubt := range doubts(all) {
		parts = append(parts, "Warning: "+doubt)
	}
	return strings.Join(parts, "\n")
}

func (all results) inOrder() (runs []result) {
	for _, s := range scenarios {
		runs = append(runs, all[s.name]...)
	}
	return runs
}

// source says what a run has measured, when and where.
func (r result) source() string {
	return fmt.Sprintf("commit %s on %s, on %s", r.Machine.Commit, r.Date, r.Machine.Hardware)
}

// provenance begins the report. It warns unless that has a whole benchmark on a quiet machine.
func provenance(all results) string {
	return "Each scenario's section names its commit and machine. Compare times only within one scenario.\n" +
		warning(append(doubts(all), gaps(all)...))
}

func warning(sentences []string) string {
	if len(sentences) == 0 {
		return ""
	}
	return "\n> **Warning.** " + strings.Join(sentences, " ") + "\n"
}

// doubts returns a sentence for each reason not to trust the figures that there are.
func doubts(all results) (list []string) {
	for _, d := range []struct {
		sentence string
		applies  func(result) bool
	}{
		{"A quick run with small sizes, whose figures mean nothing", func(r result) bool { return r.Quick }},
		{"Failed", func(r result) bool { return r.Error != "" }},
		{"Uncommitted code", func(r result) bool { return strings.HasSuffix(r.Machine.Commit, dirty) }},
		{"Other programs took over 5 % of the CPU", func(r result) bool { return r.Others > quietBelow }},
		{"The round trip was not within 0.4 to 0.6 ms", wrongDistance},
	} {
		list = append(list, naming(d.sentence, func(s scenario) bool {
			return slices.ContainsFunc(all[s.name], d.applies)
		})...)
	}
	list = append(list, naming("The runs are of several commits or machines", func(s scenario) bool {
		return len(distinct(all[s.name], result.source)) > 1
	})...)
	return list
}

func wrongDistance(r result) bool {
	return slices.ContainsFunc(r.Figures, func(f figure) bool {
		return strings.HasSuffix(f.Table, farSuffix) && f.Subject == roundTripName && f.Metric == p50 &&
			(f.Value < 0.8*distance.Seconds() || f.Value > 1.2*distance.Seconds())
	})
}

// gaps returns a sentence about the scenarios that have run less often than in a whole benchmark.
func gaps(all results) []string {
	return naming("Runs are missing", func(s scenario) bool {
		return len(all[s.name]) == 0 || !s.once && len(all[s.name]) < wholeRuns
	})
}

// naming returns a sentence with the scenarios that it applies to, or nothing if there are none.
func naming(sentence string, applies func(scenario) bool) []string {
	var names []string
	for _, s := range scenarios {
		if applies(s) {
			names = append(names, s.name)
		}
	}
	switch len(names) {
	case 0:
		return nil
	case len(scenarios):
		return []string{sentence + "."}
	}
	return []string{sentence + ": " + strings.Join(names, ", ") + "."}
}
