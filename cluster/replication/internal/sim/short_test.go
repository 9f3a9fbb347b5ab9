//go:build !long

package sim

// With the tag long there are more seeds, and a larger cluster.
const (
	sampleSeeds, fullSeeds = 4, 15
	sampleNodes, fullNodes = 30, 100
)
