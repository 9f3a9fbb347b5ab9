package main

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// address finds a figure: table, subject and metric.
type address [3]string

// figure returns the figure at an address, or nil.
func (r *Result) figure(at address) *Figure {
	for i := range r.Figures {
		if f := &r.Figures[i]; at == (address{f.Table, f.Subject, f.Metric}) {
			return f
		}
	}
	return nil
}

// comparison sets a figure of revokd beside that of a rival. Both always come from the same run.
type comparison struct {
	what, beside string
	own, rival   address
}

// versus compares two rows of one table.
func versus(what, beside, table, metric, own, rival string) comparison {
	return comparison{what, beside, address{table, own, metric}, address{table, rival, metric}}
}

// outcome is what the runs say about a comparison. Each list has a value for each run.
type outcome struct {
	comparison
	unit                 string
	owns, rivals, ratios []float64 // a ratio above 1 is in revokd's favour
}

func (c comparison) in(runs []*Result) outcome {
	o := outcome{comparison: c}
	for _, r := range runs {
		own, rival := r.figure(c.own), r.figure(c.rival)
		if own == nil || rival == nil || own.Median() <= 0 || rival.Median() <= 0 {
			continue
		}
		ratio := rival.Median() / own.Median()
		o.unit = own.Unit
		if o.unit == "/s" { // only rates are better when they are higher
			ratio = 1 / ratio
		}
		o.owns, o.rivals = append(o.owns, own.Median()), append(o.rivals, rival.Median())
		o.ratios = append(o.ratios, ratio)
	}
	return o
}

// What an outcome means for revokd.
const (
	better = "better"
	level  = "level"
	worse  = "worse"
)

// verdict is level if the runs disagree, or if the two are within a twentieth of each other.
func (o outcome) verdict() string {
	median, least, most, _ := spread(o.ratios)
	switch {
	case least > 1 && median > 1.05:
		return better
	case most < 1 && median < 0.95:
		return worse
	}
	return level
}

func medianOf(values []float64) float64 { m, _, _, _ := spread(values); return m }

// times shows a ratio with two digits. Runs differ by more than a third digit would show.
func times(v float64) string {
	rounded, _ := strconv.ParseFloat(strconv.FormatFloat(v, 'g', 2, 64), 64) // FormatFloat writes valid numbers
	return digits(rounded) + "x"
}

// comparisonTable shows comparisons that were meant to be measured so many times.
func comparisonTable(list []comparison, runs []*Result, meant int) string {
	var b strings.Builder
	b.WriteString("| | Beside | revokd | The other | Ratio | revokd is |\n|---|---|--:|--:|--:|---|\n")
	for _, c := range list {
		o := c.in(runs)
		if len(o.ratios) == 0 {
			fmt.Fprintf(&b, "| %s | %s | | | | **not measured** |\n", c.what, c.beside)
			continue
		}
		ratio, verdict := times(medianOf(o.ratios)), o.verdict()
		if len(o.ratios) > 1 {
			ratio += fmt.Sprintf(" (%s to %s)", times(slices.Min(o.ratios)), times(slices.Max(o.ratios)))
		}
		if verdict == worse {
			verdict = "**" + verdict + "**"
		}
		if len(o.ratios) < meant {
			verdict += fmt.Sprintf(", **in %d of %d runs**", len(o.ratios), meant)
		}
		fmt.Fprintf(&b, "| %s | %s | %s | %s | %s | %s |\n", c.what, c.beside,
			number(medianOf(o.owns), o.unit), number(medianOf(o.rivals), o.unit), ratio, verdict)
	}
	return b.String()
}

// gaps names each row and each goal that lacks its figures.
func gaps(all []*Result) (list []string) {
	lacks := func(rows []comparison, runs []*Result, meant int) {
		for _, c := range rows {
			if n := len(c.in(runs).ratios); n < meant {
				list = append(list, fmt.Sprintf("%s: %d of %d runs have %q and %q", c.what, n, meant, c.own, c.rival))
			}
		}
	}
	lacks(firstPage(), fronts(all), passes)
	lacks(secondPage(), whole(all), 1)
	for _, group := range goals() {
		for _, g := range group.goals {
			if values, _ := g.values(all); len(values) == 0 {
				list = append(list, fmt.Sprintf("goal %q: no run has %q over %q", g.what, g.figure, g.over))
			}
		}
	}
	return list
}
