package relay

import (
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/revokd/revokd/internal/meter"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/shared/health"
)

// failureCounter counts failed revocations, and limits the rate at which they are logged. They might otherwise go
// unnoticed: nothing retries them, many applications ignore the error, and a node that was not reached cannot audit
// them.
type failureCounter struct {
	*meter.Counter
	logLimiter *rate.Limiter
}

func newFailureCounter(name, help string) failureCounter {
	return failureCounter{meter.NewCounter(name, help), rate.NewLimiter(rate.Every(time.Second), 10)}
}

// Collect implements [meter.Collector].
func (f *Front) Collect(p *meter.Page) { meter.Group{f.failedWrites, f.invalidWrites}.Collect(p) }

// Conditions is a [health.Source] that says whether the last revocation has failed.
func (f *Front) Conditions(l *health.List) {
	if kind := f.lastFailureKind.Load(); kind != nil {
		l.Add(health.LogoutsLost.New(*kind))
	}
}

// recordWriteOutcome records the outcome of a revocation, or of a batch with the errors of its items. A success clears
// the health warning about the last failure, unless another item of the same batch has failed.
func (f *Front) recordWriteOutcome(method string, err error, itemErrs ...error) {
	if err == nil && (len(itemErrs) == 0 || slices.Contains(itemErrs, nil)) {
		f.lastFailureKind.Store(nil)
	}
	for _, err := range append(itemErrs, err) {
		if err != nil {
			f.recordFailure(method, err)
		}
	}
}

// recordFailure counts and logs a failed revocation.
func (f *Front) recordFailure(method string, err error) {
	r := refusal.Of(asRefusal(err))
	counter := f.failedWrites
	// Any visitor can cause a failure with a bad token. Such failures are counted separately, so that they neither
	// trigger an alert nor use up the rate limit for logging real ones.
	if r.BadInput() {
		counter = f.invalidWrites
	} else {
		f.lastFailureKind.Store(&r.Kind)
	}

	counter.Inc()
	if counter.logLimiter.AllowN(f.now(), 1) {
		f.server.Logger.Warn("a logout or other write has failed, so its tokens may still be accepted",
			"method", method, "code", string(r.Code), "kind", r.Kind)
	}
}
