//go:build !long && !race

package journal_test

// sparse is the stride of a full sweep. With the tag long it is 1.
const sparse = 8
