package main

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"
)

// table has a header and rows of cells. Its columns from firstNumber on are aligned to the right.
type table struct {
	lines       [][]string
	firstNumber int
}

func (t *table) add(cells ...string) { t.lines = append(t.lines, cells) }

func (t table) markdown() string {
	rule := strings.Repeat("|---", t.firstNumber) + strings.Repeat("|--:", len(t.lines[0])-t.firstNumber) + "|\n"
	var b strings.Builder
	for i, cells := range t.lines {
		b.WriteString("| " + strings.Join(cells, " | ") + " |\n")
		if i == 0 {
			b.WriteString(rule)
		}
	}
	return b.String()
}

// text is the table for a terminal.
func (t table) text() string {
	plain := strings.NewReplacer("*", "", "`", "").Replace
	widths := make([]int, len(t.lines[0]))
	for _, cells := range t.lines {
		for i, cell := range cells {
			widths[i] = max(widths[i], utf8.RuneCountInString(plain(cell)))
		}
	}
	var b strings.Builder
	for _, cells := range t.lines {
		for i, cell := range cells {
			width := widths[i]
			if i < t.firstNumber {
				width = -width
			}
			fmt.Fprintf(&b, "  %*s", width, plain(cell))
		}
		b.WriteString("\n")
	}
	return b.String()
}

const notMeasured = "not measured"

func rowsTable(rows []row, all results) table {
	t := table{firstNumber: 3}
	t.add("What", "Figure", "Compared with", "revokd", "Peer", "revokd is")
	for _, w := range rows {
		cells := []string{"", "", notMeasured}
		if p, ok := w.shown(all); ok {
			cells = []string{w.metric.format(p.own), w.metric.format(p.other), verdict(w.metric, p)}
		}
		t.add(append([]string{inPlainWords(w.subject()), inPlainWords(string(w.metric)), w.other}, cells...)...)
	}
	return t
}

// tie is the factor below which neither side wins.
const tie = 1.05

// verdict says by which factor revokd wins or loses.
func verdict(m metric, p pair) string {
	factor := max(p.ratio(), 1/p.ratio())
	switch {
	case factor < tie, p.own == p.other:
		return "equal"
	case isNever(p.other), p.own == 0:
		return "better"
	case isNever(p.own), p.other == 0:
		return "**worse**"
	case (p.own > p.other) == m.moreIsBetter():
		return digits(factor, 2) + "x better"
	}
	return "**" + digits(factor, 2) + "x worse**"
}

// goalsTable leaves out the goals without figures.
func goalsTable(goals []goal, all results) table {
	t := table{firstNumber: 2}
	t.add("Goal: revokd divided by the peer", "Compared with", "Required", "Aim", "Median", "All runs", "Result")
	for _, g := range goals {
		cells := g[0].cells(all)
		if cells == nil {
			continue
		}
		for _, b := range g[1:] {
			for i, cell := range b.cells(all) {
				cells[i] += "; " + cell
			}
		}
		t.add(append([]string{g[0].what()}, cells...)...)
	}
	return t
}

// cells are those of goalsTable after the first, or none without figures.
func (b bound) cells(all results) []string {
	p, ok := b.median(all)
	if !ok {
		return nil
	}
	outcome := "**missed**"
	switch {
	case b.within(p.ratio(), b.aim):
		outcome = "aim reached"
	case b.within(p.ratio(), b.required):
		outcome = "reached"
	case b.required == none:
		outcome = "aim not reached"
	}
	var ratios []string
	for _, p := range b.pairs(all) {
		ratios = append(ratios, p.formatRatio())
	}
	return []string{
		b.other, b.formatLimit(b.required), b.formatLimit(b.aim),
		p.formatRatio(), strings.Join(ratios, ", "), outcome,
	}
}

func (b bound) formatLimit(limit float64) string {
	switch {
	case limit == none:
		return ""
	case b.metric.moreIsBetter():
		return "≥ " + digits(limit, 3)
	}
	return "≤ " + digits(limit, 3)
}

// figureTables returns the tables of a scenario. A cell has the values of all runs, in their order.
func figureTables(runs []result) (tables []table) {
	var figures []figure
	for _, r := range runs {
		figures = append(figures, r.Figures...)
	}
	for _, title := range distinct(figures, func(f figure) string { return f.Table }) {
		own := slices.DeleteFunc(slices.Clone(figures), func(f figure) bool { return f.Table != title })
		metrics := distinct(own, func(f figure) string { return string(f.Metric) })
		t := table{firstNumber: 1}
		t.add(append([]string{title}, metrics...)...)
		for _, subject := range distinct(own, func(f figure) string { return f.Subject }) {
			cells := []string{subject}
			for _, m := range metrics {
				cells = append(cells, valuesOf(runs, title, subject, metric(m)))
			}
			t.add(cells...)
		}
		tables = append(tables, t)
	}
	return tables
}

func valuesOf(runs []result, table, subject string, m metric) string {
	var values []string
	for _, r := range runs {
		if v, ok := r.value(table, subject, m); ok {
			values = append(values, m.format(v))
		}
	}
	return strings.Join(values, ", ")
}

// distinct returns the different keys of a list, in the order of their first appearance.
func distinct[T any](list []T, key func(T) string) (keys []string) {
	for _, item := range list {
		if !slices.Contains(keys, key(item)) {
			keys = append(keys, key(item))
		}
	}
	return keys
}
