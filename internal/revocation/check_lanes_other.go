//go:build !amd64 || purego

package revocation

// bestKernel selects the hash implementation in plain Go, because this build has no assembly.
func bestKernel() hashKernel { return kernelPortable }

// hashLanes exists only so that [lanes.hash] compiles. It is never called with the portable kernel.
func hashLanes(_ *lanes, _, _, _, _ *string, _ *laneHashes) {}
