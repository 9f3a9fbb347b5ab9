package library

import (
	"github.com/revokd/revokd/internal/meter"
)

type metrics struct {
	meter.Group
	cacheableVerdicts, uncacheableVerdicts, cacheResetsByChanges, cacheResetsByFeedID, rejectedLongPolls *meter.Counter
}

func (m *metrics) init(waiting func() int) {
	verdicts := meter.NewCounterVec("revokd_sync_verdicts_total",
		"Verdicts for libraries, by whether the library may cache them. They are also in revokd_checks_total, as "+
			"are the checks that a library's filter has answered. Cache hits are in neither.", "remembered")
	resets := meter.NewCounterVec("revokd_sync_resets_total",
		"Invalidations of a library's whole cache. The cause is \"changes\" after a new kind of revocation, new "+
			"settings or keys, or too many changes. It is other_run after a restart, or with load balancing per "+
			"request.",
		"cause")
	m.cacheableVerdicts = verdicts.WithLabelValues("yes")
	m.uncacheableVerdicts = verdicts.WithLabelValues("no")
	m.cacheResetsByChanges = resets.WithLabelValues("changes")
	m.cacheResetsByFeedID = resets.WithLabelValues("other_run")
	m.rejectedLongPolls = meter.NewCounter("revokd_sync_crowded_total",
		"Long polls of libraries that could not wait, because 4096 were open.")
	m.Group = meter.Group{verdicts, resets, m.rejectedLongPolls, meter.NewGaugeFunc("revokd_sync_waiting",
		"Open long polls of libraries, about one for each process.", func() float64 { return float64(waiting()) })}
}
