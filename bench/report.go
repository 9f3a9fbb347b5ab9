package main

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// writeReport makes report, CSV and plots of all results in a directory, and returns the results.
func writeReport(dir string) ([]*Result, error) {
	all, err := readResults(dir)
	if err != nil {
		return nil, err
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("%s holds no results", dir)
	}
	if err := writeCSV(dir, all); err != nil {
		return nil, err
	}
	plots, err := writePlots(dir, whole(all))
	if err != nil {
		return nil, err
	}
	if err := drawFrontPlot(filepath.Join(dir, frontPlot), firstPage(), fronts(all)); err != nil {
		return nil, err
	}
	return all, os.WriteFile(filepath.Join(dir, "report.md"), []byte(report(all, plots)), 0o644)
}

// distinct returns each value once. A value is left out if it is empty.
func distinct(all []*Result, value func(r *Result) string) (list []string) {
	for _, r := range all {
		if v := value(r); v != "" && !slices.Contains(list, v) {
			list = append(list, v)
		}
	}
	return list
}

// warnings are the reasons not to trust the results as a whole.
func warnings(all []*Result) (list []string) {
	warn := func(text string, names []string) {
		if len(names) > 0 {
			list = append(list, fmt.Sprintf("**%s:** %s.", text, strings.Join(names, ", ")))
		}
	}
	those := func(is func(r *Result) bool) (names []string) {
		for _, r := range all {
			if is(r) {
				names = append(names, r.name())
			}
		}
		return names
	}
	warn("A quick run, which shows only that everything works", those(func(r *Result) bool { return r.Quick }))
	if commits := distinct(all, func(r *Result) string { return r.Machine.Commit }); len(commits) > 1 {
		warn("The figures are not of one commit", commits)
	}
	if machines := distinct(all, func(r *Result) string { return r.Machine.machine() }); len(machines) > 1 {
		warn("The figures are not of one machine", machines)
	}
	warn("The code had changes that were not committed",
		those(func(r *Result) bool { return strings.HasSuffix(r.Machine.Commit, dirty) }))
	warn("The machine was not quiet", those((*Result).disturbed))
	warn("Failed in whole or in part", those(func(r *Result) bool { return len(r.Failed) > 0 }))
	if n := len(gaps(all)); n > 0 {
		list = append(list, fmt.Sprintf("**Figures are missing** for %d rows and goals of the report.", n))
	}
	return list
}

// provenance says where the figures come from, and what is wrong with them.
func provenance(all []*Result) string {
	var b strings.Builder
	for _, w := range warnings(all) {
		fmt.Fprintf(&b, "> %s\n\n", w)
	}
	first := all[0]
	fmt.Fprintf(&b, "`make bench` measured commit %s on %s, on %s. Callers and servers share the cores.\n",
		first.Machine.Commit, first.Began.UTC().Format(time.DateOnly), first.Machine.machine())
	return b.String()
}

// frontPage shows the first page of the report.
func frontPage(all []*Result) string {
	var b strings.Builder
	b.WriteString(provenance(all))
	fmt.Fprintf(&b, "The ratio says how many times better revokd is: the median of %d runs, and their range. ", passes)
	b.WriteString("Below 1x revokd loses.\n\n" + comparisonTable(firstPage(), fronts(all), passes))
	fmt.Fprintf(&b, "\n![The ratios of all rows of the first page, as bars](%s)\n", frontPlot)
	return b.String()
}

func report(all []*Result, plots map[string][]string) string {
	var b strings.Builder
	b.WriteString("# The figures of revokd\n\n## First page\n\n" + frontPage(all))
	b.WriteString("\n## More comparisons\n\nEach of these is of one run.\n\n")
	b.WriteString(comparisonTable(secondPage(), whole(all), 1))
	b.WriteString("\n## Goals\n\nA goal is judged by the median of the runs that measure it. ")
	b.WriteString("`!` says that a figure behind it is marked.\n" + goalTables(goals(), all))
	b.WriteString("\n## The run\n\n" + runTable(all))
	fmt.Fprintf(&b, `
In the tables below a figure is the median of its rounds, with the least and the greatest in brackets.
Do not build on a marked one: ! says that its quartiles are further apart than %.0f %% of it,
and ? that fewer than %d calls lie above the quantile. The column x says how many times better the row with * is.
The JSON files beside this page have the raw data.
`, unstable*100, fewCalls)
	for _, s := range scenarios() {
		fmt.Fprintf(&b, "\n## %s\n\n%s.\n\n", capital(s.name), capital(s.about))
		i := slices.IndexFunc(all, func(r *Result) bool { return r.name() == s.name })
		if i < 0 {
			b.WriteString("This scenario was not run.\n")
			continue
		}
		r := all[i]
		for _, n := range r.Notes {
			fmt.Fprintf(&b, "%s\n\n", n)
		}
		for _, p := range plots[r.Scenario] {
			fmt.Fprintf(&b, "![%s](%s)\n\n", strings.TrimSuffix(p, ".svg"), p)
		}
		for _, t := range r.Tables {
			b.WriteString(markdown(r, t))
		}
	}
	return b.String()
}

func capital(s string) string { return strings.ToUpper(s[:1]) + s[1:] }

