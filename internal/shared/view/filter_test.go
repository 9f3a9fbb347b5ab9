package view

import (
	"bytes"
	"context"
	"errors"
	"math"
	"reflect"
	"testing"

	"github.com/revokd/revokd/bloom"
	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/alloctest"
	"github.com/revokd/revokd/ttlstore"
)

const now = int64(1_800_000_000_000)

// testKeyID is an arbitrary id for the cluster's set of hashing keys.
const testKeyID = 42

// filledTable returns a table in which two tokens and one user are revoked.
func filledTable(t *testing.T) *revocation.Table {
	t.Helper()
	key := revocation.Key{1}
	table, err := revocation.NewTable(revocation.TableConfig{Key: key, Store: ttlstore.Config{Heap: true}})
	if err != nil {
		t.Fatal(err)
	}

	for _, text := range []string{"iss=a,jti=1", "iss=a,jti=2", "iss=a,sub=u"} {
		m, err := revocation.ParseMatch(text)
		if err != nil {
			t.Fatal(err)
		}
		plan, err := table.Plan(revocation.Request{Match: m}, revocation.PlanOptions{Wall: now, Filtered: now})
		if err != nil {
			t.Fatal(err)
		}
		r := plan.Main()
		if _, err := table.Define(r.Shape, r.ExpiresAt, now, revocation.Unbound); err != nil {
			t.Fatal(err)
		}
		if _, err := table.Merge(key.Record(r), 1, now, false); err != nil {
			t.Fatal(err)
		}
	}
	return table
}

