package main

import (
	"cmp"
	"slices"
	"strings"
)

// row compares revokd with another contender of the same table.
type row struct {
	table      string
	metric     metric
	own, other string
}

// subject names the table, and which of revokd's contenders the row is about.
func (w row) subject() string { return w.table + strings.TrimPrefix(w.own, revokdName) }

// what names the figure of a goal.
func (w row) what() string { return w.subject() + ": " + string(w.metric) + caveats[w.table] }

// caveats end the names of goals that would mislead without them, by table.
var caveats = map[string]string{goApplication.table(false): " (only revokd caches verified signatures)"}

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
	own, ok1 := r.value(w.table, w.own, w.metric)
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
	if w.metric.moreIsBetter() {
		slices.Reverse(list)
	}
	return list[len(list)/2], true
}

// plottedTable is the one that the README shows as a plot too.
var plottedTable = activeRow(mapName).table

// plottedRun is the run of that plot, and of all rows of its table.
func plottedRun(all results) (result, bool) {
	p, ok := cachedRow(all).median(all)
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

func lookupRow(count, kinds int, w workload, other string) row {
	return row{lookupTable(count, kinds) + w.suffix, p50, revokdName, other}
}

func activeRow(other string) row { return lookupRow(largeStore, 3, activeTokens, other) }

// cachedRow is the lookup beside the faster of the clients that cache Redis, or beside maps if Redis was left out.
func cachedRow(all results) row {
	best, most := activeRow(mapName), 0.0
	for _, name := range []string{rueidisName, goRedisName} {
		if p, ok := activeRow(name).median(all); ok && p.ratio() > most {
			best, most = activeRow(name), p.ratio()
		}
	}
	return best
}

func besideRedis(table string, m metric) row { return row{table, m, revokdName, redisName} }

func requestRow(a application, far bool) row { return besideRedis(a.table(far), p50) }

func fleetRow(l library) row { return besideRedis(l.fleetTable(largeFleet), cpu) }

func farRow(l library) row { return besideRedis(l.farTable(), p50) }

// writesRow is of three nodes and many callers. The suffix is that of the disk.
func writesRow(suffix string) row {
	return row{writesTable(3, manyCallers) + suffix, throughput, revokdName, redisWaitName}
}

func startRow(count int) row { return row{startTable(count), firstAnswer, revokdName, limitName} }

var (
	lookupBesideMaps  = lookupRow(largeStore, 3, inLoop, mapName)
	lookupBesideOtter = lookupRow(largeStore, 3, inLoop, otterName)
	remoteRow         = row{remoteTable(1), p50, checkByRedis, jwtAndMGet}
	rotationRow       = row{rotationTable, cpu, rotateByClient, rotateByLua}
	logoutRow         = row{withoutTLS.logoutTable(manyReplicas), p50, revokdName, floorName}

	slowLogoutsRow    = row{worstSickTable, overSecond, revokdName, onePercentName}
	slowedMedianRow   = row{worstSickTable, p50, revokdName, aloneName}
	fromMemoryRow     = row{worstSickTable, fromMemory, revokdName, allChecksName}
	slowDeploymentRow = row{worstKillTable, overSecond, revokdName, onePercentName}
)
