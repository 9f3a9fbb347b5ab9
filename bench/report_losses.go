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

// lossKinds leave out the scenarios that run only once.
var lossKinds = []lossKind{
	{p50, []string{"lookup"}},
	{p50, []string{"go", "python", "node", "java", "gateway", "python-filter", "node-filter", "java-filter"}},
	{cpu, []string{"python-filter", "node-filter", "java-filter"}}, // they also measure without the filter
	{p50, []string{"remote"}},
	{p50, []string{"propagation", "stress", "loss", "slowdisk"}},
	{p50, []string{"replicas"}},
	{throughput, []string{"writes", "slowdisk", "rotate"}},
	{memory, []string{"footprint"}},
	{restart, []string{"footprint"}},
}

// withLosses adds the worst loss of each kind to rows. The results choose them, so that no new loss goes unpublished.
func withLosses(rows []row, all results) []row {
	for _, k := range lossKinds {
		w, ok := k.worstLoss(all)
		filtered := row{w.table, w.metric, filterName, w.other} // such a row also shows the library without its filter
		if ok && !slices.Contains(rows, w) && !slices.Contains(rows, filtered) {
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
