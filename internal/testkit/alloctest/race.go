//go:build race

package alloctest

// measurements is how many must exceed the limit before [AtMost] fails. Under the race detector sync.Pool drops one
// item in four at random, so a function with four pools refills none of them in only a third of its calls.
const measurements = 64
