// Package process contains everything that changes or describes the whole process: the memory limit, the timer slack,
// profiles, the span exporter and the metrics of the Go runtime.
//
// Only commands import it, and pass its parts to package app. A node that is embedded in an application must leave the
// process alone, and merely importing this package adds handlers to the default mux.
//
// # Goroutines
//
// [TraceConfig.Start] starts the span exporter, which never blocks a write.
package process

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/revokd/revokd/internal/meter"
)

// Metrics returns the collector of the metrics process_* and go_*.
func Metrics() meter.Collector {
	return meter.Func(func(p *meter.Page) {
		families, _ := prometheus.DefaultGatherer.Gather() // a metric that cannot be gathered is left out
		for _, f := range families {
			p.Family(f)
		}
	})
}
