//go:build !long

package sim

// The number of random runs and the size of the large cluster, for an ordinary test run (sample) and for a full sweep.
// The build tag long selects larger values.
const (
	sampleSeeds, fullSeeds = 4, 15
	sampleNodes, fullNodes = 30, 100
)
