//go:build !long && !race

package journal_test

// fullStride thins out the exhaustive tests: a full run tries one case in this many. With the tag long it is 1.
const fullStride = 8
