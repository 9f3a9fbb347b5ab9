package library

import (
	"github.com/revokd/revokd/internal/meter"
)

type metrics struct {
	meter.Group
	leased, unleased, voided, otherRun, crowded *meter.Counter
}

func (m *metrics) init(waiting func() int) {
	verdicts := meter.NewCounterVec("revokd_sync_verdicts_total",
		"Verdicts for libraries, by whether the library may remember them.", "remembered")
	resets := meter.NewCounterVec("revokd_sync_resets_total",
		"Answers that voided all verdicts of a library, by cause.", "cause")
	m.leased, m.unleased = verdicts.WithLabelValues("yes"), verdicts.WithLabelValues("no")
	m.voided, m.otherRun = resets.WithLabelValues("changes"), resets.WithLabelValues("other_run")
	m.crowded = meter.NewCounter("revokd_sync_crowded_total",
		"Calls of libraries that could not wait, because too many did.")
	m.Group = meter.Group{verdicts, resets, m.crowded, meter.NewGaugeFunc("revokd_sync_waiting",
		"Calls of libraries that wait for a change.", func() float64 { return float64(waiting()) })}
}
