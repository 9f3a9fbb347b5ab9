package sim

import "time"

// maxDrift is how much a clock may run fast or slow, in thousandths.
const maxDrift = 10

// clock is the monotonic clock of a machine.
type clock struct {
	zero    time.Duration // virtual time at which it was zero
	drift   time.Duration // thousandths by which it runs fast
	skipped time.Duration // see [replication.Now.Skipped]
}

// read returns what the clock shows at a virtual time.
func (c *clock) read(at time.Duration) time.Duration { return c.steady(at) + c.skipped }

// steady is read without the jumps of the wall clock.
func (c *clock) steady(at time.Duration) time.Duration {
	return (at - c.zero) * (1000 + c.drift) / 1000
}

// virtual is the inverse of read.
func (c *clock) virtual(mono time.Duration) time.Duration {
	return c.zero + (mono-c.skipped)*1000/(1000+c.drift)
}

// setDrift changes the rate from now on.
func (c *clock) setDrift(now, drift time.Duration) {
	mono := c.read(now)
	c.drift = drift
	c.zero += now - c.virtual(mono) - 1 // rounding must not set it back
}
