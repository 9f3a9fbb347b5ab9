package replication

import (
	"testing"
)

// A dropped origin no longer counts towards its node's quota, and its index is reused.
func TestRegistryFreesDroppedOrigins(t *testing.T) {
	r := newRegistry()

	// Add 100 origins, of the nodes a, b and c in turn.
	var kept []*origin
	for i := range 100 {
		kept = append(kept, r.add(Origin{ID: OriginID(10 + i), Node: string(rune('a' + i%3))}))
	}

	// Drop all origins of node a, and half of the others.
	for i, o := range kept {
		if i%3 == 0 || i%2 == 0 {
			r.drop(o)
		}
	}

	// The counts by node must match the remaining origins.
	want := make(map[string]int)
	for _, o := range r.byID {
		want[o.Node]++
	}
	if len(r.countByNode) != len(want) {
		t.Errorf("after drop, countByNode = %v, want %v", r.countByNode, want)
	}
	for node, n := range want {
		if r.countByNode[node] != n {
			t.Errorf("the registry counts %d origins of %s, want %d", r.countByNode[node], node, n)
		}
	}

	// A new origin gets one of the freed indices, and is now the only origin of node a.
	if o := r.add(Origin{ID: 5000, Node: "a"}); o.Index > uint32(len(kept)) || r.countByNode["a"] != 1 {
		t.Errorf("add gave index %d and a count of %d, want a reused index and 1", o.Index, r.countByNode["a"])
	}
}
