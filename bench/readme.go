package main

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// The figures in the README stand between these lines and are written by -readme only.
const (
	readmeBegin = "<!-- figures: made by make readme-figures, do not edit -->"
	readmeEnd   = "<!-- end of figures -->"
)

// runsDir, in the directory of results, keeps what the README shows of each run of the scenario lookup. A new run
// replaces the results of the same day, and one run alone hides how much the runs differ.
const runsDir = "runs"

// The columns and rows of the table in the README.
var (
	readmeTables = []string{"lookup/10000/0", "lookup/1000000/0", "lookup/10000000/0"}
	readmeRows   = []struct{ what, subject string }{
		{"**revokd**, in the memory of a Go service", clientFull},
		{"map with an RWMutex", mapLock},
		{"otter, a cache for Go", otterCache},
		{"Redis `EXISTS` over TCP", redisTCP},
	}
)

// writeReadme adds the latest results to the kept runs, and puts the figures into the README.
func writeReadme(root string) error {
	results := filepath.Join(root, "bench", "results")
	if err := keepRun(results); err != nil {
		return err
	}
	path := filepath.Join(root, "README.md")
	old, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	text, err := withFigures(old, results)
	if err != nil || bytes.Equal(old, text) {
		return err
	}
	return os.WriteFile(path, text, 0o644)
}

// latestResults reads the last directory of results, by name.
func latestResults(results string) (name string, all []*Result, err error) {
	dirs, err := filepath.Glob(filepath.Join(results, "20*"))
	if err != nil {
		return "", nil, err
	}
	if len(dirs) == 0 {
		return "", nil, fmt.Errorf("%s holds no results: make bench", results)
	}
	dir := slices.Max(dirs)
	all, err = readResults(dir)
	return filepath.Base(dir), all, err
}

func lookupOf(all []*Result) (*Result, error) {
	i := slices.IndexFunc(all, func(r *Result) bool { return r.Scenario == "lookup" })
	if i < 0 {
		return nil, errors.New("the latest results lack the scenario lookup")
	}
	return all[i], nil
}

// keepRun copies the figures that the README shows from the latest results to runsDir.
func keepRun(results string) error {
	_, all, err := latestResults(results)
	if err != nil {
		return err
	}
	run, err := lookupOf(all)
	if err != nil {
		return err
	}
	kept := *run
	kept.Tables, kept.Figures, kept.Curves, kept.Notes = nil, nil, nil, nil
	for _, table := range readmeTables {
		for _, row := range readmeRows {
			if f := find(all, table, row.subject, "p50"); f != nil {
				kept.Figures = append(kept.Figures, *f)
			}
		}
	}
	dir := filepath.Join(results, runsDir)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return kept.writeFile(filepath.Join(dir, run.Began.UTC().Format("2006-01-02-150405")+".json"))
}

// runsLike returns the latest run, and the other kept runs on the same kind of machine.
func runsLike(latest *Result, results string) ([]*Result, error) {
	paths, err := filepath.Glob(filepath.Join(results, runsDir, "*.json"))
	if err != nil {
		return nil, err
	}
	var runs []*Result
	for _, path := range paths {
		r, err := readResult(path)
		if err != nil {
			return nil, err
		}
		if r.Machine.CPU == latest.Machine.CPU && r.Machine.Cores == latest.Machine.Cores && !r.Began.Equal(latest.Began) {
			runs = append(runs, r)
		}
	}
	return append(runs, latest), nil
}

