//go:build race

package journal_test

// The exhaustive tests do not look for races, and are twenty times slower under the race detector, so try fewer cases.
const fullStride = 32
