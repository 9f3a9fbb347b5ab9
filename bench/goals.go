package main

import (
	"fmt"
	"strings"
)

// goal is a figure that the project works towards.
type goal struct {
	what     string
	figure   address
	over     address // if set, the figure is divided by this one
	unit     string  // that of the figure, or x for a quotient
	required float64
	aim      float64 // 0: none
	onlyAim  bool    // nothing is required
	higher   bool    // more is better
}

// goalGroup is one table of the report.
type goalGroup struct {
	title string
	goals []goal
}

// quotient is a goal for one row of a table over another one.
func quotient(what, table, metric, own, rival string) goal {
	return goal{what: what, figure: address{table, own, metric}, over: address{table, rival, metric}, unit: "x"}
}

// absolutely is a goal for one figure.
func absolutely(what, table, metric, subject, unit string) goal {
	return goal{what: what, figure: address{table, subject, metric}, unit: unit}
}

func (g goal) atMost(required, aim float64) goal {
	g.required, g.aim = required, aim
	return g
}

func (g goal) atLeast(required, aim float64) goal {
	g.required, g.aim, g.higher = required, aim, true
	return g
}

func (g goal) aimsAtMost(aim float64) goal {
	g.aim, g.onlyAim = aim, true
	return g
}

// values has one for each run with the goal's figures. unsure: one of those is marked.
func (g goal) values(all []*Result) (values []float64, unsure bool) {
	for _, r := range all {
		f, over := r.figure(g.figure), &Figure{Samples: []float64{1}}
		if g.over != (address{}) {
			over = r.figure(g.over)
		}
		if f == nil || over == nil || over.Median() == 0 {
			continue
		}
		values = append(values, f.Median()/over.Median())
		unsure = unsure || f.marks()+over.marks() != ""
	}
	return values, unsure
}

// What became of a goal.
const (
	aimReached  = "aim reached"
	goalReached = "reached"
	aimMissed   = "aim missed"
	goalMissed  = "**missed**"
	notMeasured = "**not measured**"
)

func (g goal) judge(values []float64) string {
	if len(values) == 0 {
		return notMeasured
	}
	v := medianOf(values)
	within := func(limit float64) bool { return g.higher && v >= limit || !g.higher && v <= limit }
	switch {
	case g.aim != 0 && within(g.aim):
		return aimReached
	case g.onlyAim:
		return aimMissed
	case within(g.required):
		return goalReached
	}
	return goalMissed
}

// goalTables says which goals were reached.
func goalTables(groups []goalGroup, all []*Result) string {
	var b strings.Builder
	count := map[string]int{}
	for _, group := range groups {
		fmt.Fprintf(&b, "\n| %s | Required | Aim | Measured | Runs | |\n|---|--:|--:|--:|--:|---|\n", group.title)
		for _, g := range group.goals {
			values, unsure := g.values(all)
			verdict, bound, required, aim, shown := g.judge(values), "≤ ", "", "", ""
			count[verdict]++
			if g.higher {
				bound = "≥ "
			}
			if !g.onlyAim {
				required = bound + number(g.required, g.unit)
			}
			if g.aim != 0 {
				aim = bound + number(g.aim, g.unit)
			}
			if len(values) > 0 {
				shown = number(medianOf(values), g.unit)
			}
			if unsure {
				shown += " !"
			}
			fmt.Fprintf(&b, "| %s | %s | %s | %s | %d | %s |\n", g.what, required, aim, shown, len(values), verdict)
		}
	}
	return fmt.Sprintf("%d are reached, %d of them with their aim. %d miss what is required, "+
		"%d that have only an aim miss it, and %d were not measured.\n", count[goalReached]+count[aimReached],
		count[aimReached], count[goalMissed], count[aimMissed], count[notMeasured]) + b.String()
}
