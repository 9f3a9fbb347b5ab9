package ttlstore

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

const canMmap = true

// mapMemory maps size bytes, a multiple of hugePageBytes, at an aligned address. whole is the mapping, for
// unmapMemory, and use is its aligned part.
func mapMemory(size int) (whole, use []byte, err error) {
	whole, err = unix.Mmap(-1, 0, size+hugePageBytes, unix.PROT_READ|unix.PROT_WRITE,
		unix.MAP_ANON|unix.MAP_PRIVATE|unix.MAP_NORESERVE)
	if err != nil {
		return nil, nil, err
	}

	skip := -int(uintptr(unsafe.Pointer(unsafe.SliceData(whole)))) & (hugePageBytes - 1)
	return whole, whole[skip : skip+size], nil
}

// preferHugePages asks for huge pages, which are optional. With small ones, TLB misses cost more than cache misses.
func preferHugePages(use []byte) { _ = unix.Madvise(use, unix.MADV_HUGEPAGE) }

func unmapMemory(whole []byte) error { return unix.Munmap(whole) }

// dropPages returns the whole huge pages within words, a freed block, to the kernel, but keeps them mapped. Otherwise a
// large block, such as a replaced filter, would occupy RAM until it is reused, which may take long.
func dropPages(words []uint64) {
	at := unsafe.Pointer(unsafe.SliceData(words))
	skip := -int(uintptr(at)) & (hugePageBytes - 1)
	if size := (len(words)*8 - skip) / hugePageBytes * hugePageBytes; size > 0 {
		_ = unix.Madvise(unsafe.Slice((*byte)(unsafe.Add(at, skip)), size), unix.MADV_DONTNEED) // best effort
	}
}
