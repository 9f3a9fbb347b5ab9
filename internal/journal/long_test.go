//go:build long && !race

package journal_test

const fullStride = 1
