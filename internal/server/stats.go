package server

import prom "github.com/prometheus/client_golang/prometheus"

// stats has the metrics of connections and calls.
type stats struct {
	calls, refusals          *prom.CounterVec
	seconds                  *prom.HistogramVec
	open                     prom.Gauge
	dropped, evicted, panics prom.Counter
	lean                     prom.Counter
}

func (m *stats) init() {
	counter := func(name, help string) prom.CounterOpts {
		return prom.CounterOpts{Name: "revokd_api_" + name, Help: help}
	}
	m.calls = prom.NewCounterVec(counter("requests_total", "Calls that were answered."), []string{"method", "code"})
	m.refusals = prom.NewCounterVec(counter("refused_total", "Refused requests and items."), []string{"kind", "method"})
	m.seconds = prom.NewHistogramVec(prom.HistogramOpts{
		Name: "revokd_api_request_seconds", Help: "Time from the decoded request to the answer.",
		Buckets: []float64{.0001, .00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 10, 30},
	}, []string{"method", "code"})
	m.open = prom.NewGauge(prom.GaugeOpts{Name: "revokd_api_connections", Help: "Open connections."})
	m.dropped = prom.NewCounter(counter("connections_refused_total", "Connections closed because there were too many."))
	m.evicted = prom.NewCounter(counter("connections_evicted_total", "Connections of strangers closed to make room."))
	m.lean = prom.NewCounter(counter("lean_requests_total", "Requests that took the lean path of HTTP/1.1."))
	m.panics = prom.NewCounter(counter("panics_total", "Handlers that panicked."))
}

// Collectors returns the metrics of the server.
func (s *Server) Collectors() []prom.Collector {
	m := &s.stats
	pending := prom.GaugeOpts{Name: "revokd_api_pending_bytes", Help: "Bytes of requests in progress."}
	return []prom.Collector{
		m.calls, m.refusals, m.seconds, m.open, m.dropped, m.evicted, m.panics, m.lean,
		prom.NewGaugeFunc(pending, func() float64 { return float64(s.pending.Load()) }),
	}
}
