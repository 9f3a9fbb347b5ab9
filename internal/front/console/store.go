package console

import (
	"github.com/revokd/revokd/internal/shared/textfile"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// storeRow describes the memory, the Bloom filter and the evictions of one node.
type storeRow struct{ Name, Records, Memory, Filter, Evicted, Next string }

func storeRowOf(s *revokdv1.StatusResponse) storeRow {
	store := s.GetStore()
	r := storeRow{
		Name: s.GetNode(), Records: formatCount(s.GetRecords()), Memory: textfile.FormatSize(s.GetMemoryBytes()),
		Filter:  textfile.FormatSize(store.GetFilterBytes()),
		Evicted: formatCount(int64(store.GetEvicted())), Next: "none",
	}
	if at, now := store.GetNextEviction(), s.GetGuarded().AsTime(); at != nil {
		r.Next = "due"
		if at.AsTime().After(now) {
			r.Next = relativeTime(at.AsTime(), now)
		}
	}
	return r
}
