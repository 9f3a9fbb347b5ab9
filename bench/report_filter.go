package main

import "slices"

// hasFilter says whether the library was measured with its filter.
func (all results) hasFilter(l library) bool { return len(all[l.name+filterSuffix]) > 0 }

func filterRow(table string, m metric) row { return row{table, m, filterName, redisName} }

// libraryRows show each library with its filter, or alone if that was not measured.
func libraryRows(all results) (rows []row) {
	for _, l := range libraries {
		if !all.hasFilter(l) {
			rows = append(rows, fleetRow(l))
			continue
		}
		fleet := l.filterFleetTable(largeFleet)
		rows = append(rows, filterRow(l.filterFarTable(), p50), filterRow(l.filterNewTable(), cpu),
			filterRow(l.unclearedTable(unclearedKinds[0]), cpu), filterRow(fleet, uncached), filterRow(fleet, cpu))
		if l.name == nodeLibrary.name {
			rows = append(rows, row{fleet, cpu, filterName, nodeRedisName})
		}
	}
	return rows
}

// leastFilterGain returns the library whose filter gains least in the latency of a new token. ok is false without
// figures.
func leastFilterGain(all results) (least library, ok bool) {
	most := 0.0
	for _, l := range libraries {
		if p, measured := filterRow(l.filterFarTable(), p50).shown(all); measured && p.ratio() > most {
			least, most, ok = l, p.ratio(), true
		}
	}
	return least, ok
}

// rowsMarkdown returns the table of the rows. Several rows about the filter get a second one.
func rowsMarkdown(rows []row, all results) string {
	filtered := slices.DeleteFunc(slices.Clone(rows), func(w row) bool { return w.own != filterName })
	if len(filtered) < 2 {
		return rowsTable(rows, all).markdown()
	}
	others := slices.DeleteFunc(slices.Clone(rows), func(w row) bool { return w.own == filterName })
	return rowsTable(others, all).markdown() + "\n" + filterTable(filtered, all).markdown()
}

// filterTable also has the figures without the filter, from the same run.
func filterTable(rows []row, all results) table {
	t := table{firstNumber: 2}
	t.add("The libraries", "Compared with", "Peer", "Without the filter", "With the filter")
	var runs []result
	for i, w := range rows {
		p, ok := w.shown(all)
		if i > 0 && rows[i-1].table == w.table && rows[i-1].metric == w.metric { // a second peer, in the same run
			p, ok = w.in(runs[i-1])
		}
		runs = append(runs, p.run)
		w.own = revokdName
		plain, plainOK := w.in(p.run)
		if !ok || !plainOK {
			t.add(w.what(), w.other, "", "", notMeasured)
			continue
		}

		cell := func(p pair) string {
			if w.metric == uncached { // a factor would only repeat the share
				return w.metric.format(p.own)
			}
			return w.metric.format(p.own) + ", " + verdict(w.metric, p)
		}
		t.add(w.what(), w.other, w.metric.format(p.other), cell(plain), cell(p))
	}
	return t.withSources(all, runs)
}

// filterGoals are those of the scenarios that have run.
func filterGoals(all results) (list []goal) {
	for _, c := range []struct {
		library
		required, aim float64 // of the CPU time of a new token
	}{{pythonLibrary, 1.4, 0.7}, {nodeLibrary, 1, 0.3}, {javaLibrary, 0.7, 0.3}} {
		if all.hasFilter(c.library) {
			list = append(list,
				goal{{filterRow(c.filterFleetTable(largeFleet), uncached), 0.02, 0.005}},
				goal{{filterRow(c.filterFarTable(), p50), 0.3, 0.1}},
				goal{{filterRow(c.filterNewTable(), cpu), c.required, c.aim}},
				goal{{filterRow(c.filterFleetTable(largeFleet), cpu), 1.1, 0.6}})
			for _, u := range unclearedKinds {
				list = append(list, goal{{row{c.unclearedTable(u), cpu, filterName, revokdName}, 1.3, 1.1}})
			}
		}
		if len(all["herd"]) > 0 {
			// A library counts from the start of its last answered long poll, up to 2 s before the loss.
			list = append(list, goal{{row{c.lostNodeTable(), serves, filterName, goClientName}, 0.9, none}})
		}
	}
	return list
}
