package library

import "github.com/prometheus/client_golang/prometheus"

type metrics struct {
	leased, unleased, voided, otherRun, crowded prometheus.Counter

	all []prometheus.Collector
}

func (m *metrics) init(waiting func() int) {
	verdicts := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "revokd_sync_verdicts_total", Help: "Verdicts for libraries, by whether the library may remember them.",
	}, []string{"remembered"})
	resets := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "revokd_sync_resets_total", Help: "Answers that voided all verdicts of a library, by cause.",
	}, []string{"cause"})
	m.leased, m.unleased = verdicts.WithLabelValues("yes"), verdicts.WithLabelValues("no")
	m.voided, m.otherRun = resets.WithLabelValues("changes"), resets.WithLabelValues("other_run")
	m.crowded = prometheus.NewCounter(prometheus.CounterOpts{
		Name: "revokd_sync_crowded_total", Help: "Calls of libraries that could not wait, because too many did.",
	})
	m.all = []prometheus.Collector{verdicts, resets, m.crowded, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "revokd_sync_waiting", Help: "Calls of libraries that wait for a change.",
	}, func() float64 { return float64(waiting()) })}
}

// Describe implements [prometheus.Collector].
func (m *metrics) Describe(ch chan<- *prometheus.Desc) {
	for _, c := range m.all {
		c.Describe(ch)
	}
}

// Collect implements [prometheus.Collector].
func (m *metrics) Collect(ch chan<- prometheus.Metric) {
	for _, c := range m.all {
		c.Collect(ch)
	}
}
