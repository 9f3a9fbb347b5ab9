package tagfilter

import (
	"math"
	"testing"
)

// A listing keeps its tag. Its floor is at least 1, because the zero Listing revokes nothing, and a floor that does not
// fit becomes NoFloor instead of wrapping around.
func TestListKeepsTheTagAndClampsTheFloor(t *testing.T) {
	for floor, want := range map[int64]uint32{
		math.MinInt64: 1,
		-1:            1,
		0:             1,
		1:             1,
		1_800_000_000: 1_800_000_000,
		NoFloor - 1:   NoFloor - 1,
		NoFloor:       NoFloor,
		NoFloor + 1:   NoFloor,
		math.MaxInt64: NoFloor,
	} {
		for _, tag := range []uint32{0, 1, 0x12345678, math.MaxUint32} {
			if l := List(tag, floor); l.Tag() != tag || l.Floor() != want {
				t.Errorf("List(%#x, %d) has tag %#x, floor %d; want %#x, %d", tag, floor, l.Tag(), l.Floor(), tag, want)
			}
		}
	}
}

// Listings sort by tag and then by floor, so the greater of two with one tag is the stricter.
func TestListingsSortByTagAndThenByFloor(t *testing.T) {
	ascending := []Listing{0, List(0, 0), List(0, NoFloor), List(1, 1), List(1, 2), List(1, NoFloor), List(1<<31, 1)}
	for i, l := range ascending[1:] {
		if before := ascending[i]; l <= before {
			t.Errorf("List(%#x, %d) = %#x, want it above %#x", l.Tag(), l.Floor(), l, before)
		}
	}
}
