//go:build !purego

#include "textflag.h"
#include "go_asm.h"

// The first eight bytes are the shifts 0, 6, ..., 42 that select each word's bit number from the hash. 63 masks it.
DATA shifts<>+0(SB)/8, $0x2a241e18120c0600
DATA shifts<>+8(SB)/8, $63
GLOBL shifts<>(SB), RODATA|NOPTR, $16

// func mayHaveAVX2(f *Filter, keys *[4]uint64, n int) uint8
//
// It is bloom.SegmentHas with no branch that depends on the lines, so that their cache misses overlap. The loads need
// not be atomic, because writers only set bits.
TEXT ·mayHaveAVX2(SB), NOSPLIT|NOFRAME, $0-25
	MOVQ f+0(FP), DI
	MOVQ keys+8(FP), SI
	MOVQ n+16(FP), CX
	MOVQ Filter_base(DI), R8
	MOVQ $0x9e3779b97f4a7c15, R9 // bloom.segmentMix
	VPMOVZXBQ shifts<>+0(SB), Y2
	VPMOVZXBQ shifts<>+4(SB), Y3
	VPBROADCASTQ shifts<>+8(SB), Y4
	VPCMPEQD Y7, Y7, Y7
	XORL R10, R10

next:
	MOVQ  -8(SI)(CX*8), AX
	MOVQ  AX, BX
	IMULQ R9, BX
	MULQ  Filter_lines(DI)
	SHLQ  $6, DX
	VMOVDQU (R8)(DX*1), Y5
	VMOVDQU 32(R8)(DX*1), Y6
	MOVQ  BX, AX
	SHRQ  $32, AX
	XORQ  AX, BX
	VMOVQ BX, X0
	VPBROADCASTQ X0, Y0
	VPSRLVQ Y3, Y0, Y1
	VPSRLVQ Y2, Y0, Y0
	VPANDN  Y4, Y0, Y0
	VPANDN  Y4, Y1, Y1
	VPSLLVQ Y0, Y5, Y5 // each wanted bit becomes the sign of its word
	VPSLLVQ Y1, Y6, Y6
	VPAND   Y5, Y6, Y5
	VTESTPD Y7, Y5
	ADCL    R10, R10   // the carry says that all signs are set
	SUBQ    $1, CX
	JNE     next
	MOVB    R10, ret+24(FP)
	VZEROUPPER
	RET
