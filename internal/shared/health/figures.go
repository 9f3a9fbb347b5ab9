package health

import "time"

// Figures are the values of a node's status that have thresholds.
type Figures struct {
	Clock                 string        // "ok", or what is wrong with it
	Staleness             time.Duration // how long ago the node was last in sync with a quorum; 0 if it never was
	Records, RecordsLimit int
	Shapes, ShapesLimit   int
	BlocksEnding          int
	Repaired              uint64
}

// Conditions adds a condition to l for each figure that exceeds its threshold. It is a [Source]. The Prometheus alert
// rules use the same thresholds.
func (f Figures) Conditions(l *List) {
	used := float64(f.Records) / float64(max(f.RecordsLimit, 1))
	l.AddIf(f.Clock != "" && f.Clock != "ok", ClockWrong.New(f.Clock))
	l.AddIf(f.Staleness > 15*time.Second, ViewStale.New())
	l.AddIf(used > 0.95, NearlyFull.New())
	l.AddIf(used > 0.8 && used <= 0.95, FillingUp.New())
	l.AddIf(5*f.Shapes > 4*f.ShapesLimit, ManyShapes.New())
	l.AddIf(f.BlocksEnding > 0, BlocksEnding.New())
	l.AddIf(f.Repaired > 0, Repaired.New())
}