// runTable says what ran when and beside what, and what went wrong.
func runTable(all []*Result) string {
	m := all[0].Machine
	var versions []string
	for name, v := range m.Servers {
		versions = append(versions, name+" "+v)
	}
	for name, v := range m.Modules {
		versions = append(versions, strings.TrimPrefix(name, "github.com/")+" "+v)
	}
	slices.Sort(versions)
	var b, faults strings.Builder
	fmt.Fprintf(&b, "%s, %s, %s.\n\n", m.Kernel, m.Go, strings.Join(versions, ", "))
	fmt.Fprintf(&b, "Others are other programs and the host of a virtual machine. "+
		"The machine counts as quiet while they take at most %.0f %% of it.\n\n", quietBelow*100)
	b.WriteString("| Scenario | Commit | Began (UTC) | Took | Others took |\n|---|---|---|--:|--:|\n")
	var total time.Duration
	for _, r := range all {
		name, took := r.name(), r.Ended.Sub(r.Began)
		if r.Pass == 0 {
			name = fmt.Sprintf("[%s](#%[1]s)", name)
		}
		total += took
		fmt.Fprintf(&b, "| %s | %s | %s | %.0f s | %.1f %% |\n",
			name, r.Machine.Commit, r.Began.UTC().Format("2006-01-02 15:04"), took.Seconds(), r.Others*100)
		for _, f := range r.Failed {
			fmt.Fprintf(&faults, "\n**Failed** in %s: %s\n", r.name(), f)
		}
		for _, a := range r.Absent {
			fmt.Fprintf(&faults, "\n**Absent** in %s: %s\n", r.name(), a)
		}
	}
	fmt.Fprintf(&b, "| all | | | %.0f min | |\n", total.Minutes())
	return b.String() + faults.String()
}

// markdown is one table.
func markdown(r *Result, t Table) string {
	var rows, columns []string
	cells := map[[2]string]*Figure{}
	for i := range r.Figures {
		f := &r.Figures[i]
		if f.Table != t.ID {
			continue
		}
		if !slices.Contains(rows, f.Subject) {
			rows = append(rows, f.Subject)
		}
		if !slices.Contains(columns, f.Metric) {
			columns = append(columns, f.Metric)
		}
		cells[[2]string{f.Subject, f.Metric}] = f
	}
	if len(rows) == 0 {
		return ""
	}
	var b strings.Builder
	fmt.Fprintf(&b, "### %s\n\n", t.Title)
	if t.Note != "" {
		fmt.Fprintf(&b, "%s\n\n", t.Note)
	}
	b.WriteString("| |")
	rule := "|---|"
	reference := cells[[2]string{t.Reference, t.Ratio}]
	if reference != nil {
		fmt.Fprintf(&b, " x (%s) |", t.Ratio)
		rule += "--:|"
	}
	for _, c := range columns {
		fmt.Fprintf(&b, " %s |", c)
		rule += "--:|"
	}
	b.WriteString("\n" + rule + "\n")
	for _, row := range rows {
		star := ""
		if row == t.Reference {
			star = " *"
		}
		fmt.Fprintf(&b, "| %s%s |", row, star)
		if reference != nil {
			b.WriteString(" " + ratio(reference, cells[[2]string{row, t.Ratio}], t.Higher) + " |")
		}
		for _, c := range columns {
			b.WriteString(" " + cell(cells[[2]string{row, c}]) + " |")
		}
		b.WriteByte('\n')
	}
	b.WriteByte('\n')
	return b.String()
}

func cell(f *Figure) string {
	if f == nil {
		return ""
	}
	median, least, most, _ := spread(f.Samples)
	text := number(median, f.Unit)
	if len(f.Samples) > 1 && least != most {
		text += fmt.Sprintf(" [%s, %s]", number(least, f.Unit), number(most, f.Unit))
	}
	return text + f.marks()
}

// ratio says how many times better the reference is.
func ratio(reference, f *Figure, higher bool) string {
	if f == nil || reference == nil || f.Median() == 0 || reference.Median() == 0 {
		return ""
	}
	v := f.Median() / reference.Median()
	if higher {
		v = 1 / v
	}
	return digits(v) + "x"
}

// number shows three digits, with a unit that keeps them short.
func number(v float64, unit string) string {
	switch unit {
	case "ns", "us", "ms", "s":
		ns := v * map[string]float64{"ns": 1, "us": 1e3, "ms": 1e6, "s": 1e9}[unit]
		switch {
		case math.Abs(ns) < 1e3:
			return digits(ns) + " ns"
		case math.Abs(ns) < 1e6:
			return digits(ns/1e3) + " us"
		case math.Abs(ns) < 1e9:
			return digits(ns/1e6) + " ms"
		}
		return digits(ns/1e9) + " s"
	case "/s":
		switch {
		case v >= 1e6:
			return digits(v/1e6) + " M/s"
		case v >= 1e4:
			return digits(v/1e3) + " k/s"
		}
		return digits(v) + "/s"
	case "x":
		return digits(v) + "x"
	case "":
		return digits(v)
	}
	return digits(v) + " " + unit
}

// digits rounds to three of them.
func digits(v float64) string {
	if v == 0 || math.IsInf(v, 0) || math.IsNaN(v) {
		return strconv.FormatFloat(v, 'g', -1, 64)
	}
	places := 2 - int(math.Floor(math.Log10(math.Abs(v))))
	p := math.Pow(10, float64(min(places, 12)))
	v = math.Round(v*p) / p
	if math.Abs(v) >= 1e9 || math.Abs(v) < 1e-4 {
		return strconv.FormatFloat(v, 'g', 3, 64)
	}
	if places < 0 { // the division leaves a fraction, as in 66999999.99999999
		v = math.Round(v)
	}
	return group(strconv.FormatFloat(v, 'f', -1, 64))
}

// group puts a space between thousands.
func group(s string) string {
	whole, rest, point := strings.Cut(s, ".")
	sign := ""
	if strings.HasPrefix(whole, "-") {
		sign, whole = "-", whole[1:]
	}
	for i := len(whole) - 3; i > 0 && len(whole) > 4; i -= 3 {
		whole = whole[:i] + " " + whole[i:]
	}
	if point {
		return sign + whole + "." + rest
	}
	return sign + whole
}
