package main

import (
	"cmp"
	"slices"
)

// row compares revokd with another contender of the same table.
type row struct {
	what, beside string
	table        string
	metric       metric
	other        string
	own          string // default: revokdName
}

// pair has both numbers of a row, from one run.
type pair struct {
	own, other float64
	run        result
}

func (p pair) ratio() float64 { return p.own / p.other }

func (p pair) formatRatio() string {
	if isNever(p.own) {
		return "never"
	}
	return digits(p.ratio(), 3)
}

func (w row) in(r result) (pair, bool) {
	own, ok1 := r.value(w.table, cmp.Or(w.own, revokdName), w.metric)
	other, ok2 := r.value(w.table, w.other, w.metric)
	return pair{own, other, r}, ok1 && ok2
}

// pairs returns the runs that have both numbers of the row, ordered by their ratio.
func (w row) pairs(all results) (list []pair) {
	for _, runs := range all {
		for _, r := range runs {
			if p, ok := w.in(r); ok {
				list = append(list, p)
			}
		}
	}
	slices.SortStableFunc(list, func(a, b pair) int { return cmp.Compare(a.ratio(), b.ratio()) })
	return list
}

// median returns the run with the median ratio. Of two in the middle it takes the one that is worse for revokd.
func (w row) median(all results) (pair, bool) {
	list := w.pairs(all)
	if len(list) == 0 {
		return pair{}, false
	}
	if w.metric == throughput {
		slices.Reverse(list)
	}
	return list[len(list)/2], true
}

// plottedTable is the one that the README shows as a plot too.
var plottedTable = lookupBesideMaps.table

// plottedRun is the run of that plot, and of all rows of its table.
func plottedRun(all results) (result, bool) {
	p, ok := lookupBesideMaps.median(all)
	return p.run, ok
}

// shown returns the numbers that a page shows for the row.
func (w row) shown(all results) (pair, bool) {
	if w.table != plottedTable {
		return w.median(all)
	}
	run, _ := plottedRun(all) // an empty run has no pair
	return w.in(run)
}

const (
	besideDenylist = "a denylist in Redis"
	besideFsync    = "Redis, `appendfsync always`"
)

func lookupRow(count, kinds int, w workload, other string) row {
	table := lookupTable(count, kinds) + w.suffix
	beside := map[string]string{
		mapName: counted(kinds, "Go map"), otterName: "otter, an in-process cache",
		redisName: "Redis `MGET` on loopback", singleName: singleName,
	}[other]
	return row{what: table + ", p50", beside: beside, table: table, metric: p50, other: other}
}

func requestRow(a application, far bool) row {
	return row{what: a.table(far) + ", p50", beside: besideDenylist, table: a.table(far), metric: p50, other: redisName}
}

func propagationRow(table string, m metric, other string) row {
	beside := map[string]string{
		redisName: besideFsync, natsName: "NATS, without fsync", previousName: previousName, limitName: "1 s",
	}[other]
	return row{what: table + ", " + string(m), beside: beside, table: table, metric: m, other: other}
}

// writesRow is of three nodes. The suffix is that of the disk.
func writesRow(callers int, suffix, other string) row {
	table := writesTable(3, callers) + suffix
	beside := map[string]string{
		redisWaitName: "Redis, `SET` and `WAIT 1`",
		redisSetName:  "Redis, `SET` alone (weaker: waits for no replica)",
	}[other]
	return row{what: table, beside: beside, table: table, metric: throughput, other: other}
}

// propagationBesideRedis is the median in a table.
func propagationBesideRedis(table string) row { return propagationRow(table, p50, redisName) }

func remoteRow(callers int, m metric) row {
	table := remoteTable(callers)
	return row{what: table + ", " + string(m), beside: "Redis `EXISTS`", table: table, metric: m, other: redisName}
}

func startRow(count int) row {
	table := startTable(count)
	return row{what: table + ", first answer", beside: "0.5 s", table: table, metric: firstAnswer, other: limitName}
}

var (
	lookupBesideRedis  = lookupRow(largeStore, 3, inLoop, redisName)
	lookupBesideMaps   = lookupRow(largeStore, 3, inLoop, mapName)
	lookupBesideOtter  = lookupRow(largeStore, 3, inLoop, otterName)
	lookupBesideSingle = lookupRow(smallStore, 3, withPauses, singleName)
	rotationRow        = row{
		what: rotationTable, beside: "a Lua script in Redis",
		table: rotationTable, metric: throughput, own: rotateByRedis, other: redisName,
	}
)

