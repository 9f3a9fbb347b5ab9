package ttlstore

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

const canMap = true

// mapMemory maps size bytes, which must be a multiple of hugeBytes, at an aligned address, and asks for huge pages. With small pages the misses of the address
// cache would cost more than those of the data. whole is the mapping, for unmapMemory, and use is the usable part.
func mapMemory(size int) (whole, use []byte, err error) {
	whole, err = unix.Mmap(-1, 0, size+hugeBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE|unix.MAP_NORESERVE)
	if err != nil {
		return nil, nil, err
	}
	skip := -int(uintptr(unsafe.Pointer(unsafe.SliceData(whole)))) & (hugeBytes - 1)
	use = whole[skip : skip+size]
	_ = unix.Madvise(use, unix.MADV_HUGEPAGE) // huge pages are optional
	return whole, use, nil
}

func unmapMemory(whole []byte) error { return unix.Munmap(whole) }

// dropPages returns the whole huge pages of a free piece to the system, and keeps their addresses. A replaced filter may wait long for its next use.
func dropPages(words []uint64) {
	at := unsafe.Pointer(unsafe.SliceData(words))
	skip := -int(uintptr(at)) & (hugeBytes - 1)
	if size := (len(words)*8 - skip) / hugeBytes * hugeBytes; size > 0 {
		_ = unix.Madvise(unsafe.Slice((*byte)(unsafe.Add(at, skip)), size), unix.MADV_DONTNEED) // otherwise the pages stay
	}
}
