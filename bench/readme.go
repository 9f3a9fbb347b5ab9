package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// The figures in the README stand between these lines and are written by -readme only.
const (
	readmeBegin = "<!-- figures: made by make readme-figures, do not edit -->"
	readmeEnd   = "<!-- end of figures -->"
)

// writeReadme puts the figures of the latest results into the README.
func writeReadme(root string) error {
	path := filepath.Join(root, "README.md")
	old, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	text, err := withFigures(old, filepath.Join(root, "bench", "results"))
	if err != nil || bytes.Equal(old, text) {
		return err
	}
	return os.WriteFile(path, text, 0o644)
}

// withFigures returns the README with the figures of the latest directory of results, by name.
func withFigures(readme []byte, results string) ([]byte, error) {
	before, rest, ok1 := bytes.Cut(readme, []byte(readmeBegin))
	_, after, ok2 := bytes.Cut(rest, []byte(readmeEnd))
	if !ok1 || !ok2 {
		return nil, errors.New("the README lacks the lines between which the figures stand")
	}
	dirs, err := filepath.Glob(filepath.Join(results, "20*"))
	if err != nil {
		return nil, err
	}
	block := "\nNo complete run has been committed yet: `make bench` makes one.\n"
	if len(dirs) > 0 {
		dir := slices.Max(dirs)
		all, err := readResults(dir)
		if err != nil {
			return nil, err
		}
		block = readmeFigures(all, "bench/results/"+filepath.Base(dir))
	}
	return slices.Concat(before, []byte(readmeBegin+"\n"+block+"\n"+readmeEnd), after), nil
}

// readmeFigures is what a new user wants to know first. The report has the rest.
func readmeFigures(all []*Result, dir string) string {
	if len(all) == 0 {
		return "\n" + dir + " holds no results.\n"
	}
	var b strings.Builder
	b.WriteString("\nHow long it takes to learn that a token is not revoked, as a multiple of revokd's median. Below 1x, revokd is slower.\n\n")
	b.WriteString("| Revocations held | 10 k | 1 M | 10 M | median at 1 M | p99 at 1 M |\n|---|--:|--:|--:|--:|--:|\n")
	for _, row := range []struct{ what, subject string }{
		{"**revokd**, in the memory of a Go service", clientFull},
		{"map with an RWMutex", mapLock},
		{"otter, a cache for Go", otterCache},
		{"Redis `EXISTS` over TCP", redisTCP},
	} {
		p50, p99 := find(all, "lookup/1000000/0", row.subject, "p50"), find(all, "lookup/1000000/0", row.subject, "p99")
		if p50 == nil || p99 == nil {
			continue
		}
		fmt.Fprintf(&b, "| %s |", row.what)
		for _, table := range []string{"lookup/10000/0", "lookup/1000000/0", "lookup/10000000/0"} {
			fmt.Fprintf(&b, " %s |", ratio(find(all, table, clientFull, "p50"), find(all, table, row.subject, "p50"), false))
		}
		fmt.Fprintf(&b, " %s | %s |\n", number(p50.Median(), "ns"), number(p99.Median(), "ns"))
	}
	own, redis := find(all, "memory/slope", "revokd table", "resident"), find(all, "memory/slope", "Redis, SET key 1 EX", "resident")
	if own != nil && redis != nil {
		fmt.Fprintf(&b, "\nA revocation takes %s bytes of memory. Redis takes %s.", digits(own.Median()), digits(redis.Median()))
	}
	m := all[0].Machine
	fmt.Fprintf(&b, "\nMeasured by `make bench` on %d cores of %s, %s: [the whole report](%s/report.md).\n", m.Cores, m.CPU, all[0].Began.UTC().Format("2006-01-02"), dir)
	return b.String()
}
