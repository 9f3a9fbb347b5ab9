package main

import (
	"cmp"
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
		if run, ok := plottedRun(all); ok {
			return lookupPlot(run)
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

// band tints the whole width.
func (s *svg) band(y, height float64, colour string) {
	fmt.Fprintf(s, `<rect y="%.1f" width="100%%" height="%.1f" fill="%s" opacity="0.1"/>`+"\n", y, height, colour)
}

func (s *svg) end() string { return s.String() + "</svg>\n" }

const (
	alignEnd    = `text-anchor="end"`
	alignMiddle = `text-anchor="middle"`
)

// lookupPlot draws the p50 of each store in plottedTable, with a line to its p99. The axis spans whole powers of ten.
func lookupPlot(r result) string {
	const left, right, top, step = 340.0, plotWidth - 40.0, 62.0, 34.0
	times := slices.DeleteFunc(slices.Clone(r.Figures), func(f figure) bool {
		return f.Table != plottedTable || f.Metric == throughput
	})

	low, high := math.Inf(1), math.Inf(-1)
	for _, f := range times {
		exponent := math.Floor(math.Log10(f.Value))
		low, high = min(low, exponent), max(high, exponent+1)
	}
	x := func(seconds float64) float64 { return left + (right-left)*(math.Log10(seconds)-low)/(high-low) }

	stores := distinct(times, func(f figure) string { return f.Subject })
	bottom := top + step*float64(len(stores))
	s := newSVG(int(bottom)+52, plottedTable, r)
	s.text(16, 44, `fill="#555"`, "p50, with a line to p99. On "+r.Machine.Hardware+".")

	// Draw the axis, with a grid line at each power of ten.
	for exponent := low; exponent <= high; exponent++ {
		at := math.Pow(10, exponent)
		s.line(x(at), top, x(at), bottom, gridGrey, 1)
		s.text(x(at), bottom+16, alignMiddle, p50.format(at))
	}
	s.text((left+right)/2, bottom+38, alignMiddle, "Latency on a logarithmic scale: lower is better")

	// Draw a row for each store, and highlight that of revokd.
	labels := map[string]string{revokdName: "revokd, Go client", redisName: "Redis on loopback, no cache"}
	for i, store := range stores {
		y, colour, font := top+step*(float64(i)+0.5), "#888", `font-size="14"`
		if store == revokdName {
			colour, font = colours[0], fmt.Sprintf(`%s font-weight="bold" fill="%s"`, font, colours[0])
			s.band(y-step/2, step, colour)
		}
		median, _ := r.value(plottedTable, store, p50)
		tail, _ := r.value(plottedTable, store, p99) // a short run has too few calls for one
		s.text(16, y+5, font, cmp.Or(labels[store], store))
		s.text(left-16, y+5, font+" "+alignEnd, p50.format(median))
		s.line(x(median), y, x(max(median, tail)), y, colour, 2)
		s.dot(x(median), y, colour)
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

	// Draw the grid and the labels of both axes.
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

	// Draw each curve and its entry in the legend.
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
