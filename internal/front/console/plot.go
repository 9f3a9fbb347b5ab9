package console

import (
	"fmt"
	"math"
	"strings"
	"time"
)

// The size of a plot's area, and the length of the stroke for an isolated value, in SVG units. Labels are outside of
// the area.
const (
	plotWidth          = 600
	plotHeight         = 120
	isolatedPointWidth = 4
)

// The minimum and the maximum length of a plot's time axis. Between these, the axis begins at the oldest sample.
const (
	shortestPlot = 5 * time.Minute
	maxPlotSpan  = time.Hour
)

// plot is a line chart of up to the last hour, with a summary as text.
type plot struct {
	ID, Title string
	Lines     []plotLine
	Top       string // label of the upper edge; the lower edge is 0
	Span      string // the time between the left and the right edge
}

// plotLine is one line of a plot. Path is SVG path data.
type plotLine struct {
	Name, Class, Path string
	Last, Most        string // the latest and the highest value, formatted; empty if there is none
}

// series is the data of one line. NaN leaves a gap.
type series struct {
	name   string
	times  []time.Time
	values []float64
}

// newPlot draws the series with now at the right edge. text formats a value with its unit.
func newPlot(id, title string, now time.Time, text func(float64) string, all ...series) plot {
	// Scale the axes to the highest value and the oldest sample.
	top := 0.0
	past := shortestPlot
	for _, s := range all {
		for _, v := range s.values {
			if !math.IsNaN(v) {
				top = max(top, v)
			}
		}
		if len(s.times) > 0 {
			past = min(max(past, now.Sub(s.times[0])), maxPlotSpan)
		}
	}
	edge := roundUp(top)
	p := plot{ID: id, Title: title, Top: text(edge), Span: formatDuration(past)}

	for i, s := range all {
		line := plotLine{Name: s.name, Class: fmt.Sprintf("line-%d", i+1)}
		var path strings.Builder
		pen := byte('M')
		most := math.NaN()
		for j, v := range s.values {
			x := plotWidth * (1 - float64(now.Sub(s.times[j]))/float64(past))
			if math.IsNaN(v) || x < 0 {
				pen = 'M'
				line.Last = ""
				continue
			}

			y := plotHeight * (1 - v/edge)
			if pen == 'M' { // start a little to the left, so that an isolated value is visible
				fmt.Fprintf(&path, "M%.1f %.1f", max(x-isolatedPointWidth, 0), y)
			}
			pen = 'L'
			fmt.Fprintf(&path, "L%.1f %.1f", min(x, plotWidth), y)
			line.Last = text(v)
			if math.IsNaN(most) || v > most {
				most = v
				line.Most = text(v)
			}
		}
		line.Path = path.String()
		p.Lines = append(p.Lines, line)
	}
	return p
}

// roundUp rounds v up to 1, 2 or 5 times a power of ten. It never returns 0.
func roundUp(v float64) float64 {
	if v <= 0 {
		return 1
	}
	unit := math.Pow(10, math.Floor(math.Log10(v)))
	for _, digit := range []float64{1, 2, 5} {
		if v <= digit*unit*(1+1e-9) {
			return digit * unit
		}
	}
	return 10 * unit
}
