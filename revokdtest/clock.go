package revokdtest

import (
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// advanceBubbleClock sleeps until [clock.Earliest] if it runs in a synctest bubble. A bubble's clock starts in the year
// 2000, which a node rejects as a clock that was never set.
func advanceBubbleClock() {
	if now := time.Now(); now.Year() == 2000 {
		time.Sleep(clock.Earliest.Sub(now))
	}
}

// testClock is a clock that follows the virtual time of synctest, because it uses only package time. [clock.System]
// would not, because it also reads the kernel's clock directly.
type testClock struct {
	monoEpoch time.Time // when the monotonic time was zero
	// wallOffset is a time.Duration that is added to the wall clock, to simulate an outage. When the wall clock jumps
	// ahead, a client assumes that its machine was suspended, and treats its replica as stale. Tokens and revocations
	// do not age, because the client judges them by the node's time.
	wallOffset atomic.Int64
}

// newClock returns a clock whose monotonic time is above zero, like that of a machine.
func newClock() *testClock { return &testClock{monoEpoch: time.Now().Add(-time.Hour)} }

func (c *testClock) Mono() time.Duration { return time.Since(c.monoEpoch) }

func (c *testClock) Now() time.Time {
	return time.Now().Round(0).Add(time.Duration(c.wallOffset.Load()))
}

// setWallOffset puts the wall clock d ahead of time.Now. It then waits until a client is sure to notice the change,
// because a client reads the wall clock at most once a millisecond.
func (c *testClock) setWallOffset(d time.Duration) {
	c.wallOffset.Store(int64(d))
	time.Sleep(2 * time.Millisecond)
}

// delayTransport keeps calls to the node from starting exactly at a whole second, by sleeping for up to 1 ms. "Log out
// everywhere" revokes the tokens whose iat is before the time of the call. In a synctest bubble time often stands still
// at a whole second, so a token issued just before the call would have an equal iat and stay valid.
type delayTransport struct{ http.RoundTripper }

func withDelay(next http.RoundTripper) http.RoundTripper { return delayTransport{next} }

func (d delayTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if strings.Contains(r.URL.Path, revokdv1connect.RevocationServiceName) {
		time.Sleep(time.Millisecond - time.Duration(time.Now().Nanosecond()))
	}
	return d.RoundTripper.RoundTrip(r)
}
