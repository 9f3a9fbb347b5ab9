//go:build !long

package voters

// With the tag long there are more histories.
const sampleSeeds, fullSeeds = 10, 100
