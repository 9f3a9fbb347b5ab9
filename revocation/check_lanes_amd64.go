//go:build !purego

package revocation

import "golang.org/x/sys/cpu"

func bestKernel() kernel {
	switch {
	case !cpu.X86.HasAVX2:
		return kernelPortable
	case cpu.X86.HasAVX512F && cpu.X86.HasAVX512VL:
		return kernelAVX512
	}
	return kernelAVX2
}

// hashLanes is [prefix.highOf] for four strings of at least eight bytes, with l.kernel. It sets out.keys and out.v.
//
//go:noescape
func hashLanes(l *lanes, a, b, c, d *string, out *laneHashes)
