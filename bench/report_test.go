package main

import (
	"encoding/xml"
	"math"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
)

func readFile(t *testing.T, path ...string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(path...))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func publishedResults(t *testing.T) results {
	t.Helper()
	all, err := readResults(filepath.Join("..", published))
	if err != nil {
		t.Fatal(err)
	}
	return all
}

var rowsOfPages = map[string]func(results) []row{"README.md": readmeRows, "docs/performance.md": pageRows}

// The committed pages, report and plots show the figures of the committed results.
func TestPublishedFiguresAgree(t *testing.T) {
	all := publishedResults(t)
	for name, figures := range pages {
		page := readFile(t, "..", name)
		want, err := withFigures(page, figures(all))
		if err != nil || page != want {
			t.Errorf("withFigures(%s) changes the page or fails (%v), want neither: run make readme-figures", name, err)
		}
	}

	for name, want := range reportFiles(all) {
		got := readFile(t, "..", published, name)
		if strings.HasSuffix(name, ".svg") { // the rounding of coordinates may depend on the processor
			got, want = textsOf(t, got), textsOf(t, want)
		}
		if got != want {
			t.Errorf("reportFiles()[%q] differs from the file, want them equal: run make readme-figures", name)
		}
	}
}

// Each row of the pages and each of mainGoals has three published runs of pageScenarios, of one commit and one machine.
func TestPageIsOfOneBenchmark(t *testing.T) {
	all := publishedResults(t).ofPage()
	if got := distinct(all.inOrder(), result.source); len(got) != 1 {
		t.Errorf("the page has the sources %q, want one: run make bench-page", got)
	}

	rows := pageRows(all)
	for _, b := range slices.Concat(mainGoals...) {
		rows = append(rows, b.row)
	}
	for _, w := range rows {
		if got := len(w.pairs(all)); got != wholeRuns {
			t.Errorf("%q has %d runs beside %s, want %d: run make bench-page", w.what(), got, w.other, wholeRuns)
		}
	}
}

// The page stays short, has the rows of the README, and takes its losses only from its own scenarios.
func TestPageRows(t *testing.T) {
	if got := len(pageRows(nil)) + len(lossKinds); got > 16 {
		t.Errorf("the page can have %d rows, want at most 16", got)
	}

	all := publishedResults(t)
	for _, w := range readmeRows(all) {
		if !slices.Contains(pageRows(all), w) {
			t.Errorf("the README has %q, want it on the performance page too", w.what())
		}
	}
	for _, k := range lossKinds {
		for _, name := range k.scenarios {
			if !slices.Contains(pageScenarios, name) {
				t.Errorf("a loss can come from %s, want only %q", name, pageScenarios)
			}
		}
	}
}

// Each further goal has published figures. This catches a goal with a name that no scenario reports.
func TestEveryGoalHasFigures(t *testing.T) {
	all, list := publishedResults(t), goals
	if len(all["uncleared"]) > 0 && len(all["herd"]) > 0 {
		list = slices.Concat(goals, filterGoals())
	}
	if len(all[neighboursScenario]) > 0 {
		list = slices.Concat(list, neighbourGoals)
	}
	for _, b := range slices.Concat(list...) {
		if len(b.pairs(all)) == 0 {
			t.Errorf("pairs of %q beside %s is empty, want figures", b.what(), b.other)
		}
	}
}

// A goal that would mislead says in itself what it measures.
func TestGoalsHaveCaveats(t *testing.T) {
	w, want := requestRow(goApplication, false), "caches verified signatures"
	if got := goalsTable(goals, runsOf(w, 1, 2)).lines[1][0]; !strings.Contains(got, want) {
		t.Errorf("goalsTable names the row %q, want %q in it", got, want)
	}
}

// The README shows a new token in the language in which it gains least.
func TestReadmeShowsLeastGain(t *testing.T) {
	var r result
	for i, seconds := range []float64{1, 3, 2} {
		r.add(libraries[i].farTable(), revokdName, p50, seconds)
		r.add(libraries[i].farTable(), redisName, p50, 10)
	}
	if got, want := readmeRows(results{"node-fleet": {r}}), farRow(libraries[1]); !slices.Contains(got, want) {
		t.Errorf("readmeRows = %v, want %v in them", got, want)
	}
}

