// This is the body of both SIMD kernels, which check_lanes_amd64.s includes twice. It computes hashPrefix.highOf for
// four strings at once, and reads no byte outside them. The registers hold:
//
//	DI        the lanes, on entry
//	AX to DX  the address of the next word of each string, minus R12
//	R8 to R11 the address of the last word of each string
//	Y0 to Y3  the SipHash state
//	Y4        the word to absorb
//	Y7        the lengths
//	Y8        negative in the lanes that absorb Y4
//	Y9        8
//
	MOVQ a+8(FP), AX
	MOVQ b+16(FP), BX
	MOVQ c+24(FP), CX
	MOVQ d+32(FP), DX
	LOAD4(8(AX), 8(BX), 8(CX), 8(DX), Y7) // lengths
	ENDS(AX, R8)
	ENDS(BX, R9)
	ENDS(CX, R10)
	ENDS(DX, R11)
	VMOVDQU lanes_v+0(DI), Y0
	VMOVDQU lanes_v+32(DI), Y1
	VMOVDQU lanes_v+64(DI), Y2
	VMOVDQU lanes_v+96(DI), Y3

	// Append each string's header, its type and length. In some lanes that fills a word, which is absorbed.
	VPSHUFB head<>(SB), Y7, Y14
	VPSLLVQ lanes_usedBits(DI), Y14, Y4
	VPOR    lanes_partialWord(DI), Y4, Y4
	CMPB    lanes_spillCount(DI), $0
	JEQ     first
	VPSRLVQ lanes_freeBits(DI), Y14, Y14
	CMPB    lanes_spillCount(DI), $4
	JNE     mixed
	ABSORB
	VMOVDQA Y14, Y4

first:
	LOAD4((AX), (BX), (CX), (DX), Y14)
	VPSLLVQ lanes_textShift(DI), Y14, Y14
	VPOR    Y14, Y4, Y4
	ADDQ    lanes_firstBytes+0(DI), AX
	ADDQ    lanes_firstBytes+8(DI), BX
	ADDQ    lanes_firstBytes+16(DI), CX
	ADDQ    lanes_firstBytes+24(DI), DX
	VMOVDQU lanes_firstBytes(DI), Y8
	VPSUBQ  Y7, Y8, Y8
	VPBROADCASTQ numbers<>+0(SB), Y9
	VPADDQ  Y9, Y8, Y8 // negative while a lane has a whole word left
	VPBROADCASTQ numbers<>+8(SB), Y9
	XORL    R12, R12

all: // while every lane has a word
	ABSORB
	VMOVMSKPD Y8, SI
	CMPL      SI, $15
	JNE       some
	LOAD4((AX)(R12*1), (BX)(R12*1), (CX)(R12*1), (DX)(R12*1), Y4)
	ADDQ      $8, R12
	VPADDQ    Y9, Y8, Y8
	JMP       all

mixed:
	VMOVDQU   lanes_spillMask(DI), Y8
	ABSORB_IF
	VBLENDVPD Y8, Y14, Y4, Y4
	JMP       first

more: // while some lanes have a word
	ADVANCE(AX, R8)
	ADVANCE(BX, R9)
	ADVANCE(CX, R10)
	ADVANCE(DX, R11)
	MOVL      $8, R12
	LOAD4((AX), (BX), (CX), (DX), Y4)
	ABSORB_IF
	VPADDQ    Y9, Y8, Y8
	VMOVMSKPD Y8, SI

some:
	TESTL SI, SI
	JNE   more

	// Absorb the last bytes together with the length of the message, and finalize.
	LOAD4((R8), (R9), (R10), (R11), Y4)
	VPADDQ  lanes_sizeBeforeText(DI), Y7, Y7
	VPBROADCASTQ numbers<>+0(SB), Y8
	VPAND   Y7, Y8, Y8
	VPSUBQ  Y8, Y9, Y8
	VPSLLQ  $3, Y8, Y8
	VPSRLVQ Y8, Y4, Y4
	VPSLLQ  $56, Y7, Y7
	VPOR    Y7, Y4, Y4
	ABSORB
	VPBROADCASTQ numbers<>+16(SB), Y4
	VPXOR   Y4, Y2, Y2
	ROUND
	ROUND
	ROUND
	ROUND
	MOVQ    out+40(FP), SI
	VPXOR   lanes_tweak(DI), Y0, Y4
	VPXOR   Y1, Y2, Y5
	VPXOR   Y3, Y4, Y4
	VPXOR   Y5, Y4, Y4
	VMOVDQU Y4, laneHashes_keys(SI)
	VMOVDQU Y0, laneHashes_v+0(SI)
	VMOVDQU Y1, laneHashes_v+32(SI)
	VMOVDQU Y2, laneHashes_v+64(SI)
	VMOVDQU Y3, laneHashes_v+96(SI)
	VZEROUPPER
	RET
