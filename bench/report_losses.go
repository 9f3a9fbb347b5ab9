package main

import (
	"slices"
	"strings"
)

// lossKind is a group of comparisons, of which the performance page shows the worst.
type lossKind struct {
	metric    metric
	scenarios []string
}

// lossKinds have only pageScenarios.
var lossKinds = []lossKind{
	{p50, []string{"lookup", "remote"}},
	{cpu, []string{"python-fleet", "node-fleet", "java-fleet"}},
	{p50, []string{"replicas"}},
	{throughput, []string{"writes"}},
	{memory, []string{"footprint"}},
	{restart, []string{"footprint"}},
}

// withLosses adds the worst loss of each kind to rows. The results choose them, so that no new loss goes unpublished.
func withLosses(rows []row, all results) []row {
	for _, k := range lossKinds {
		w, ok := k.worstLoss(all)
		if ok && !slices.Contains(rows, w) {
			rows = append(rows, w)
		}
	}
	return rows
}

func (k lossKind) worstLoss(all results) (worst row, ok bool) {
	most := tie
	for _, w := range k.rows(all) {
		p, _ := w.shown(all)
		factor := p.ratio()
		if k.metric.moreIsBetter() {
			factor = 1 / factor
		}
		if factor >= most {
			worst, most, ok = w, factor, true
		}
	}
	return worst, ok
}

// rows pairs each of revokd's contenders with each peer of its table. JSON has no peer with the same client.
func (k lossKind) rows(all results) (list []row) {
	var figures []figure
	for _, name := range k.scenarios {
		for _, r := range all[name] {
			figures = append(figures, r.Figures...)
		}
	}
	figures = slices.DeleteFunc(figures, func(f figure) bool {
		return f.Metric != k.metric || f.Subject == roundTripName || f.Subject == checkByJSON
	})

	ours := func(f figure) bool { return strings.HasPrefix(f.Subject, revokdName) }
	for _, own := range figures {
		for _, other := range figures {
			w := row{own.Table, k.metric, own.Subject, other.Subject}
			if own.Table == other.Table && ours(own) && !ours(other) && !slices.Contains(list, w) {
				list = append(list, w)
			}
		}
	}
	return list
}
