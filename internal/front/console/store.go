package console

import (
	"fmt"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// storeRow describes the memory, the Bloom filter and the evictions of one node.
type storeRow struct{ Name, Records, Memory, Filter, Evicted, Next string }

func storeRowOf(s *revokdv1.StatusResponse) storeRow {
	store := s.GetStore()
	r := storeRow{
		Name: s.GetNode(), Records: grouped(s.GetRecords()), Memory: byteSize(s.GetMemoryBytes()),
		Filter: byteSize(store.GetFilterBytes()), Evicted: grouped(int64(store.GetEvicted())), Next: "none",
	}
	if at, now := store.GetNextEviction(), s.GetGuarded().AsTime(); at != nil {
		r.Next = "due"
		if at.AsTime().After(now) {
			r.Next = distance(at.AsTime(), now)
		}
	}
	return r
}

func byteSize(n int64) string {
	if n < 1<<20 {
		return fmt.Sprintf("%.1f KiB", float64(n)/(1<<10))
	}
	return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20))
}
