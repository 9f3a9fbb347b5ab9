package ttlstore

import (
	"testing"
	"unsafe"
)

// dropPages drops only the huge pages that lie entirely within the freed block, because its neighbours are in use.
func TestDropPagesKeepsPartlyUsedPages(t *testing.T) {
	const page = hugePageBytes / 8
	whole, use, err := mapMemory(3 * hugePageBytes)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unmapMemory(whole) })
	words := unsafe.Slice((*uint64)(unsafe.Pointer(&use[0])), 3*page)

	// The words from..to are freed. The words goneFrom..goneTo must be dropped, and then read as zero.
	for _, c := range []struct{ from, to, goneFrom, goneTo int }{
		{8, 16, 0, 0},
		{8, 2*page - 8, 0, 0},
		{8, 3*page - 8, page, 2 * page},
		{0, 2 * page, 0, 2 * page},
	} {
		for i := range words {
			words[i] = 1
		}
		dropPages(words[c.from:c.to])
		for i, w := range words {
			if gone := i >= c.goneFrom && i < c.goneTo; gone != (w == 0) {
				t.Fatalf("dropPages(words %d to %d): word %d = %d, want dropped: %t", c.from, c.to, i, w, gone)
			}
		}
	}
}
