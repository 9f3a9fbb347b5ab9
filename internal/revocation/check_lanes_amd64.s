//go:build !purego

#include "textflag.h"
#include "go_asm.h"

// SHUFFLE declares a mask for VPSHUFB. head puts a length into bytes 1 and 2 of its lane, in big-endian order.
#define SHUFFLE(name, lo, hi) \
	DATA name+0(SB)/8, $lo; DATA name+8(SB)/8, $hi; DATA name+16(SB)/8, $lo; DATA name+24(SB)/8, $hi; \
	GLOBL name(SB), RODATA|NOPTR, $32

SHUFFLE(head<>, 0x8080808080000180, 0x8080808080080980)
SHUFFLE(rot16<>, 0x0504030201000706, 0x0d0c0b0a09080f0e)

DATA numbers<>+0(SB)/8, $7
DATA numbers<>+8(SB)/8, $8
DATA numbers<>+16(SB)/8, $0xee
GLOBL numbers<>(SB), RODATA|NOPTR, $24

// LOAD4 loads a word into each lane of y. It is faster than a gather or masked loads.
#define LOAD4(a, b, c, d, y) \
	VPBROADCASTQ a, y; VPBROADCASTQ b, Y5; VPBLENDD $0x0c, Y5, y, y; \
	VPBROADCASTQ c, Y5; VPBROADCASTQ d, Y6; VPBLENDD $0xc0, Y6, Y5, Y5; VPBLENDD $0xf0, Y5, y, y

// ENDS turns p, the address of a string, into that of its first word, and sets e to that of its last.
#define ENDS(p, e) MOVQ 8(p), e; MOVQ (p), p; LEAQ -8(p)(e*1), e

// ADVANCE moves p on by R12, but not beyond e, so that a lane that has finished reads nothing outside its string.
#define ADVANCE(p, e) ADDQ R12, p; CMPQ p, e; CMOVQHI e, p

// ROUND is sipRound for four lanes. ABSORB mixes the message words in Y4 into the state, with two rounds.
#define ROUND \
	VPADDQ Y1, Y0, Y0; VPADDQ Y3, Y2, Y2; ROT(13, Y1); ROT16(Y3); \
	VPXOR Y0, Y1, Y1; VPXOR Y2, Y3, Y3; VPSHUFD $0xb1, Y0, Y0; \
	VPADDQ Y1, Y2, Y2; VPADDQ Y3, Y0, Y0; ROT(17, Y1); ROT(21, Y3); \
	VPXOR Y2, Y1, Y1; VPXOR Y0, Y3, Y3; VPSHUFD $0xb1, Y2, Y2

#define ABSORB VPXOR Y4, Y3, Y3; ROUND; ROUND; VPXOR Y4, Y0, Y0

// ABSORB_IF is ABSORB for only the lanes that are negative in Y8.
#define ABSORB_IF \
	VMOVDQA Y0, Y10; VMOVDQA Y1, Y11; VMOVDQA Y2, Y12; VMOVDQA Y3, Y13; ABSORB; \
	VBLENDVPD Y8, Y0, Y10, Y0; VBLENDVPD Y8, Y1, Y11, Y1; VBLENDVPD Y8, Y2, Y12, Y2; VBLENDVPD Y8, Y3, Y13, Y3

// The kernels differ only in their rotations. Both use 256 bits, because wider vectors lower the clock rate.
#define ROT(n, y) VPSLLQ $n, y, Y5; VPSRLQ $(64-n), y, y; VPOR Y5, y, y
#define ROT16(y) VPSHUFB rot16<>(SB), y, y

TEXT hashAVX2<>(SB), NOSPLIT|NOFRAME, $0-48
#include "check_lanes_amd64.h"

#undef ROT
#undef ROT16
#define ROT(n, y) VPROLQ $n, y, y
#define ROT16(y) VPROLQ $16, y, y

// func hashLanes(l *lanes, a, b, c, d *string, out *laneHashes)
TEXT ·hashLanes(SB), NOSPLIT|NOFRAME, $0-48
	MOVQ l+0(FP), DI
	CMPB lanes_kernel(DI), $const_kernelAVX512
	JEQ  avx512
	JMP  hashAVX2<>(SB)

avx512:
#include "check_lanes_amd64.h"
