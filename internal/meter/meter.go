// Package meter has the counters, gauges and histograms behind /metrics, in the data model of Prometheus.
//
// Packages that an application can embed use it instead of the Prometheus client, because importing that client adds
// /debug/vars to the default mux and fills a global registry. This package has no global state. All methods may be
// called concurrently, except those of a [Page].
package meter

import (
	"math"
	"slices"
	"sync"
	"sync/atomic"
)

// series identifies one time series. labels alternates names and values.
type series struct {
	name, help string
	labels     []string
}

// Counter is a count that only rises.
type Counter struct {
	series
	n atomic.Uint64
}

// NewCounter returns a counter without labels.
func NewCounter(name, help string) *Counter { return &Counter{series: series{name: name, help: help}} }

// Inc adds one.
func (c *Counter) Inc() { c.n.Add(1) }

// Add adds n.
func (c *Counter) Add(n uint64) { c.n.Add(n) }

// Collect implements [Collector].
func (c *Counter) Collect(p *Page) { p.Counter(c.name, c.help, float64(c.n.Load()), c.labels...) }

// Gauge is a count that rises and falls.
type Gauge struct {
	series
	n atomic.Int64
}

// NewGauge returns a gauge without labels.
func NewGauge(name, help string) *Gauge { return &Gauge{series: series{name: name, help: help}} }

// Add adds n, which may be negative.
func (g *Gauge) Add(n int64) { g.n.Add(n) }

// Collect implements [Collector].
func (g *Gauge) Collect(p *Page) { p.Gauge(g.name, g.help, float64(g.n.Load())) }

// NewGaugeFunc returns a gauge that calls value at each scrape.
func NewGaugeFunc(name, help string, value func() float64) Collector {
	return Func(func(p *Page) { p.Gauge(name, help, value()) })
}

// Histogram counts observations in buckets.
type Histogram struct {
	series
	bounds []float64 // the inclusive upper bounds of the buckets, in ascending order
	// counts has the number of observations in each bucket alone. An extra last element counts those above all bounds.
	counts []atomic.Uint64
	sum    atomic.Uint64 // the sum of all observations, as math.Float64bits
}

// NewHistogram returns a histogram without labels. bounds are the rising upper bounds of the buckets.
func NewHistogram(name, help string, bounds []float64) *Histogram {
	return newHistogram(series{name: name, help: help}, bounds)
}

func newHistogram(s series, bounds []float64) *Histogram {
	return &Histogram{series: s, bounds: bounds, counts: make([]atomic.Uint64, len(bounds)+1)}
}

// Observe counts a value.
func (h *Histogram) Observe(v float64) {
	i, _ := slices.BinarySearch(h.bounds, v)
	h.counts[i].Add(1)
	for {
		old := h.sum.Load()
		if h.sum.CompareAndSwap(old, math.Float64bits(math.Float64frombits(old)+v)) {
			return
		}
	}
}

// Collect implements [Collector]. A concurrent observation may be counted before it is included in the sum.
func (h *Histogram) Collect(p *Page) {
	buckets := make(map[float64]uint64, len(h.bounds))
	count := uint64(0)
	for i, bound := range h.bounds {
		count += h.counts[i].Load()
		buckets[bound] = count
	}
	count += h.counts[len(h.bounds)].Load()
	p.Histogram(h.name, h.help, count, math.Float64frombits(h.sum.Load()), buckets, h.labels...)
}

// Vec is a metric with one or two labels. It has a series for each combination of their values.
type Vec[T Collector] struct {
	name, help string
	labels     []string
	create     func(series) T

	mu       sync.RWMutex    // guards byValues
	byValues map[[2]string]T // the series by their label values; with one label, the second value is empty
}

// The kinds of [Vec].
type (
	CounterVec   = Vec[*Counter]
	HistogramVec = Vec[*Histogram]
)

// NewCounterVec returns a counter with the named labels.
func NewCounterVec(name, help string, labels ...string) *CounterVec {
	return newVec(name, help, labels, func(s series) *Counter { return &Counter{series: s} })
}

// NewHistogramVec returns a histogram with the named labels.
func NewHistogramVec(name, help string, bounds []float64, labels ...string) *HistogramVec {
	return newVec(name, help, labels, func(s series) *Histogram { return newHistogram(s, bounds) })
}

func newVec[T Collector](name, help string, labels []string, create func(series) T) *Vec[T] {
	return &Vec[T]{name: name, help: help, labels: labels, create: create, byValues: map[[2]string]T{}}
}

// WithLabelValues returns the series with these values, one for each label. A new series starts at zero and is never
// removed, so the values must come from a small set.
func (v *Vec[T]) WithLabelValues(values ...string) T {
	var key [2]string
	copy(key[:], values)

	v.mu.RLock()
	found, ok := v.byValues[key]
	v.mu.RUnlock()
	if ok {
		return found
	}

	// Create the series, unless another goroutine has done so since the read lock was released.
	v.mu.Lock()
	defer v.mu.Unlock()
	if _, ok := v.byValues[key]; !ok {
		s := series{name: v.name, help: v.help}
		for i, label := range v.labels {
			s.labels = append(s.labels, label, key[i])
		}
		v.byValues[key] = v.create(s)
	}
	return v.byValues[key]
}

// Collect implements [Collector].
func (v *Vec[T]) Collect(p *Page) {
	v.mu.RLock()
	defer v.mu.RUnlock()
	for _, s := range v.byValues {
		s.Collect(p)
	}
}
