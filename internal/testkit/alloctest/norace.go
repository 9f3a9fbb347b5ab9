//go:build !race

package alloctest

// measurements is how many runs in a row must exceed the limit before [AtMost] fails.
const measurements = 3