// The longer good tokens pass in an outage, the better.
func TestOutageGoalIsALowerBound(t *testing.T) {
	w := row{javaLibrary.lostNodeTable(), serves, filterName, goClientName}
	for seconds, want := range map[float64]string{29: "reached", 0: "**missed**"} {
		lines := goalsTable(filterGoals(), runsOf(w, seconds, 30)).lines
		if len(lines) != 2 || lines[1][len(lines[1])-1] != want {
			t.Errorf("goalsTable(%g s beside 30 s) = %q, want %s", seconds, lines[1:], want)
		}
	}
}

// Each plot is valid XML, and has all its dots inside the image.
func TestPlots(t *testing.T) {
	files := reportFiles(publishedResults(t))
	for name, dots := range map[string]int{"lookup.svg": 7, "growth.svg": 15, "regions.svg": 32} {
		var plot struct {
			Dots []struct {
				X float64 `xml:"cx,attr"`
				Y float64 `xml:"cy,attr"`
			} `xml:"circle"`
			Height float64 `xml:"height,attr"`
		}
		if err := xml.Unmarshal([]byte(files[name]), &plot); err != nil || len(plot.Dots) != dots {
			t.Fatalf("Unmarshal(%s) = %v with %d dots, want nil with %d", name, err, len(plot.Dots), dots)
		}
		for _, d := range plot.Dots {
			if !(d.X > 0 && d.X < plotWidth && d.Y > 0 && d.Y < plot.Height) {
				t.Errorf("%s has a dot at %v, want it within %v by %v", name, d, plotWidth, plot.Height)
			}
		}
	}
}

// textsOf returns the texts of a plot, each on a line.
func textsOf(t *testing.T, svg string) string {
	t.Helper()
	var plot struct {
		Texts []string `xml:"text"`
	}
	if err := xml.Unmarshal([]byte(svg), &plot); err != nil {
		t.Fatal(err)
	}
	return strings.Join(plot.Texts, "\n") + "\n"
}

// The lookup plot and the tables of the pages take their figures from the same run.
func TestPlotAndTableAreOfOneRun(t *testing.T) {
	all := results{}
	// Each peer has its median ratio in another run.
	for _, times := range [][]float64{{11, 20, 41, 62}, {12, 40, 61, 22}, {13, 60, 21, 42}} {
		var r result
		for i, name := range []string{revokdName, rueidisName, goRedisName, pubSubName} {
			r.add(plottedTable, name, p50, times[i])
		}
		all["lookup"] = append(all["lookup"], r)
	}

	plot := textsOf(t, plotOf("lookup", all))
	for name, rows := range rowsOfPages {
		var cells []string
		for _, line := range rowsTable(rows(all), all).lines[1:] {
			if line[5] != notMeasured {
				cells = append(cells, line[3:5]...)
			}
		}
		absent := func(cell string) bool { return !strings.Contains(plot, "\n"+cell+"\n") }
		if len(cells) == 0 || slices.ContainsFunc(cells, absent) {
			t.Errorf("%s has the figures %q, want at least one, and all in the plot %q", name, cells, plot)
		}
	}
}

// A scenario that was measured again later has its own commit, date and machine in the report.
func TestRepeatedScenarioHasItsOwnSource(t *testing.T) {
	all := publishedResults(t)
	for name, runs := range all {
		for i := range runs {
			runs[i].Date, runs[i].Machine = "Monday", machine{Commit: "old", Hardware: "AMD", Software: "Go 1"}
			if name == "go" {
				runs[i].Date, runs[i].Machine = "Friday", machine{Commit: "new", Hardware: "Intel", Software: "Go 2"}
			}
		}
	}

	got, want := reportFiles(all)["report.md"], "## go\n\nSource: commit new on Friday, on Intel. Software: Go 2."
	if !strings.Contains(got, want) {
		t.Errorf("the report is\n%s\nwant %q in it", got, want)
	}
}

// runsOf returns results with a run for each pair of values: revokd's figure in row w, then the peer's.
func runsOf(w row, values ...float64) results {
	all := results{}
	for p := range slices.Chunk(values, 2) {
		var r result
		r.add(w.table, w.own, w.metric, p[0])
		r.add(w.table, w.other, w.metric, p[1])
		all["writes"] = append(all["writes"], r)
	}
	return all
}

