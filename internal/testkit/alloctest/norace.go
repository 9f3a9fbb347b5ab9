//go:build !race

package alloctest

// measurements is how many runs in a row must exceed the limit before [AtMost] fails.
const measurements = 3

// Refills is 0, because only under the race detector does a sync.Pool drop items at random.
const Refills = 0
