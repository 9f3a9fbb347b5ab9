package alloctest

import (
	"slices"
	"sync"
	"testing"
)

// failures is a testing.TB that counts failures instead of reporting them.
type failures struct {
	testing.TB
	n int
}

func (*failures) Helper()                 {}
func (f *failures) Errorf(string, ...any) { f.n++ }

var sink []byte

// AtMost stops at the first run that is within the limit, and fails only if all runs exceed it.
func TestAtMost(t *testing.T) {
	for _, test := range []struct {
		name  string
		bytes []int // what each run allocates
		want  int   // the number of failures
	}{
		{"within", []int{40 << 10}, 0},
		{"beyond", slices.Repeat([]int{70 << 10}, measurements), 1},
		{"once, as when something else allocates", []int{70 << 10, 40 << 10}, 0},
	} {
		f, calls := &failures{TB: t}, 0
		AtMost(f, 64<<10, func() {
			sink = make([]byte, test.bytes[min(calls, len(test.bytes)-1)])
			calls++
		})
		if f.n != test.want || calls != len(test.bytes) {
			t.Errorf("%s: AtMost reports %d failures after %d runs, want %d after %d",
				test.name, f.n, calls, test.want, len(test.bytes))
		}
	}
}

// AtMost does not fail a function for refilling its pools, although under the race detector a sync.Pool drops a quarter
// of its items.
func TestAtMostWithPools(t *testing.T) {
	var pools [4]sync.Pool // as many as the verification of a token uses
	for i := range pools {
		pools[i].New = func() any { return new([64 << 10]byte) }
	}
	for range 100 {
		AtMost(t, 32<<10, func() {
			for i := range pools {
				pools[i].Put(pools[i].Get())
			}
		})
	}
}
