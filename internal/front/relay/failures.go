package relay

import (
	"time"

	"golang.org/x/time/rate"

	"github.com/revokd/revokd/internal/meter"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/shared/health"
	pb "github.com/revokd/revokd/proto/revokd/v1"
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

// recordWriteOutcome records the outcome of a revocation. It counts and logs a failure. A nil err clears the health
// warning about the last failure.
func (f *Front) recordWriteOutcome(method string, err error) {
	if err == nil {
		f.lastFailureKind.Store(nil)
		return
	}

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

// recordItemError counts and logs the error of one item of a batch. It does nothing if e is nil.
func (f *Front) recordItemError(method string, e *pb.ItemError) {
	if e != nil {
		f.recordWriteOutcome(method, refusal.Passed(refusalOf(e.GetCode(), e.GetMessage(), e.GetDetail())))
	}
}
