package revocation

import (
	"fmt"
	"testing"
)

// BenchmarkChanges shows what a follower costs a merge, and what a lease costs beside a check.
func BenchmarkChanges(b *testing.B) {
	table := newTable(b, Policy{})
	var records []Record
	for i := range 1024 {
		plan := write(b, table, Request{Match: match(b, fmt.Sprint("iss=i,jti=", i))}, t0)
		records = append(records, table.Record(plan.Main()))
	}
	merge := func(b *testing.B) {
		for i := 0; b.Loop(); i++ {
			if _, err := table.Merge(records[i%len(records)], 1, t0, false); err != nil {
				b.Fatal(err)
			}
		}
	}
	b.Run("merge", merge)
	table.Changes()
	b.Run("merge followed", merge)
	write(b, table, Request{Match: match(b, "iss=i,sid=x")}, t0)
	write(b, table, Request{Match: match(b, "iss=i,sub=x")}, t0)
	c := token(b, t0, map[string]any{"iss": "i", "jti": "j", "sid": "s", "sub": "u"})
	b.Run("lease", func(b *testing.B) {
		for b.Loop() {
			table.Lease(c, Active, t0, t0)
		}
	})
}
