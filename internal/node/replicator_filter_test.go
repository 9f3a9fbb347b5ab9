package node

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clock/clocktest"
	"github.com/revokd/revokd/internal/shared/view"
)

// A node that is not ready gives clients neither a filter nor records, because its table may lack revocations.
func TestUnreadyNodeServesNoClientData(t *testing.T) {
	n, err := New(Config{Name: "n1", Key: testKey, Durability: DurabilityMemory, Clock: clocktest.New(start)})
	if err != nil {
		t.Fatalf("New: %v", err)
	}
	defer n.Close()

	if _, err := n.Filter(t.Context(), 0); !errors.Is(err, ErrNotReady) {
		t.Errorf("Filter(before Run) = %v, want ErrNotReady", err)
	}
	if _, _, _, err := n.Lookup(nil); !errors.Is(err, ErrNotReady) {
		t.Errorf("Lookup(before Run) = %v, want ErrNotReady", err)
	}
}

// Filter returns the cached filter until that exceeds the caller's age limit.
func TestFilterIsCachedUntilTooOldForTheCaller(t *testing.T) {
	clock := clocktest.New(start)
	n, stop := runNode(t, Config{Clock: clock})
	defer stop()

	// The first filter is reused despite a write, as long as it is young enough. A limit of 0 means maxFilterAge.
	first, err := n.Filter(t.Context(), 0)
	if err != nil || first.Filter.Meta().Count != 0 {
		t.Fatalf("Filter(an empty table) = %+v, %v; want an empty filter", first, err)
	}
	if _, _, err := n.Write(t.Context(), []revocation.Request{deny(t, "j1")}, WriteOptions{}); err != nil {
		t.Fatalf("Write: %v", err)
	}
	if again, err := n.Filter(t.Context(), 0); err != nil || again != first {
		t.Errorf("Filter(default age) = %p, %v; want the cached filter %p", again, err, first)
	}
	clock.Advance(2 * time.Second)
	if again, err := n.Filter(t.Context(), 3*time.Second); err != nil || again != first {
		t.Errorf("Filter(3 s, after 2 s) = %p, %v; want the cached filter %p", again, err, first)
	}

	// A caller with a lower limit gets a new filter, which has the write.
	second, err := n.Filter(t.Context(), time.Second)
	if err != nil {
		t.Fatalf("Filter(1 s, after 2 s): %v", err)
	}
	if second == first {
		t.Fatal("Filter(1 s, after 2 s) returned the cached filter, want a new one")
	}
	if second.Filter.Meta().Count != 1 {
		t.Fatalf("the new filter has %d records, want 1", second.Filter.Meta().Count)
	}
	total := uint64(0)
	for _, o := range second.Origins {
		total += o.Number
	}
	if total != 1 {
		t.Errorf("the filter's version vector covers %d records, want 1", total)
	}
}

// The sweep frees a cached filter that is too old for any caller.
func TestSweepDropsAnOldFilter(t *testing.T) {
	clock := clocktest.New(start)
	n, stop := runNode(t, Config{Clock: clock})
	defer stop()
	if _, err := n.Filter(t.Context(), 0); err != nil { // fills the cache
		t.Fatalf("Filter: %v", err)
	}

	n.filters.sweep(clock.Mono() + maxFilterAge)
	if n.filters.filter != nil {
		t.Error("sweep kept a filter of the maximum age, want it dropped")
	}
}

// A starting client gets a small filter whole, and of a large one only the header. That is never newer than the filter
// which it gets next, or it could not use that.
func TestBriefFilter(t *testing.T) {
	n, stop := runNode(t, Config{Clock: clocktest.New(start)})
	defer stop()
	written := 0
	write := func(count int) {
		var list []revocation.Request
		for range count {
			written++
			list = append(list, deny(t, fmt.Sprint("j", written)))
		}
		if _, _, err := n.Write(t.Context(), list, WriteOptions{}); err != nil {
			t.Fatalf("Write: %v", err)
		}
	}
	filter := func(maxAge time.Duration) *view.Filtered {
		f, err := n.Filter(t.Context(), maxAge)
		if err != nil {
			t.Fatalf("Filter(%s): %v", maxAge, err)
		}
		return f
	}

	write(1000)
	if f := filter(view.Brief); f.Filter == nil {
		t.Error("Filter(Brief) of a small table is a header, want the filter")
	}

	n.filters.sweep(math.MaxInt64)
	for range 8 {
		write(1000)
	}
	if f := filter(view.Brief); f.Filter != nil || len(f.Live) != 1 || n.filters.filter != nil {
		t.Errorf("Filter(Brief) of a large table = %+v, want a header with one class, and no build", f)
	}

	cached := filter(0)
	write(1)
	if f := filter(view.Brief); f.Filter != nil || !slices.Equal(f.Origins, cached.Origins) {
		t.Errorf("Filter(Brief) = %+v, want a header with the origins of the cached filter, %+v", f, cached.Origins)
	}
}
