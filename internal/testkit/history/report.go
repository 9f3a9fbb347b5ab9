package history

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
)

// Report is the summary of one test run. The command totals adds up the reports of a [Lane].
type Report struct {
	Test    string
	Seed    uint64 `json:",omitempty"`
	Nodes   int    `json:",omitempty"`
	Rounds  int
	Seconds int `json:",omitempty"`
	Counts  Counts
	Calls   CallCounts `json:",omitzero"`
}

// Simulation is the value of [Report].Test for simulated clusters.
const Simulation = "simulation"

// Save appends the report as a line of JSON to the file in REVOKD_REPORT. It does nothing if that variable is not set.
func (r Report) Save() error {
	path := os.Getenv("REVOKD_REPORT")
	if path == "" {
		return nil
	}

	line, err := json.Marshal(r)
	if err != nil {
		return err
	}

	file, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	_, err = file.Write(append(line, '\n'))
	return errors.Join(err, file.Close())
}

// ReadReports reads the reports that [Report.Save] has written.
func ReadReports(from io.Reader) ([]Report, error) {
	var all []Report
	d := json.NewDecoder(from)
	for {
		var r Report
		switch err := d.Decode(&r); {
		case errors.Is(err, io.EOF):
			return all, nil
		case err != nil:
			return nil, fmt.Errorf("report %d: %w", len(all)+1, err)
		}
		all = append(all, r)
	}
}

// Lane is a kind of test run, CI or nightly. Each has its own minimum counts.
type Lane string

// The lanes. A release check counts as ten nightly runs.
const (
	CI    Lane = "ci"
	Night Lane = "night"
)

// Least is the minimum count that a lane requires: with real processes, and including simulations.
type Least struct{ Real, All int64 }

// Total is one quantity summed over the reports of a lane, with its required minimum.
type Total struct {
	Name      string
	Real      int64 // with real processes
	Simulated int64
	Least     Least // zero if there is no minimum
}

// Enough reports whether the total reaches the minimum for the given number of runs of the lane.
func (t Total) Enough(runs float64) bool {
	return float64(t.Real) >= runs*float64(t.Least.Real) && float64(t.Real+t.Simulated) >= runs*float64(t.Least.All)
}

// Broken is the name of the [Total] that counts violations, which must be 0.
const Broken = "broken promises"

// quantities lists the totals and their minimums. Faults that end in SIGKILL also count as kills.
var quantities = []struct {
	name      string
	ci, night Least
	of        func(Counts) int64
}{
	{"revocations acknowledged", Least{250_000, 0}, Least{20_000_000, 0}, func(c Counts) int64 { return c.Acknowledged }},
	{"revocations of which nobody knows", Least{}, Least{}, func(c Counts) int64 { return c.Unsure }},
	{"checks", Least{5_000_000, 0}, Least{200_000_000, 0}, func(c Counts) int64 { return c.Checks }},
	{"checks that could have shown a loss", Least{}, Least{}, func(c Counts) int64 { return c.Judged }},
	{"checks that had to see a recent write", Least{}, Least{}, func(c Counts) int64 { return c.Strictness.Strict }},
	{
		"kill -9 and start",
		Least{60, 0},
		Least{3000, 0},
		sumFaults("kill", "kill/all", "disk", "disk/lost-write", "wipe", "damage"),
	},
	{"kills between sending and fsync", Least{1, 0}, Least{20, 0}, sumFaults("disk/lost-write")},
	{"partitions", Least{2, 30}, Least{0, 500}, sumFaults(
		"partition/halves", "partition/isolate", "partition/oneway", "partition/bridge", "partition/other",
	)},
	{"pauses", Least{3, 30}, Least{0, 500}, sumFaults("pause")},
	{"clock steps", Least{0, 50}, Least{0, 500}, sumFaults("clock")},
	{
		"disk faults, damage, lost directories",
		Least{0, 100},
		Least{0, 1000},
		sumFaults("disk", "disk/recovers", "wipe", "damage"),
	},
	{"rolling upgrades and roll-backs", Least{1, 0}, Least{20, 0}, sumFaults("upgrade/rolling")},
	{Broken, Least{}, Least{}, func(c Counts) int64 {
		sum := 0
		for _, n := range c.Broken {
			sum += n
		}
		return int64(sum)
	}},
}

// sumFaults returns a function that sums the counts of the named faults.
func sumFaults(names ...string) func(Counts) int64 {
	return func(c Counts) int64 {
		sum := 0
		for _, name := range names {
			sum += c.Faults[name]
		}
		return int64(sum)
	}
}

// Totals adds up reports.
func Totals(lane Lane, reports []Report) []Total {
	var all []Total
	for _, q := range quantities {
		t := Total{Name: q.name, Least: q.night}
		if lane == CI {
			t.Least = q.ci
		}

		for _, r := range reports {
			if n := q.of(r.Counts); r.Test == Simulation {
				t.Simulated += n
			} else {
				t.Real += n
			}
		}
		all = append(all, t)
	}
	return all
}
