package revokdtest

import (
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// advanceBubbleClock moves the clock of a synctest bubble to a time that nodes accept.
func advanceBubbleClock() {
	if now := time.Now(); now.Year() == 2000 {
		time.Sleep(clock.Earliest.Sub(now))
	}
}

// testClock is a clock that uses only package time, which synctest replaces. The system clock also asks the kernel.
type testClock struct {
	began time.Time // when the monotonic time was zero
	// ahead is a time.Duration that is added to the wall clock. A client takes such a jump for a pause of its machine,
	// so its replica is stale. Tokens and records do not age, because the client judges them by the node's time.
	ahead atomic.Int64
}

// newClock returns a clock whose monotonic time is above zero, like that of a machine.
func newClock() *testClock { return &testClock{began: time.Now().Add(-time.Hour)} }

func (c *testClock) Mono() time.Duration { return time.Since(c.began) }

func (c *testClock) Now() time.Time { return time.Now().Round(0).Add(time.Duration(c.ahead.Load())) }

// setAhead puts the wall clock d ahead of time.Now. It then waits until a client is sure to notice the change, because
// a client reads the wall clock at most once a millisecond.
func (c *testClock) setAhead(d time.Duration) {
	c.ahead.Store(int64(d))
	time.Sleep(2 * time.Millisecond)
}

// delayTransport delays a call that begins in the first millisecond of a second. In a synctest bubble time stands
// still, often at a whole second. A logout would then get a cutoff equal to the iat of the tokens just issued, and
// those would stay valid.
type delayTransport struct{ http.RoundTripper }

func withDelay(next http.RoundTripper) http.RoundTripper { return delayTransport{next} }

func (d delayTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if strings.Contains(r.URL.Path, revokdv1connect.RevocationServiceName) {
		time.Sleep(time.Millisecond - time.Duration(time.Now().Nanosecond()))
	}
	return d.RoundTripper.RoundTrip(r)
}
