//go:build !purego

package revocation

import "golang.org/x/sys/cpu"

// bestKernel returns the fastest implementation of [lanes.hash] that this processor supports.
func bestKernel() hashKernel {
	switch {
	case !cpu.X86.HasAVX2:
		return kernelPortable
	case cpu.X86.HasAVX512F && cpu.X86.HasAVX512VL:
		return kernelAVX512
	}
	return kernelAVX2
}

// hashLanes does the work of [hashPrefix.highOf] for four strings at once, with the kernel l.kernel. Each string must
// have at least eight bytes. It sets out.keys and out.v.
//
//go:noescape
func hashLanes(l *lanes, a, b, c, d *string, out *laneHashes)
