//go:build !long

package voters

// These are the numbers of random histories to simulate, by default and with REVOKD_SWEEP=full.
const sampleSeeds, fullSeeds = 10, 100