// pageRows are the table of docs/performance.md.
var pageRows = []row{
	lookupBesideRedis,
	lookupBesideMaps,
	lookupBesideOtter,
	lookupRow(largeStore, 3, withWriter, mapName),
	lookupRow(smallStore, 3, inLoop, mapName),
	lookupRow(smallStore, 3, withPauses, mapName),
	lookupBesideSingle,
	lookupRow(smallStore, 3, afterSleep, mapName),
	lookupRow(largeStore, 1, inLoop, otterName),
	lookupRow(smallStore, 1, inLoop, mapName),
	{
		what: bloomTable + ", " + blockedName, beside: libraryName + ", which `Filter` clients use",
		table: bloomTable, metric: mean, own: blockedName, other: libraryName,
	},
	requestRow(goApplication, false), requestRow(goApplication, true),
	requestRow(pythonApplication, false), requestRow(pythonApplication, true),
	requestRow(nodeApplication, false), requestRow(nodeApplication, true),
	requestRow(javaApplication, false), requestRow(javaApplication, true),
	{what: gatewayTable, beside: "Redis from Lua", table: gatewayTable, metric: throughput, other: redisName},
	remoteRow(1, p50),
	propagationBesideRedis(slowPropagation),
	propagationBesideRedis(mediumPropagation),
	propagationBesideRedis(fastPropagation),
	propagationBesideRedis(slowPropagation + slowDiskSuffix),
	propagationBesideRedis(mediumPropagation + slowDiskSuffix),
	propagationBesideRedis(fastPropagation + slowDiskSuffix),
	propagationRow(lossTable(0), p99, redisName),
	propagationRow(lossTable(5), p99, redisName),
	propagationRow(lossTable(20), p99, redisName),
	propagationRow(blockedTable, slowest, redisName),
	writesRow(1, "", redisWaitName),
	writesRow(manyCallers, "", redisWaitName),
	writesRow(manyCallers, "", redisSetName),
	writesRow(1, slowDiskSuffix, redisWaitName),
	writesRow(manyCallers, slowDiskSuffix, redisWaitName),
	rotationRow,
	{what: "Restart, 1 M revocations", beside: "Redis, RDB", table: footprintTable(1), metric: restart, other: redisName},
}

// readmeRows are those that the README repeats.
var readmeRows = []row{
	lookupBesideRedis,
	lookupBesideMaps,
	requestRow(goApplication, true),
	propagationBesideRedis(fastPropagation),
	propagationRow(lossTable(0), p99, redisName),
	propagationRow(lossTable(5), p99, redisName),
	writesRow(manyCallers, "", redisWaitName),
}

// bound limits the ratio of revokd's number to the other one: from below for throughput, else from above.
type bound struct {
	row
	required, aim float64 // either may be none
}

// none is the absence of a limit.
const none = 0

func (b bound) within(ratio, limit float64) bool {
	switch {
	case limit == none:
		return false
	case b.metric == throughput:
		return ratio >= limit
	}
	return ratio <= limit
}

// goal bounds one figure of revokd, beside one or more peers.
type goal []bound

// goals are those that are met or worked towards. Everything else is a plain figure.
var goals = []goal{
	{{lookupBesideMaps, 0.75, 0.4}, {lookupBesideOtter, 0.75, 0.4}},
	{{lookupRow(smallStore, 3, inLoop, otterName), 1.25, 0.9}},
	{{lookupRow(largeStore, 1, inLoop, mapName), 0.9, 0.7}, {lookupRow(largeStore, 1, inLoop, otterName), 1.1, 0.9}},
	{{lookupRow(smallStore, 1, inLoop, mapName), none, 1}},
	{{lookupRow(smallStore, 3, afterSleep, mapName), none, 1}},
	{{lookupBesideSingle, 1.3, none}},
	{{startRow(1_000_000), 1, none}},
	{{startRow(10_000_000), none, 1}},
	{{requestRow(goApplication, false), 0.9, 0.67}},
	{{requestRow(pythonApplication, false), 0.9, 0.67}},
	{{requestRow(nodeApplication, false), 0.9, 0.67}},
	{{propagationBesideRedis(slowPropagation), 1.1, 0.8}},
	{{propagationBesideRedis(mediumPropagation), 1, 0.7}},
	{{propagationBesideRedis(fastPropagation), none, 1}},
	{{propagationRow(fastRelease, p50, previousName), 0.7, none}},
	{{propagationBesideRedis(slowPropagation + slowDiskSuffix), 0.45, 0.25}},
	{{propagationBesideRedis(mediumPropagation + slowDiskSuffix), 0.4, 0.2}},
	{{propagationBesideRedis(fastPropagation + slowDiskSuffix), 0.65, 0.3}},
	{{propagationRow(lossTable(5), p99, redisName), 0.12, 0.03}},
	{{propagationRow(lossTable(20), p99, redisName), 0.08, 0.02}},
	{{propagationRow(blockedTable, slowest, limitName), 1, none}},
	{{propagationRow(slowRelease, p50, previousName), 1.15, 1}},
	{{propagationRow(fastRelease, cpu, previousName), 1.05, 1}},
	{{writesRow(1, "", redisWaitName), 0.7, 1}},
	{{writesRow(manyCallers, "", redisWaitName), 0.9, 1.3}},
	{{writesRow(1, slowDiskSuffix, redisWaitName), 1.25, 1.6}},
	{{writesRow(manyCallers, slowDiskSuffix, redisWaitName), 1.35, 2}},
}
