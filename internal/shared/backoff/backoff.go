// Package backoff computes the pauses between retries. It has no clock and no state, so state machines can use it too.
package backoff

import (
	"math/rand/v2"
	"time"
)

// Exponential is a pause that begins at Min, and doubles with each retry up to Max.
type Exponential struct{ Min, Max time.Duration }

// Limit returns the pause before a retry, of which the first has the number 0.
func (e Exponential) Limit(retry int) time.Duration {
	retry = max(retry, 0)
	if e.Min <= e.Max>>retry {
		return e.Min << retry
	}
	return e.Max
}

// Delay is Limit with [Jitter], so that callers that have failed together do not retry together.
func (e Exponential) Delay(retry int) time.Duration { return Jitter(e.Limit(retry)) }

// Jitter returns a random time from half of d to d.
func Jitter(d time.Duration) time.Duration { return d - rand.N(max(d/2, 0)+1) }
