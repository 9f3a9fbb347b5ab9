//go:build long

package voters

const sampleSeeds, fullSeeds = 300, 300
