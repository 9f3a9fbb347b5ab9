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
	plain   [len(forms)]*meter.Counter // the series of answers with an empty cause label, looked up in advance
	seconds *meter.Histogram
	timedAt atomic.Int64 // when an answer was last timed, in Unix nanoseconds
}

func newCounters() *counters {
	c := &counters{
		answers: meter.NewCounterVec("revokd_gateway_answers_total",
			"Answers to gateways, by their headers X-Revokd-Status and X-Revokd-Cause.", "answer", "cause"),
		seconds: meter.NewHistogram("revokd_gateway_answer_seconds",
			"Latency of gateway checks, sampled up to 100 times a second.",
			[]float64{
				1e-5, 2.5e-5, 5e-5, 1e-4, 2.5e-4, 5e-4, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 10,
			}),
	}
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

// timeEvery is the minimum interval between latency samples. Recording one costs more than some answers do.
const timeEvery = 10 * time.Millisecond

// time records the latency of an answer, at most once per timeEvery.
func (c *counters) time(began time.Time) {
	last, now := c.timedAt.Load(), began.UnixNano()
	if (now-last >= int64(timeEvery) || now < last) && c.timedAt.CompareAndSwap(last, now) {
		c.seconds.Observe(time.Since(began).Seconds())
	}
}

// Collect implements [meter.Collector].
func (c *counters) Collect(p *meter.Page) {
	c.answers.Collect(p)
	c.seconds.Collect(p)
}
