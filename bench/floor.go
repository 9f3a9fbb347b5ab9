package main

import (
	"syscall"

	"github.com/revokd/revokd/bloom"
)

const oneRead = "floor: one read of memory as large as the filter"

// floorSubject reads one byte at a random place and hashes nothing. No check that reads a filter of this size can be faster.
func floorSubject(n int) (*subject, error) {
	const huge = 2 << 20
	size := uint64(n * bloom.SegmentBits / 8)
	memory, err := syscall.Mmap(-1, 0, int(size+huge-1)/huge*huge, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_ANON|syscall.MAP_PRIVATE)
	if err != nil {
		return nil, err
	}
	_ = syscall.Madvise(memory, syscall.MADV_HUGEPAGE) // optional, as for the table
	for i := range memory {
		memory[i] = 1 // pages that were never written are all the same page
	}
	return &subject{
		name: oneRead, missesOnly: true, close: func() { _ = syscall.Munmap(memory) },
		ask: func(*probes, int) question {
			return func(i int) bool { return memory[mix(uint64(i))>>32*size>>32] == 1 }
		},
	}, nil
}
