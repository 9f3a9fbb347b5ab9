package ttlstore

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"unsafe"
)

// dropPages drops only the huge pages that lie entirely within the freed block, because its neighbours are in use.
func TestDropPagesKeepsPartlyUsedPages(t *testing.T) {
	const page = hugePageBytes / 8 // words in a huge page
	whole, use, err := mapMemory(3 * hugePageBytes)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unmapMemory(whole) })
	words := unsafe.Slice((*uint64)(unsafe.Pointer(&use[0])), 3*page)

	// The words from..to are freed. The words goneFrom..goneTo must be dropped, and then read as zero.
	for _, c := range []struct{ from, to, goneFrom, goneTo int }{
		{from: 8, to: 16},         // within one page: nothing is dropped
		{from: 8, to: 2*page - 8}, // parts of two pages: nothing is dropped
		{from: 8, to: 3*page - 8, goneFrom: page, goneTo: 2 * page},
		{from: 0, to: 2 * page, goneFrom: 0, goneTo: 2 * page},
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

// A small store touches no huge page, and each further region asks for them.
func TestOnlyLargeStoreAsksForHugePages(t *testing.T) {
	var m memory
	m.init(1<<30, false)
	t.Cleanup(func() { _ = m.close() })
	_, err := os.Stat("/sys/kernel/mm/transparent_hugepage")
	supported := err == nil

	for i, want := range []bool{false, supported} {
		if err := m.mapRegion(1, m.limit); err != nil {
			t.Fatal(err)
		}
		if got := wantsHugePages(t, m.regions[i].aligned); got != want {
			t.Errorf("region %d asks for huge pages: %t, want %t", i, got, want)
		}
	}
}

// wantsHugePages reports whether the kernel has the advice for the mapping in which b begins.
func wantsHugePages(t *testing.T, b []byte) bool {
	maps, err := os.ReadFile("/proc/self/smaps")
	if err != nil {
		t.Fatal(err)
	}

	at, inside := uintptr(unsafe.Pointer(&b[0])), false
	for line := range strings.Lines(string(maps)) {
		var from, to uintptr
		if n, _ := fmt.Sscanf(line, "%x-%x", &from, &to); n == 2 {
			inside = from <= at && at < to
		} else if inside && strings.HasPrefix(line, "VmFlags:") {
			return strings.Contains(line, " hg")
		}
	}
	t.Fatal("the mapping is not listed")
	return false
}
