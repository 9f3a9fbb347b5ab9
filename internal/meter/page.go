package meter

import (
	"cmp"
	"maps"
	"slices"

	dto "github.com/prometheus/client_model/go"
)

// A Collector adds its metrics to the page of a scrape.
type Collector interface{ Collect(*Page) }

// Func adapts a function to the [Collector] interface.
type Func func(*Page)

// Collect implements [Collector].
func (f Func) Collect(p *Page) { f(p) }

// Group is a [Collector] that calls each of its elements. Nil elements are skipped.
type Group []Collector

// Collect implements [Collector].
func (g Group) Collect(p *Page) {
	for _, c := range g {
		if c != nil {
			c.Collect(p)
		}
	}
}

// Gather returns the metrics of c, sorted by name and labels.
func Gather(c Collector) []*dto.MetricFamily {
	p := Page{families: map[string]*dto.MetricFamily{}}
	c.Collect(&p)

	var list []*dto.MetricFamily
	for _, name := range slices.Sorted(maps.Keys(p.families)) {
		f := p.families[name]
		slices.SortFunc(f.Metric, func(a, b *dto.Metric) int {
			return slices.CompareFunc(a.Label, b.Label, func(a, b *dto.LabelPair) int {
				return cmp.Compare(a.GetValue(), b.GetValue())
			})
		})
		list = append(list, f)
	}
	return list
}

// Page receives the metrics of one scrape. In its methods, labels alternates names and values.
type Page struct{ families map[string]*dto.MetricFamily }

// Counter adds a series of a counter.
func (p *Page) Counter(name, help string, v float64, labels ...string) {
	p.add(name, help, dto.MetricType_COUNTER, labels).Counter = &dto.Counter{Value: &v}
}

// Gauge adds a series of a gauge.
func (p *Page) Gauge(name, help string, v float64, labels ...string) {
	p.add(name, help, dto.MetricType_GAUGE, labels).Gauge = &dto.Gauge{Value: &v}
}

// Histogram adds a series of a histogram. buckets has the cumulative count for each upper bound.
func (p *Page) Histogram(name, help string, count uint64, sum float64, buckets map[float64]uint64, labels ...string) {
	h := &dto.Histogram{SampleCount: &count, SampleSum: &sum}
	for _, bound := range slices.Sorted(maps.Keys(buckets)) {
		h.Bucket = append(h.Bucket, &dto.Bucket{UpperBound: &bound, CumulativeCount: new(buckets[bound])})
	}
	p.add(name, help, dto.MetricType_HISTOGRAM, labels).Histogram = h
}

// Family adds a whole metric that the Prometheus client has gathered.
func (p *Page) Family(f *dto.MetricFamily) { p.families[f.GetName()] = f }

// add appends a series to the named family, which it creates if necessary. The caller sets the value.
func (p *Page) add(name, help string, kind dto.MetricType, labels []string) *dto.Metric {
	m := new(dto.Metric)
	for pair := range slices.Chunk(labels, 2) {
		m.Label = append(m.Label, &dto.LabelPair{Name: new(pair[0]), Value: new(pair[1])})
	}
	slices.SortFunc(m.Label, func(a, b *dto.LabelPair) int { return cmp.Compare(a.GetName(), b.GetName()) })

	if p.families[name] == nil {
		p.Family(&dto.MetricFamily{Name: &name, Help: &help, Type: &kind})
	}
	f := p.families[name]
	f.Metric = append(f.Metric, m)
	return m
}
