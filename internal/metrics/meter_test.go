package metrics

import (
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/revokd/revokd/internal/meter"
)

// After the same concurrent updates, package meter and the Prometheus client serve the same text, and choose the same
// Content-Type for each Accept header.
func TestSameAsPrometheus(t *testing.T) {
	const help = "A \\ and a\nnew line."
	bounds, labels := []float64{.25, 1, 2.5}, []string{"method", "code"}
	counter := meter.NewCounterVec("c_total", help, labels...)
	histogram, gauge := meter.NewHistogramVec("h", help, bounds, labels...), meter.NewGauge("g", help)
	theirCounter := prometheus.NewCounterVec(prometheus.CounterOpts{Name: "c_total", Help: help}, labels)
	theirHistogram := prometheus.NewHistogramVec(
		prometheus.HistogramOpts{Name: "h", Help: help, Buckets: bounds}, labels,
	)
	theirGauge := prometheus.NewGauge(prometheus.GaugeOpts{Name: "g", Help: help})

	// Apply the same updates to both sets of metrics.
	var updates sync.WaitGroup
	for range 4 {
		updates.Go(func() {
			for i := range 300 {
				values := [][]string{{"b", "ok"}, {"a", `"quoted"`}, {"b", ""}, {"a", "ok"}}[i%4]
				counter.WithLabelValues(values...).Inc()
				theirCounter.WithLabelValues(values...).Inc()
				histogram.WithLabelValues(values...).Observe(float64(i%13) / 4) // exact in any order of addition
				theirHistogram.WithLabelValues(values...).Observe(float64(i%13) / 4)
				gauge.Add(-1)
				theirGauge.Add(-1)
			}
		})
	}
	updates.Wait()

	// Scrape both, in each format.
	registry := prometheus.NewRegistry()
	registry.MustRegister(theirCounter, theirHistogram, theirGauge)
	// A nil collector and a metric without series must add nothing to the page.
	ours := handler(meter.Group{histogram, nil, gauge, counter, meter.NewCounterVec("unused_total", help, "a")})
	const protobuf = "application/vnd.google.protobuf;proto=io.prometheus.client.MetricFamily;encoding=delimited"
	const openMetrics = "application/openmetrics-text;version=1.0.0,text/plain;version=0.0.4"
	for _, accept := range []string{"", openMetrics, protobuf} {
		got, want, r := httptest.NewRecorder(), httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/", nil)
		r.Header.Set("Accept", accept)
		ours.ServeHTTP(got, r)
		promhttp.HandlerFor(registry, promhttp.HandlerOpts{}).ServeHTTP(want, r)
		if a, b := got.Header().Get("Content-Type"), want.Header().Get("Content-Type"); a != b {
			t.Errorf("GET with Accept %q: Content-Type = %s, want %s", accept, a, b)
		}
		// In protobuf the bodies differ, because the Prometheus client adds creation times.
		if accept != protobuf && got.Body.String() != want.Body.String() {
			t.Errorf("GET with Accept %q returns:\n%s\nwant:\n%s", accept, got.Body, want.Body)
		}
	}
}