// withFigures returns the README with the figures of the latest results and the kept runs.
func withFigures(readme []byte, results string) ([]byte, error) {
	before, rest, ok1 := bytes.Cut(readme, []byte(readmeBegin))
	_, after, ok2 := bytes.Cut(rest, []byte(readmeEnd))
	if !ok1 || !ok2 {
		return nil, errors.New("the README lacks the lines between which the figures stand")
	}
	name, all, err := latestResults(results)
	if err != nil {
		return nil, err
	}
	latest, err := lookupOf(all)
	if err != nil {
		return nil, err
	}
	runs, err := runsLike(latest, results)
	if err != nil {
		return nil, err
	}
	var b strings.Builder
	b.WriteString(readmeBegin + "\n\n")
	writeLookups(&b, runs)
	writeCosts(&b, all)
	fmt.Fprintf(&b, "\n`make bench` measured this on %d cores of %s.\n", latest.Machine.Cores, latest.Machine.CPU)
	fmt.Fprintf(&b, "[The report](bench/results/%s/report.md) has the commit and the day of each scenario.\n", name)
	b.WriteString("\n" + readmeEnd)
	return slices.Concat(before, []byte(b.String()), after), nil
}

// writeLookups writes the table. Each ratio compares figures of one run.
func writeLookups(b *strings.Builder, runs []*Result) {
	b.WriteString("How long it takes to learn that a token is not revoked, as a multiple of revokd's median. ")
	b.WriteString("Below 1x, revokd is slower.\n")
	if len(runs) > 1 {
		fmt.Fprintf(b, "Each range covers %d runs.\n", len(runs))
	}
	b.WriteString("\n| Revocations held | 10 k | 1 M | 10 M | median at 1 M |\n|---|--:|--:|--:|--:|\n")
	multiple := func(v float64) string { return twoDigits(v) + "x" }
	for _, row := range readmeRows {
		medians := over(runs, func(run []*Result) float64 { return medianOf(run, readmeTables[1], row.subject, "p50") })
		if len(medians) == 0 {
			continue
		}
		fmt.Fprintf(b, "| %s |", row.what)
		for _, table := range readmeTables {
			ratios := over(runs, func(run []*Result) float64 {
				return medianOf(run, table, row.subject, "p50") / medianOf(run, table, clientFull, "p50")
			})
			fmt.Fprintf(b, " %s |", span(ratios, multiple))
		}
		fmt.Fprintf(b, " %s |\n", span(medians, func(v float64) string { return number(v, "ns") }))
	}
}

// writeCosts writes the sentences about the JSON call and about memory, as far as the results have these figures.
func writeCosts(b *strings.Builder, all []*Result) {
	b.WriteString("\n")
	call, exists := find(all, "remote/1", checkByJSON, "p50"), find(all, "remote/1", redisTCP, "p50")
	if call != nil && exists != nil {
		fmt.Fprintf(b, "- **The JSON call of the quick start takes %s times as long as Redis**: %s against %s for one caller, ",
			twoDigits(call.Median()/exists.Median()), number(call.Median(), call.Unit), number(exists.Median(), exists.Unit))
		b.WriteString("without verifying a signature.\n")
	}
	own := medianOf(all, "memory/slope", "revokd table", "resident")
	redis := medianOf(all, "memory/slope", "Redis, SET key 1 EX", "resident")
	if own > 0 && redis > 0 {
		fmt.Fprintf(b, "- A revocation takes %.0f bytes of memory. Redis takes %.0f.\n", own, redis)
	}
}

// medianOf returns the median of a figure, or NaN if there is no such figure.
func medianOf(all []*Result, table, subject, metric string) float64 {
	f := find(all, table, subject, metric)
	if f == nil {
		return math.NaN()
	}
	return f.Median()
}

// over returns a value for each run that has one.
func over(runs []*Result, value func(run []*Result) float64) []float64 {
	var values []float64
	for _, r := range runs {
		if v := value([]*Result{r}); !math.IsNaN(v) {
			values = append(values, v)
		}
	}
	return values
}

// span shows the least and the greatest value, or one of them if both look the same.
func span(values []float64, show func(float64) string) string {
	if len(values) == 0 {
		return ""
	}
	least, most := show(slices.Min(values)), show(slices.Max(values))
	if least == most {
		return least
	}
	return least + " to " + most
}

// twoDigits rounds to two significant digits. Runs differ by more than a third digit would show.
func twoDigits(v float64) string {
	rounded, _ := strconv.ParseFloat(strconv.FormatFloat(v, 'g', 2, 64), 64) // FormatFloat writes valid numbers
	return digits(rounded)
}
