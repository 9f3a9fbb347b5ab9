//go:build unix

package audit

import (
	"fmt"
	"slices"
	"syscall"
	"testing"
)

// BenchmarkAppend is the cost of a line of a batch: encoding, hash and write.
func BenchmarkAppend(b *testing.B) {
	for _, n := range []int{1, 1000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			l := openAndRun(b, Config{Dir: b.TempDir(), FileBytes: MaxFileBytes})
			events := slices.Repeat([]Event{event(1)}, n)
			b.ReportAllocs()
			before := cpuNanos()
			for range b.N / n {
				if err := l.Append(b.Context(), events...); err != nil {
					b.Fatal(err)
				}
			}
			b.ReportMetric(float64(cpuNanos()-before)/float64(max(1, b.N/n*n)), "cpu-ns/line")
			l.shutDown(b)
		})
	}
}

func cpuNanos() int64 {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	return u.Utime.Nano() + u.Stime.Nano()
}
