package view

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/alloctest"
	"github.com/revokd/revokd/ttlstore"
)

// ParseKeys reads the output of Append and ignores bytes after it. It refuses truncated input and other versions.
func TestKeysRoundTrip(t *testing.T) {
	ring, err := revocation.NewRing(revocation.Key{1}).Add(revocation.Key{2})
	if err != nil {
		t.Fatal(err)
	}
	want := Keys{Ring: ring, LiveUntil: 1 << 31}
	b := want.Append([]byte("x"))[1:] // Append must also work on a buffer that is not empty
	if got, err := ParseKeys(append(slices.Clone(b), "of a later version"...)); err != nil || got != want {
		t.Errorf("ParseKeys(with trailing bytes) = %+v, %v; want %+v", got, err, want)
	}

	for n := range b {
		if _, err := ParseKeys(b[:n]); !errors.Is(err, revocation.ErrKey) {
			t.Errorf("ParseKeys(first %d of %d bytes) = %v, want ErrKey", n, len(b), err)
		}
	}

	b[0]++ // the first byte is the version
	if _, err := ParseKeys(b); !errors.Is(err, revocation.ErrKey) {
		t.Errorf("ParseKeys(another version) = %v, want ErrKey", err)
	}
}

// After the key for hashing claims is rotated, KeysOf reports until when the table has records hashed with the former
// key, and Filter lists both keys. Before a rotation, KeysOf reports the time 0.
func TestKeysOfReportsRecordsOfFormerKey(t *testing.T) {
	key, next := revocation.Key{1}, revocation.Key{2}
	table := filledTable(t)
	live := table.LiveUntil(0) // until when there are records of the first key, which has the number 0
	if got := KeysOf(table); got.LiveUntil != 0 || live == 0 {
		t.Errorf("with one key, KeysOf().LiveUntil = %d and table.LiveUntil(0) = %d, want 0 and a time",
			got.LiveUntil, live)
	}

	// Make the next key the primary one.
	ring, err := revocation.NewRing(key).Add(next)
	if err == nil {
		ring, err = ring.Use(next.ID())
	}
	if err == nil {
		err = table.SetRing(ring, now)
	}
	if got := KeysOf(table); err != nil || got != (Keys{ring, live}) {
		t.Errorf("KeysOf after the rotation = %+v, %v; want the new ring and LiveUntil %d", got, err, live)
	}

	// A filter names both keys.
	f, err := Filter(t.Context(), table, testKeyID, nil, nil, now)
	if err != nil || !slices.Equal(f.Keys, ring.Keys()) {
		t.Errorf("Filter() = %+v, %v; want the keys %v", f, err, ring.Keys())
	}

	// A new table has no former key.
	empty, err := revocation.NewTable(revocation.TableConfig{Key: key, Store: ttlstore.Config{Heap: true}})
	if err != nil {
		t.Fatal(err)
	}
	if got := KeysOf(empty); got.LiveUntil != 0 || !got.Ring.Single() {
		t.Errorf("KeysOf(empty table) = %+v, want a single key and LiveUntil 0", got)
	}
}

// FuzzParseKeys checks that ParseKeys either fails with ErrKey, or returns keys that encode to the same bytes.
func FuzzParseKeys(f *testing.F) {
	b := Keys{revocation.NewRing(revocation.Key{1}), 5}.Append(nil)
	f.Add(b)
	f.Add(append(slices.Clone(b), 1))
	f.Add(b[:len(b)-1])
	f.Fuzz(func(t *testing.T, b []byte) {
		var k Keys
		var err error
		alloctest.AtMost(t, 64<<10, func() { k, err = ParseKeys(b) })
		switch {
		case err != nil && (!errors.Is(err, revocation.ErrKey) || k != Keys{}):
			t.Fatalf("ParseKeys(%x) = %+v, %v; want zero Keys and ErrKey", b, k, err)
		case err == nil && !bytes.HasPrefix(b, k.Append(nil)):
			t.Fatalf("ParseKeys(%x).Append() = %x, want a prefix of the input", b, k.Append(nil))
		}
	})
}
