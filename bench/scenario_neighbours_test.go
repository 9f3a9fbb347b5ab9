package main

import (
	"strings"
	"testing"
	"time"
)

// outcomeOf has a median of 10 ms without the neighbour, and a healthy process with so many hits.
func outcomeOf(n neighbour, hits int64, milliseconds ...time.Duration) *outcome {
	h := &healthy{holder: &holder{name: goKind}}
	h.hits.Store(hits)
	o := &outcome{neighbour: n, alone: 10 * time.Millisecond, holders: []*healthy{h}}
	for _, ms := range milliseconds {
		o.latencies = append(o.latencies, ms*time.Millisecond)
	}
	return o
}

// Each goal takes the neighbour that is worst for it. A reader does not count for the median, and a distant process
// for nothing.
func TestWorstNeighbour(t *testing.T) {
	var r result
	if err := r.addOutcomes([]*outcome{
		outcomeOf(neighbour{table: sickTable, name: "a slow one", kind: goKind}, 3, 20, 20, 20, 20),
		outcomeOf(neighbour{table: sickTable, name: "a killed one", kind: goKind}, 4, 10, 10, 10, 2600),
		outcomeOf(neighbour{table: sickTable, name: "a reader"}, 4, 500, 500, 500, 1000),
		outcomeOf(neighbour{table: killsTable, name: "a deployment", kind: goKind}, 4, 90, 90, 2600, 2600),
		outcomeOf(neighbour{table: distantTable, name: "a distant one", kind: goKind}, 0, 2600, 2600, 2600, 2600),
	}); err != nil || r.Error != "" {
		t.Fatalf("addOutcomes = %v with the error %q, want neither", err, r.Error)
	}

	for w, want := range map[row]float64{
		slowLogoutsRow: 25, slowedMedianRow: 2, slowDeploymentRow: 50, fromMemoryRow: 0.75,
	} {
		if p, _ := w.in(r); p.ratio() != want {
			t.Errorf("%q has the ratio %g, want %g", w.what(), p.ratio(), want)
		}
	}
	want := "3 sick neighbours, a killed one, 25 % of logouts took over 1 s"
	if got := pageFigures(results{neighboursScenario: {r}}); !strings.Contains(got, want) {
		t.Errorf("pageFigures = %q, want %q in it", got, want)
	}
}

// One token that passes after its logout fails the run.
func TestAcceptedTokenFailsNeighbours(t *testing.T) {
	o := outcomeOf(neighbours[0], 1, 10)
	o.holders[0].accepted.Add(1)
	if err := new(result).addOutcomes([]*outcome{o}); err == nil {
		t.Error("addOutcomes = nil after an accepted token, want an error")
	}
}
