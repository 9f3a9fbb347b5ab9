//go:build !amd64 || purego

package revocation

func bestKernel() kernel { return kernelPortable }

// hashLanes is not called with the portable kernel.
func hashLanes(_ *lanes, _, _, _, _ *string, _ *laneHashes) {}
