package main

import "strings"

// headline is a row of the README, with a name that needs no knowledge of the benchmark.
type headline struct {
	name string
	row
}

// headlines are the table of the README. The performance page has each of them with its source.
func headlines(all results) []headline {
	list := []headline{{"A lookup in a Go service, among a million revocations", cachedRow(all)}}
	if l, ok := leastFilterGain(all); ok {
		name := "A new token in " + l.language + " with the library's filter, 0.5 ms from the server"
		list = append(list, headline{name, filterRow(l.filterFarTable(), p50)})
	}
	return append(list,
		headline{"Verifying and checking a token at the server", remoteRow},
		headline{"A logout reaches the last of 1 000 Go services", replicasLatencyRow})
}

func readmeRows(all results) (rows []row) {
	for _, h := range headlines(all) {
		rows = append(rows, h.row)
	}
	return rows
}

// readmeFigures returns the table of the headlines, and any warning about their results.
func readmeFigures(all results) string {
	t := table{firstNumber: 2}
	t.add("Median latency", "Compared with", "revokd", "Peer", "revokd is")
	for _, h := range headlines(all) {
		line := rowsTable([]row{h.row}, all).lines[1]
		t.add(append([]string{h.name}, line[1:5]...)...)
	}

	shown := resultsOf(readmeRows(all), all)
	if list := append(doubts(shown), gaps(shown, false)...); len(list) > 0 {
		return t.markdown() + "\n> **Warning.** " + strings.Join(list, " ") + "\n"
	}
	return t.markdown()
}
