package revocation

import (
	"os"
	"syscall"
	"testing"
)

// No implementation of lanes.hash, in Go or in assembly, reads a byte before or after the strings that it hashes. The
// strings lie at the edges of a page whose neighbors are unreadable, so such a read would crash the test.
func TestLanesReadNothingOutsideTheirStrings(t *testing.T) {
	// Map three inaccessible pages, and then open the middle one.
	size := os.Getpagesize()
	all, err := syscall.Mmap(-1, 0, 3*size, syscall.PROT_NONE, syscall.MAP_ANON|syscall.MAP_PRIVATE)
	if err != nil {
		t.Fatalf("syscall.Mmap: %v", err)
	}
	defer syscall.Munmap(all)

	if err := syscall.Mprotect(all[size:2*size], syscall.PROT_READ|syscall.PROT_WRITE); err != nil {
		t.Fatalf("syscall.Mprotect: %v", err)
	}

	compareKernels(t, all[size:2*size])
}
