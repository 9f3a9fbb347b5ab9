//go:build !race

package alloctest

// measurements is how many must exceed the limit before [AtMost] fails.
const measurements = 3
