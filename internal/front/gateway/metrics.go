package gateway

import (
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/internal/meter"
	"github.com/revokd/revokd/internal/service"
)

// counters holds the gateway's metrics. They count requests, not checks: a request may have several tokens or none.
type counters struct {
	answers *meter.CounterVec
	// byAnswer caches, for each answer, its counter in answers with an empty cause. That saves a lookup per request.
	byAnswer     [len(responses)]*meter.Counter
	latency      *meter.Histogram
	lastSampleAt atomic.Int64 // when an answer was last timed, in Unix nanoseconds
}

func newCounters() *counters {
	c := &counters{
		answers: meter.NewCounterVec("revokd_gateway_answers_total",
			"Answers to gateways, by their headers X-Revokd-Status and X-Revokd-Cause.", "answer", "cause"),
		latency: meter.NewHistogram("revokd_gateway_answer_seconds",
			"Latency of gateway checks, sampled up to 100 times a second.",
			[]float64{
				1e-5, 2.5e-5, 5e-5, 1e-4, 2.5e-4, 5e-4, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 10,
			}),
	}
	for a := service.Active; a <= statusUnchecked; a++ {
		c.byAnswer[a] = c.answers.WithLabelValues(responses[a].statusHeader[0], "")
	}
	return c
}

func (c *counters) count(d decision) {
	if d.answer == service.Unknown {
		c.answers.WithLabelValues(d.answer.String(), d.cause).Inc()
	} else {
		c.byAnswer[d.answer].Inc()
	}
}

// sampleInterval is the minimum interval between latency samples. Not every request is timed, because recording a
// latency can cost more than answering the request.
const sampleInterval = 10 * time.Millisecond

// sampleLatency records the latency of an answer, at most once per sampleInterval.
func (c *counters) sampleLatency(began time.Time) {
	last := c.lastSampleAt.Load()
	now := began.UnixNano()
	if (now-last >= int64(sampleInterval) || now < last) && c.lastSampleAt.CompareAndSwap(last, now) {
		c.latency.Observe(time.Since(began).Seconds())
	}
}

// Collect implements [meter.Collector].
func (c *counters) Collect(p *meter.Page) {
	c.answers.Collect(p)
	c.latency.Collect(p)
}
