// Command totals adds up the reports of a CI or nightly run, and prints a Markdown table of the totals and their required
// minimums. It exits with status 1 if a total is too low or a guarantee was violated.
//
//	go run ./internal/testkit/history/totals -lane night -of 0.33 histories.json
//
// Use -part if only some stages have run. Low totals and a missing report file are then accepted.
package main

import (
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/revokd/revokd/internal/testkit/history"
)

func main() {
	lane := flag.String("lane", string(history.Night), "ci or night")
	of := flag.Float64("of", 1, "how many runs of the lane")
	part := flag.Bool("part", false, "only a part of the lane has run")
	flag.Parse()
	if err := run(history.Lane(*lane), flag.Arg(0), *of, *part); err != nil {
		fmt.Fprintln(os.Stderr, "totals:", err)
		os.Exit(1)
	}
}

// run prints the totals of the reports at path. It returns an error for any violation and, unless part is set, for
// totals that are too low.
func run(lane history.Lane, path string, runs float64, part bool) error {
	if lane != history.CI && lane != history.Night {
		return fmt.Errorf("-lane %q: ci or night", lane)
	}

	file, err := os.Open(path)
	if part && errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }() // the file is only read, so Close cannot lose data
	reports, err := history.ReadReports(file)
	if err != nil {
		return err
	}

	fmt.Println("| | real processes | simulated | at least |")
	fmt.Println("|---|--:|--:|--:|")
	few := 0
	broken := false
	for _, t := range history.Totals(lane, reports) {
		var least []string
		if n := int64(runs * float64(t.Least.Real)); n > 0 {
			least = append(least, fmt.Sprintf("%d (real)", n))
		}
		if n := int64(runs * float64(t.Least.All)); n > 0 {
			least = append(least, fmt.Sprint(n))
		}
		if !t.Enough(runs) {
			few++
			least = append(least, "too few")
		}
		fmt.Printf("| %s | %d | %d | %s |\n", t.Name, t.Real, t.Simulated, strings.Join(least, ", "))
		if t.Name == history.Broken && t.Real+t.Simulated > 0 {
			broken = true
		}
	}

	if broken {
		return errors.New("promises were broken")
	}
	if few > 0 && !part {
		return fmt.Errorf("%d quantities are too small: the run is invalid", few)
	}
	return nil
}
