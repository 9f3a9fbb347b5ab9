package democmd

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/revokd/revokd/internal/shared/clock"
)

// pausingClock is the system clock, except that its readers wait while paused is locked. A replica reads its clock
// for each message and timer, so it then stands still like a stopped process.
type pausingClock struct{ paused sync.RWMutex }

func (c *pausingClock) Now() time.Time {
	c.paused.RLock()
	defer c.paused.RUnlock()
	return clock.System().Now()
}

func (c *pausingClock) Mono() time.Duration {
	c.paused.RLock()
	defer c.paused.RUnlock()
	return clock.System().Mono()
}

// pauseReplica is the step that logs a user out while a second client is paused, and shows that this client never
// accepts the token afterwards.
func (d *demo) pauseReplica(ctx context.Context) (err error) {
	jwt, err := d.mintAcceptedToken(ctx, "eve")
	if err != nil {
		return err
	}
	var clock pausingClock
	second, err := openClient(ctx, d.nodes[2], &clock)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, second.Close()) }()
	const who = "the second client"
	check := checkIn(second, jwt)
	if err := awaitVerdict(ctx, who, verdictActive, check); err != nil {
		return err
	}

	began := d.elapsed()
	clock.paused.Lock()
	err = retryWrite(ctx, func() error {
		_, err := d.client.Logout(ctx, jwt)
		return err
	})
	took := d.elapsed() - began
	clock.paused.Unlock()
	if err != nil {
		return err
	}

	// Check before printing, so that the client has no time to catch up by itself.
	if err := awaitRejection(ctx, who, check); err != nil {
		return err
	}
	d.printResult("a second client stands still, so eve's logout waits %.1f s for its lease", took.Seconds())
	d.printResult("the client resumes, and does not accept her token even once")
	return nil
}
