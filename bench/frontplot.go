package main

import (
	"errors"
	"fmt"
	"image/color"
	"math"
	"strings"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/text"
	"gonum.org/v1/plot/vg"
	"gonum.org/v1/plot/vg/draw"
	"gonum.org/v1/plot/vg/vgsvg"
)

const frontPlot = "first-page.svg"

// verdictColors can be told apart without seeing red and green.
var verdictColors = map[string]color.Color{
	better: color.RGBA{R: 0x56, G: 0xa0, B: 0xd8, A: 0xff},
	level:  color.Gray{Y: 0xaa},
	worse:  color.RGBA{R: 0xe6, G: 0x8a, B: 0x2e, A: 0xff},
}

// drawFrontPlot draws a bar from 1x to the median of each row, and a line for its range.
func drawFrontPlot(path string, rows []comparison, runs []*Result) error {
	p := newPlot()
	p.X.Label.Text = "how many times better revokd is; a line is the range"
	p.X.Scale, p.X.Min, p.X.Max = plot.LogScale{}, 0.5, 2
	p.Y.Min, p.Y.Max = -float64(len(rows))+0.4, 0.6
	p.HideY()
	for _, style := range []*text.Style{&p.X.Label.TextStyle, &p.X.Tick.Label, &p.Y.Tick.Label} {
		style.Font.Size = 11
	}
	grid := plotter.NewGrid()
	grid.Horizontal.Color, grid.Vertical.Color = nil, color.Gray{Y: 0xdd}
	p.Add(grid)
	var failed error
	stroke := func(c color.Color, width vg.Length, points ...plotter.XY) {
		line, err := plotter.NewLine(plotter.XYs(points))
		if err != nil {
			failed = err
			return
		}
		line.Color, line.Width = c, width
		p.Add(line)
	}
	var marks plot.ConstantTicks
	var values plotter.XYLabels
	for i, c := range rows {
		o, y := c.in(runs), -float64(i)
		at, label := 1.0, "not measured"
		if len(o.ratios) > 0 {
			median, least, most, _ := spread(o.ratios)
			stroke(verdictColors[o.verdict()], 16, plotter.XY{X: 1, Y: y}, plotter.XY{X: median, Y: y})
			stroke(color.Black, 1.5, plotter.XY{X: least, Y: y}, plotter.XY{X: most, Y: y})
			at, label = max(1, most), times(median)
		}
		values.XYs, values.Labels = append(values.XYs, plotter.XY{X: at, Y: y}), append(values.Labels, label)
	}
	stroke(color.Black, 1, plotter.XY{X: 1, Y: p.Y.Min}, plotter.XY{X: 1, Y: p.Y.Max})
	labels, err := plotter.NewLabels(values)
	if err != nil || failed != nil {
		return fmt.Errorf("%s: %w", frontPlot, errors.Join(err, failed))
	}
	labels.Offset.X = 6
	for i := range labels.TextStyle {
		labels.TextStyle[i].Font.Size, labels.TextStyle[i].YAlign = 11, text.YCenter
	}
	p.Add(labels)
	p.X.Min, p.X.Max = p.X.Min/1.2, p.X.Max*1.2
	for decade := math.Floor(math.Log10(p.X.Min)); math.Pow(10, decade) < p.X.Max; decade++ {
		for _, m := range []float64{1, 2, 5} {
			if v := m * math.Pow(10, decade); v >= p.X.Min && v <= p.X.Max {
				marks = append(marks, plot.Tick{Value: v, Label: times(v)})
			}
		}
	}
	p.X.Tick.Marker = marks
	const width, names, margin = 700, 290, 10
	canvas := vgsvg.New(width, vg.Length(32*len(rows)+60))
	area := draw.Crop(plotArea(canvas, width), names, -2*margin, margin, -margin)
	p.Draw(area)
	// The names begin at the left and have room to spare, because the reader's font may be wider.
	data, style := p.DataCanvas(area), p.Y.Tick.Label
	style.XAlign = text.XLeft
	for i, c := range rows {
		at := vg.Point{X: margin, Y: data.Y(p.Y.Norm(-float64(i)))}
		area.FillText(style, at, strings.ReplaceAll(c.what+"\nbeside "+c.beside, "`", ""))
	}
	return writeSVG(path, canvas)
}
