package platform

import "runtime/metrics"

// HeapLimit returns the Go runtime's soft memory limit in bytes, or [math.MaxInt64] if there is none. Caches on the
// heap must stay well below it, because a heap that is nearly all live data would be collected without pause.
func HeapLimit() int64 {
	limit := []metrics.Sample{{Name: "/gc/gomemlimit:bytes"}}
	metrics.Read(limit)
	return int64(limit[0].Value.Uint64())
}