// Filter builds a Bloom filter that has every record of a table. ReadFiltered reads it back with its metadata from the
// output of WriteTo, and refuses truncated, oversized and unknown encodings.
func TestFilteredRoundTrip(t *testing.T) {
	table := filledTable(t)

	// The metadata lists the writers (origins), with arbitrary values. The vector gives only the first one a sequence
	// number, which needs more than 32 bits.
	origins := []replication.Origin{
		{Index: 3, ID: 1 << 62, Node: "n1"}, {Index: 7, ID: 9, Node: "n2", Sealed: 5, Expires: 17},
	}
	vector := []replication.VectorEntry{{Index: 3, Number: 1 << 39}}
	f, err := Filter(t.Context(), table, testKeyID, origins, vector, now)
	if err != nil {
		t.Fatal(err)
	}
	anyDot := func(uint64) bool { return true }
	table.Select(revocation.Fingerprint{}, math.MaxInt, now, anyDot, func(r revocation.Record, _ uint64) bool {
		if !f.Filter.Has(r.Fingerprint.Hi, r.Fingerprint.Lo) {
			t.Errorf("Filter.Has(record of class %s) = false, want true", r.Class)
		}
		return true
	})

	// Write the filter and read it back, with a generous size limit of 1 MiB.
	var b bytes.Buffer
	if n, err := f.WriteTo(&b); err != nil || n != int64(b.Len()) {
		t.Fatalf("WriteTo() = %d, %v; want %d, nil", n, err, b.Len())
	}
	got, err := ReadFiltered(bytes.NewReader(b.Bytes()), 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	// The table has two kinds of live records: revocations by jti and by sub.
	if got.KeyID != testKeyID || got.Guarded != now || !reflect.DeepEqual(got.Live, f.Live) || len(got.Live) != 2 ||
		got.Filter.Meta() != f.Filter.Meta() {
		t.Errorf("ReadFiltered() = %+v, want %+v with 2 live classes", got, f)
	}
	if len(got.Keys) != 1 || got.Keys[0].ID != (revocation.Key{1}).ID() || got.Keys[0].Number != 0 {
		t.Errorf("ReadFiltered().Keys = %+v, want only the table's key, with number 0", got.Keys)
	}
	for i, o := range got.Origins { // the reader numbers the origins anew, from 1
		want := f.Origins[i]
		want.Index = uint32(i + 1)
		if o != want {
			t.Errorf("ReadFiltered().Origins[%d] = %+v, want %+v", i, o, want)
		}
	}
	if got.Origins[0].Number != 1<<39 || got.Origins[1].Number != 0 {
		t.Errorf("ReadFiltered().Origins = %+v, want the numbers 1<<39 and 0", got.Origins)
	}

	// Truncated, oversized and unknown encodings are refused.
	for n := range b.Len() {
		if _, err := ReadFiltered(bytes.NewReader(b.Bytes()[:n]), 1<<20); err == nil {
			t.Fatalf("ReadFiltered(first %d of %d bytes) succeeded, want an error", n, b.Len())
		}
	}
	if _, err := ReadFiltered(bytes.NewReader(b.Bytes()), 100); !errors.Is(err, bloom.ErrTooLarge) {
		t.Errorf("ReadFiltered(limit 100) = %v, want ErrTooLarge", err)
	}
	if _, err := ReadFiltered(bytes.NewReader([]byte{255, 255, 255, 255}), 1<<20); !errors.Is(err, ErrFilter) {
		t.Errorf("ReadFiltered(header of 4 GiB) = %v, want ErrFilter", err)
	}
	damaged := bytes.Replace(b.Bytes(), []byte(`"version":1`), []byte(`"version":2`), 1)
	if _, err := ReadFiltered(bytes.NewReader(damaged), 1<<20); !errors.Is(err, ErrFilter) {
		t.Errorf("ReadFiltered(version 2) = %v, want ErrFilter", err)
	}
}

// ReadBrief always returns the metadata, and the Bloom filter if there is one within the limit.
func TestReadBrief(t *testing.T) {
	for name, tt := range map[string]struct {
		bits    uint64 // the size of the filter that is sent; 0: none
		wantErr error
	}{
		"only metadata":               {},
		"a small filter":              {bits: minFilterBits},
		"the largest small filter":    {bits: 8 * smallFilterBytes},
		"one from before an eviction": {bits: 1 << 20},
		"one beyond the limit":        {bits: 8 << 20, wantErr: bloom.ErrTooLarge},
	} {
		f := FilterHeader(filledTable(t), testKeyID, nil, nil, now)
		if tt.bits > 0 {
			f.Filter, _ = bloom.FromSize(tt.bits, filterHashes)
			f.Filter.SetLabel(testKeyID, now)
		}
		var b bytes.Buffer
		if _, err := f.WriteTo(&b); err != nil {
			t.Fatalf("WriteTo(%s): %v", name, err)
		}

		got, err := ReadBrief(&b, 1<<20)
		if !errors.Is(err, tt.wantErr) {
			t.Errorf("ReadBrief(%s) = %v, want %v", name, err, tt.wantErr)
		}
		if err == nil && ((got.Filter != nil) != (tt.bits > 0) || !reflect.DeepEqual(got.Live, f.Live)) {
			t.Errorf("ReadBrief(%s) = %+v, want the classes, and a filter: %t", name, got, tt.bits > 0)
		}
	}
}

// Filter stops scanning the table when its context is canceled.
func TestFilterStopsWhenCanceled(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := Filter(ctx, filledTable(t), 1, nil, nil, now); !errors.Is(err, context.Canceled) {
		t.Errorf("Filter() = %v, want context.Canceled", err)
	}
}

// FuzzReadFiltered checks that reading takes bounded memory, and that an accepted filter can be written again.
func FuzzReadFiltered(f *testing.F) {
	f.Add([]byte{0, 0, 0, 2, '{', '}'})
	f.Fuzz(func(t *testing.T, b []byte) {
		alloctest.AtMost(t, 10*len(b)+256<<10, func() { _, _ = ReadBrief(bytes.NewReader(b), 1<<20) })
		var got *Filtered
		var err error
		alloctest.AtMost(t, 10*len(b)+256<<10, func() { got, err = ReadFiltered(bytes.NewReader(b), 1<<16) })
		if err != nil {
			return
		}
		var out bytes.Buffer
		if _, err := got.WriteTo(&out); err != nil {
			t.Fatal(err)
		}
	})
}
