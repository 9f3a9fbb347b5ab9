package relay

import (
	"time"

	"golang.org/x/time/rate"

	"github.com/revokd/revokd/internal/meter"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/shared/health"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// failures counts failed revocations, and limits the rate at which they are logged. They might otherwise go unnoticed:
// nothing retries them, many applications ignore the error, and a node that was not reached cannot audit them.
type failures struct {
	*meter.Counter
	lines *rate.Limiter
}

func newFailures(name, help string) failures {
	return failures{meter.NewCounter(name, help), rate.NewLimiter(rate.Every(time.Second), 10)}
}

// Collect implements [meter.Collector].
func (f *Front) Collect(p *meter.Page) { meter.Group{f.failed, f.invalid}.Collect(p) }

// Conditions is a [health.Source] that says whether the last revocation has failed.
func (f *Front) Conditions(l *health.List) {
	if kind := f.lastFailure.Load(); kind != nil {
		l.Add(health.LogoutsLost.New(*kind))
	}
}

// noteWrite counts and logs the failure of a revocation, unless err is nil.
func (f *Front) noteWrite(method string, err error) {
	if err == nil {
		f.lastFailure.Store(nil)
		return
	}

	r, trace := refusal.Of(asRefusal(err)), f.failed
	// Any visitor can cause a failure with a bad token. Such failures are counted separately, so that they neither
	// trigger an alert nor use up the rate limit for logging real ones.
	if r.BadInput() {
		trace = f.invalid
	} else {
		f.lastFailure.Store(&r.Kind)
	}

	trace.Inc()
	if trace.lines.AllowN(f.now(), 1) {
		f.server.Logger.Warn("a logout or other write has failed, so its tokens may still be accepted",
			"method", method, "code", string(r.Code), "kind", r.Kind)
	}
}

// noteItem is noteWrite for an item of a batch. e may be nil.
func (f *Front) noteItem(method string, e *pb.ItemError) {
	if e != nil {
		f.noteWrite(method, refusal.Passed(refusalOf(e.GetCode(), e.GetMessage(), e.GetDetail())))
	}
}
