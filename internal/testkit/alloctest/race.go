//go:build race

package alloctest

// measurements is how many runs in a row must exceed the limit before [AtMost] fails. Under the race detector sync.Pool
// drops one item in four at random, so a function that uses four pools has to refill one in two thirds of its calls.
const measurements = 64

// Refills is what a test that measures only once, with [Bytes], must allow for the items that the pools drop. A request
// with 1000 items allocates 1.5 MB more here than without the detector.
const Refills = 2 << 20