// A row shows both figures of the run with the median ratio. Of two middle runs, it shows the worse for revokd.
func TestRowIsOfOneRun(t *testing.T) {
	latency, rate := remoteRow, writesRow("")
	for _, c := range []struct {
		row    row
		values []float64
		want   []string
	}{
		// The medians of the columns would be 4 s and 3 s.
		{latency, []float64{1, 2, 4, 12, 9, 3}, []string{"1 s", "2 s", "2x better"}},
		{rate, []float64{1, 2, 4, 12, 9, 3}, []string{"1/s", "2/s", "**2x worse**"}},
		{latency, []float64{1, 2, 3, 2}, []string{"3 s", "2 s", "**1.5x worse**"}},
		{rate, []float64{1, 2, 3, 2}, []string{"1/s", "2/s", "**2x worse**"}},
		{rate, []float64{3000, 2000}, []string{"3 k/s", "2 k/s", "1.5x better"}},
		{latency, []float64{104e-6, 100e-6}, []string{"104 us", "100 us", "equal"}},
		{besideRedis("outage", passes), []float64{29, 0}, []string{"29 s", "0", "**worse**"}},
		{besideRedis("outage", passes), []float64{0, 0}, []string{"0", "0", "equal"}},
		{latency, nil, []string{"", "", notMeasured}},
	} {
		got := rowsTable([]row{c.row}, runsOf(c.row, c.values...)).lines[1][3:]
		if !slices.Equal(got, c.want) {
			t.Errorf("rowsTable(%s of %v) = %q, want %q", c.row.metric, c.values, got, c.want)
		}
	}
}

// The table of goals says whether the ratio to the peer reaches the required bound, and the more ambitious aim.
func TestGoals(t *testing.T) {
	if len(goals) > 25 {
		t.Errorf("len(goals) = %d, want at most 25, so that the table stays readable", len(goals))
	}

	rate, latency := writesRow(""), remoteRow
	onlyAim, onlyRequired := startRow(10_000_000), startRow(1_000_000)
	for _, c := range []struct {
		row   row
		ratio float64
		want  string
	}{
		{rate, 0.89, "**missed**"},
		{rate, 0.9, "reached"},
		{rate, 1.29, "reached"},
		{rate, 1.3, "aim reached"},
		{latency, 0.91, "**missed**"},
		{latency, 0.9, "reached"},
		{latency, 0.6, "aim reached"},
		{onlyAim, 1.01, "aim not reached"},
		{onlyAim, 1, "aim reached"},
		{onlyRequired, 1.01, "**missed**"},
		{onlyRequired, 1, "reached"},
	} {
		lines := goalsTable(goals, runsOf(c.row, c.ratio, 1)).lines
		if len(lines) != 2 || lines[1][len(lines[1])-1] != c.want {
			t.Errorf("goalsTable(%s at ratio %g) = %q, want %s", c.row.what(), c.ratio, lines[1:], c.want)
		}
	}
}

// A goal that compares revokd with two peers has a ratio and an outcome for each.
func TestGoalBesideTwoPeers(t *testing.T) {
	all := runsOf(lookupBesideMaps, 1, 2)
	all["writes"][0].add(lookupBesideOtter.table, otterName, p50, 1)
	got, want := goalsTable(goals, all).lines[1][4:], []string{"0.5; 1", "0.5; 1", "reached; **missed**"}
	if !slices.Equal(got, want) {
		t.Errorf("goalsTable's line ends with %q, want %q", got, want)
	}
}

// Each flaw that makes results unreliable gets a warning, and flawless results get none.
func TestWarnings(t *testing.T) {
	for want, spoil := range map[string]func(all results){
		"":                          func(results) {},
		"mean nothing: java.":       func(all results) { all["java"][1].Quick = true },
		"Failed: java.":             func(all results) { all["java"][1].Error = "broken" },
		"Uncommitted code: java.":   func(all results) { all["java"][1].Machine.Commit += dirty },
		"of the CPU: java.":         func(all results) { all["java"][1].Others = 0.06 },
		"several commits":           func(all results) { all["java"][1].Machine.Commit = "another" },
		"Runs are missing: java.":   func(all results) { all["java"] = all["java"][1:] },
		"Runs are missing: growth.": func(all results) { delete(all, "growth") },
		"0.6 ms: java.": func(all results) {
			all["java"][1].add(javaApplication.table(true), roundTripName, p50, 0.001)
		},
	} {
		all := results{}
		for _, s := range plan(scenarios, wholeRuns) {
			all[s.name] = append(all[s.name], result{Machine: machine{Commit: "abc"}})
		}

		spoil(all)
		got := provenance(all)
		if !strings.Contains(got, want) || strings.Contains(got, "Warning") == (want == "") {
			t.Errorf("provenance = %q, want the warning %q (none if empty)", got, want)
		}
	}
}

