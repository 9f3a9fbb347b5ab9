package server

import "github.com/revokd/revokd/internal/meter"

type stats struct {
	calls, refusals                    *meter.CounterVec
	latency                            *meter.HistogramVec
	openConns                          *meter.Gauge
	refusedConns, evictedConns, panics *meter.Counter
	fastRequests                       *meter.Counter
}

func (m *stats) init() {
	const api = "revokd_api_"
	m.calls = meter.NewCounterVec(api+"requests_total",
		"Calls that were answered. For provider and OAuth endpoints, the method is the path.", "method", "code")
	m.refusals = meter.NewCounterVec(api+"refused_total",
		"Refused requests and batch items. The method is empty if the refusal came before routing.", "kind", "method")
	m.latency = meter.NewHistogramVec(api+"request_seconds", "Latency, from the decoded request to the answer.",
		[]float64{.0001, .00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 10, 30},
		"method", "code")

	m.openConns = meter.NewGauge(api+"connections", "Open connections.")
	m.refusedConns = meter.NewCounter(api+"connections_refused_total",
		"Connections closed because there were too many.")
	m.evictedConns = meter.NewCounter(api+"connections_evicted_total",
		"Unauthenticated connections closed to make room.")
	m.fastRequests = meter.NewCounter(api+"lean_requests_total", "Requests that took the HTTP/1.1 fast path.")
	m.panics = meter.NewCounter(api+"panics_total", "Handlers that panicked.")
}

// Metrics returns the metrics of the server.
func (s *Server) Metrics() meter.Collector {
	m := &s.stats
	return meter.Group{
		m.calls, m.refusals, m.latency, m.openConns, m.refusedConns, m.evictedConns, m.panics, m.fastRequests,
		meter.NewGaugeFunc("revokd_api_pending_bytes", "Bytes of requests in progress.",
			func() float64 { return float64(s.pendingBytes.Load()) }),
	}
}
