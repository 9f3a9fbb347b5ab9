package gateway

import (
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/revokd/revokd/internal/service"
)

// counters count and time the answers. A request may have several tokens or none, so answers are not checks.
type counters struct {
	answers *prometheus.CounterVec
	plain   [len(forms)]prometheus.Counter // for the answers without a cause
	seconds prometheus.Histogram
	timedAt atomic.Int64 // when an answer was last timed, in Unix nanoseconds
}

func newCounters() *counters {
	c := &counters{answers: prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "revokd_gateway_answers_total", Help: "Answers to gateways, and the cause of unknown.",
	}, []string{"answer", "cause"}), seconds: prometheus.NewHistogram(prometheus.HistogramOpts{
		Name: "revokd_gateway_answer_seconds", Help: "Time from a gateway's question to its answer, of 100 a second.",
		Buckets: append([]float64{1e-5, 2.5e-5, 5e-5, 1e-4, 2.5e-4, 5e-4},
			.001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 10),
	})}
	for a := service.Active; a <= unchecked; a++ {
		c.plain[a] = c.answers.WithLabelValues(forms[a].word[0], "")
	}
	return c
}

func (c *counters) count(d decision) {
	if d.answer == service.Unknown {
		c.answers.WithLabelValues(d.answer.String(), d.cause).Inc()
	} else {
		c.plain[d.answer].Inc()
	}
}

// timeEvery is the shortest time between two answers that are timed. Timing takes longer than some answers do.
const timeEvery = 10 * time.Millisecond

func (c *counters) time(began time.Time) {
	last, now := c.timedAt.Load(), began.UnixNano()
	if (now-last >= int64(timeEvery) || now < last) && c.timedAt.CompareAndSwap(last, now) {
		c.seconds.Observe(time.Since(began).Seconds())
	}
}

// Describe implements [prometheus.Collector].
func (c *counters) Describe(ch chan<- *prometheus.Desc) { prometheus.DescribeByCollect(c, ch) }

// Collect implements [prometheus.Collector].
func (c *counters) Collect(ch chan<- prometheus.Metric) {
	c.answers.Collect(ch)
	c.seconds.Collect(ch)
}