// The pages warn if their rows are flawed or mixed, and not about the scenarios that they do not show.
func TestPagesWarnOfTheirOwnFigures(t *testing.T) {
	for want, spoil := range map[string]func(all results){
		"":                          func(all results) { all["java"] = []result{{Quick: true}} },
		"mean nothing: writes.":     func(all results) { all["writes"][0].Quick = true },
		"Runs are missing: writes.": func(all results) { delete(all, "writes") },
		"not of one commit": func(all results) {
			for i := range all["writes"] {
				all["writes"][i].Machine.Hardware = "another"
			}
		},
	} {
		all := results{}
		for _, s := range plan(scenarios, wholeRuns) {
			all[s.name] = append(all[s.name], result{Machine: machine{Commit: "abc"}})
		}

		spoil(all)
		for name, figures := range pages {
			if got := figures(all); !strings.Contains(got, want) || strings.Contains(got, "Warning") == (want == "") {
				t.Errorf("%s has %q, want the warning %q (none if empty)", name, got, want)
			}
		}
	}
}

// A figure is rounded to three significant digits, in a unit that fits its size.
func TestFormat(t *testing.T) {
	for _, c := range []struct {
		metric metric
		value  float64
		want   string
	}{
		{p50, 271e-9, "271 ns"},
		{p50, 999.7e-9, "1 us"},
		{p99, 0.024549, "24.5 ms"},
		{restart, 1.357, "1.36 s"},
		{throughput, 946, "946/s"},
		{throughput, 3.941e6, "3.94 M/s"},
		{memory, 69.12, "69.1 B"},
	} {
		if got := c.metric.format(c.value); got != c.want {
			t.Errorf("%s.format(%g) = %q, want %q", c.metric, c.value, got, c.want)
		}
	}
}

// An infinite figure, which JSON cannot hold, marks its run as failed. The other figures are still saved.
func TestResultsSurviveABadFigure(t *testing.T) {
	all, dir := runsOf(remoteRow, 1, 2, 3, math.Inf(1)), t.TempDir()
	if err := all.write(dir, "writes"); err != nil {
		t.Fatal(err)
	}

	got, err := readResults(dir)
	if err != nil || !reflect.DeepEqual(got, all) {
		t.Fatalf("readResults = %v, %v, want %v", got, err, all)
	}
	if bad := got["writes"][1]; len(bad.Figures) != 1 || bad.Error == "" {
		t.Errorf("the run with an infinite figure is %v, want one figure and an error", bad)
	}
}

// For each kind of operation, the page shows the comparison in which revokd is furthest behind a peer. A kind in
// which revokd is never behind gets no row.
func TestWorstLossesAreShown(t *testing.T) {
	all := results{"writes": {{}}, "remote": {{}}, "lookup": {{}}}
	for scenario, figures := range map[string][]figure{
		"writes": {
			{"a", revokdName, throughput, 1},
			{"a", redisName, throughput, 2},
			{"b", rotateByRedis, throughput, 1},
			{"b", rotateByClient, throughput, 9},
			{"b", redisName, throughput, 3},
		},
		"remote": {{"c", checkByRedis, p50, 1}, {"c", checkByJSON, p50, 9}, {"c", redisName, p50, 2}},
		"lookup": {{"d", revokdName, p50, 4}, {"d", otterName, p50, 2}, {"d", mapName, p50, 3}},
	} {
		all[scenario][0].Figures = figures
	}

	want := []row{{"d", p50, revokdName, otterName}, {"b", throughput, rotateByRedis, redisName}}
	if got := withLosses(nil, all); !slices.Equal(got, want) {
		t.Errorf("withLosses = %v, want %v", got, want)
	}
}

// The README's first row compares revokd with the faster of the two caching Redis clients.
func TestReadmeBeginsWithFasterCachedClient(t *testing.T) {
	for faster, slower := range map[string]string{rueidisName: goRedisName, goRedisName: rueidisName} {
		all := runsOf(activeRow(faster), 1, 2)
		all["writes"][0].add(plottedTable, slower, p50, 3)
		if got := readmeRows(all)[0].other; got != faster {
			t.Errorf("the README's first row is beside %s, want %s", got, faster)
		}
	}
}
