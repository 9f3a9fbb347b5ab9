//go:build long

package sim

const (
	sampleSeeds, fullSeeds = 40, 40
	sampleNodes, fullNodes = 200, 200
)
