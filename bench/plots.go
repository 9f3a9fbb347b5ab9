package main

import (
	"fmt"
	"html"
	"math"
	"slices"
	"strings"
)

// plotOf returns the SVG of a scenario, or "" if it has none.
func plotOf(scenario string, all results) string {
	switch scenario {
	case "lookup":
		if p, ok := lookupBesideMaps.median(all); ok {
			return lookupPlot(p.run)
		}
	case "growth":
		return growthPlot(all[scenario][0])
	case "regions":
		return regionsPlot(all[scenario][0])
	}
	return ""
}

// colours are those of Okabe and Ito, which people with colour blindness can tell apart.
var colours = []string{"#0072b2", "#e69f00", "#009e73", "#d55e00"}

const (
	plotWidth = 760
	gridGrey  = "#ddd"
)

type svg struct{ strings.Builder }

// newSVG has a white background, so that it is readable on a dark page too.
func newSVG(height int, title string, r result) *svg {
	s := new(svg)
	fmt.Fprintf(s, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d" `+
		`font-family="sans-serif" font-size="13">`+"\n"+`<rect width="100%%" height="100%%" fill="#fff"/>`+"\n",
		plotWidth, height)
	if r.Quick {
		title += " (a quick run: the figures mean nothing)"
	}
	s.text(16, 24, `font-size="15" font-weight="bold"`, title)
	return s
}

func (s *svg) text(x, y float64, attributes, text string) {
	fmt.Fprintf(s, `<text x="%.1f" y="%.1f" %s>%s</text>`+"\n", x, y, attributes, html.EscapeString(text))
}

func (s *svg) line(x1, y1, x2, y2 float64, colour string, width int) {
	fmt.Fprintf(s, `<line x1="%.1f" y1="%.1f" x2="%.1f" y2="%.1f" stroke="%s" stroke-width="%d"/>`+"\n",
		x1, y1, x2, y2, colour, width)
}

func (s *svg) dot(x, y float64, colour string) {
	fmt.Fprintf(s, `<circle cx="%.1f" cy="%.1f" r="4.5" fill="%s"/>`+"\n", x, y, colour)
}

func (s *svg) end() string { return s.String() + "</svg>\n" }

const (
	alignEnd    = `text-anchor="end"`
	alignMiddle = `text-anchor="middle"`
)

// lookupPlot draws a line from p50 to p99 for each store, on a logarithmic axis from 10 ns to 1 ms.
func lookupPlot(r result) string {
	const left, right, top, step = 150.0, plotWidth - 30.0, 44.0, 18.0
	x := func(seconds float64) float64 { return left + (right-left)*min(max(math.Log10(seconds)+8, 0), 5)/5 }
	stores := distinct(r.Figures, func(f figure) string { return f.Subject })
	tables := distinct(r.Figures, func(f figure) string { return f.Table })
	bottom := top + step*float64(len(tables))*(float64(len(stores))+1.5)
	s := newSVG(int(bottom)+28, "Lookup latency in Go, from p50 to p99", r)
	for exponent := -8; exponent <= -3; exponent++ {
		at := math.Pow10(exponent)
		s.line(x(at), top, x(at), bottom, gridGrey, 1)
		s.text(x(at), bottom+16, alignMiddle, p50.format(at))
	}
	y := top - step/2
	for _, table := range tables {
		y += 1.5 * step
		s.text(16, y, `font-weight="bold"`, table)
		for i, store := range stores {
			y += step
			median, ok := r.value(table, store, p50)
			if !ok {
				continue
			}
			tail, _ := r.value(table, store, p99) // a short run has too few calls for one
			s.text(32, y, "", store)
			s.text(left-8, y, alignEnd, p50.format(median))
			s.line(x(median), y-4, x(max(median, tail)), y-4, colours[i], 3)
			s.dot(x(median), y-4, colours[i])
		}
	}
	return s.end()
}

func growthPlot(r result) string {
	var labels []string
	for _, count := range growthSizes {
		labels = append(labels, size(count))
	}
	return curves(r, "Lookup latency by revoked tokens, p50", labels, []string{revokdName, mapName, otterName},
		func(name string, i int) (float64, bool) { return r.value(growthTable(growthSizes[i]), name, p50) })
}

func regionsPlot(r result) string {
	var labels []string
	for _, percent := range regionPercentiles {
		labels = append(labels, string(percentile(percent)))
	}
	return curves(r, "Propagation latency to three regions", labels, regionCurves,
		func(name string, i int) (float64, bool) { return r.value(regionsTable, name, metric(labels[i])) })
}

// curves draws times on a linear axis, over evenly spaced labels. It returns "" if a value is missing.
func curves(r result, title string, labels, names []string, value func(name string, i int) (float64, bool)) string {
	const left, right, top, bottom = 80.0, plotWidth - 210.0, 50.0, 310.0
	values := make([][]float64, len(names))
	for n, name := range names {
		for i := range labels {
			v, ok := value(name, i)
			if !ok {
				return ""
			}
			values[n] = append(values[n], v)
		}
	}
	tick, ticks := ticksFor(slices.Max(slices.Concat(values...)))
	x := func(i int) float64 { return left + (right-left)*float64(i)/float64(len(labels)-1) }
	y := func(v float64) float64 { return bottom - (bottom-top)*v/tick/float64(ticks) }
	s := newSVG(bottom+34, title, r)
	s.line(left, bottom, right, bottom, "#000", 1)
	for i := range ticks {
		at := float64(i+1) * tick
		s.line(left, y(at), right, y(at), gridGrey, 1)
		s.text(left-10, y(at)+4, alignEnd, p50.format(at))
	}
	for i, label := range labels {
		s.text(x(i), bottom+20, alignMiddle, label)
	}
	for n, name := range names {
		for i, v := range values[n] {
			s.dot(x(i), y(v), colours[n])
			if i > 0 {
				s.line(x(i-1), y(values[n][i-1]), x(i), y(v), colours[n], 2)
			}
		}
		s.dot(right+24, top+20*float64(n), colours[n])
		s.text(right+34, top+20*float64(n)+4, "", name)
	}
	return s.end()
}

// ticksFor returns a round step, and how many of them reach a value: at most six.
func ticksFor(most float64) (tick float64, count int) {
	unit := math.Pow10(int(math.Floor(math.Log10(most))) - 1)
	for _, factor := range []float64{2, 5, 10, 20} {
		tick, count = factor*unit, int(math.Ceil(most/factor/unit))
		if count <= 6 {
			break
		}
	}
	return tick, count
}
