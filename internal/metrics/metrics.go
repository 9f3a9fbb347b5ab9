// Package metrics shows the counters of a process to Prometheus. Each metric of the packages below stands in one line,
// with its name, its help and its value. The server, the service and the fronts have collectors of their own.
package metrics

import (
	"math"
	"net/http"
	"runtime"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/server"
)

// Serve adds /metrics to a server, with the metrics of the process, of the server, and of the collectors.
func Serve(s *server.Server, version string, more ...prometheus.Collector) error {
	registry := prometheus.NewRegistry()
	own := collector(func(m out) {
		gauge(m, "build_info", "1, with the versions.", 1, "version", version, "goversion", runtime.Version())
		gauge(m, "ready", "1 if the node is ready.", truth(len(s.WaitingFor()) == 0))
	})
	for _, c := range append(append(s.Collectors(), own, Process(), collectors.NewGoCollector()), more...) {
		if err := registry.Register(c); err != nil {
			return err
		}
	}
	options := promhttp.HandlerOpts{MaxRequestsInFlight: 4, Timeout: 10 * time.Second, DisableCompression: true}
	page := promhttp.HandlerFor(registry, options)
	return s.Add(server.Route{Path: "/metrics", Method: http.MethodGet, Roles: access.Readers, Handler: page.ServeHTTP})
}

// Process returns a collector for the memory, the time and the files of the process.
func Process() prometheus.Collector {
	return collectors.NewProcessCollector(collectors.ProcessCollectorOpts{})
}

// Replica is the state of a node or a follower. An age is the largest Duration if there is no view.
type Replica struct {
	Records           int
	Bytes             int64
	QuorumAge, AllAge time.Duration
}

// Follower returns the collector for a replica that follows the nodes. The names are the same as on a node.
func Follower(status func() Replica) prometheus.Collector {
	return collector(func(m out) { m.replica(status()) })
}

func (m out) replica(r Replica) {
	gauge(m, "records", "Records held, expired but unswept ones included.", r.Records)
	gauge(m, "memory_bytes", "Memory for records.", r.Bytes)
	const help = "Age of the view of a majority of the voters, and of all; +Inf without one."
	gauge(m, "view_age_seconds", help, ageSeconds(r.QuorumAge), "freshness", "quorum")
	gauge(m, "view_age_seconds", help, ageSeconds(r.AllAge), "freshness", "all")
}

// collector reads its values at each scrape.
type collector func(out)

func (collector) Describe(chan<- *prometheus.Desc)      {}
func (c collector) Collect(ch chan<- prometheus.Metric) { c(ch) }

// out takes the metrics of a scrape.
type out chan<- prometheus.Metric

// describe returns the description of one series. labels has names and values in turns.
func describe(name, help string, labels []string) *prometheus.Desc {
	values := prometheus.Labels{}
	for i := 0; i < len(labels); i += 2 {
		values[labels[i]] = labels[i+1]
	}
	return prometheus.NewDesc("revokd_"+name, help, nil, values)
}

func gauge[T int | int64 | uint64 | float64](m out, name, help string, v T, labels ...string) {
	m <- prometheus.MustNewConstMetric(describe(name, help, labels), prometheus.GaugeValue, float64(v))
}

func (m out) counter(name, help string, v uint64, labels ...string) {
	m <- prometheus.MustNewConstMetric(describe(name, help, labels), prometheus.CounterValue, float64(v))
}

// counts has numbers by the value of a label.
type counts map[string]uint64

func (m out) counters(name, help, label string, by counts) {
	for value, n := range by {
		m.counter(name, help, n, label, value)
	}
}

// ageSeconds returns infinity if there is no view, so that an alert on a limit fires.
func ageSeconds(d time.Duration) float64 {
	if d == math.MaxInt64 {
		return math.Inf(1)
	}
	return d.Seconds()
}

func truth(b bool) int {
	if b {
		return 1
	}
	return 0
}
