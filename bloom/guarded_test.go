package bloom

import (
	"bytes"
	"io"
	"testing"
)

// After ReadFrom, or after enough lookups without an Add, a filter has an immutable ("frozen") snapshot for lookups to
// read without the lock. Those lookups do not allocate, and a later Add leaves the snapshot unchanged.
func TestLookupsBecomeLockFree(t *testing.T) {
	built, b := smallFilter(t)
	read, err := ReadFrom(bytes.NewReader(b), int64(len(b)))
	if err != nil {
		t.Fatal(err)
	}

	// An Add makes lookups take the lock. More lookups than the filter has 64-bit words freeze it again.
	built.Add(8, 9)
	for range built.M()/64 + 1 {
		built.Has(1, 2)
	}

	for name, f := range map[string]*Filter{"built": built, "read": read} {
		frozen := f.bits.frozen.Load()
		if frozen == nil {
			t.Fatalf("%s: frozen = nil, want a filter that lookups read without the lock", name)
		}
		if got := testing.AllocsPerRun(100, func() { f.Has(1, 2) }); got != 0 {
			t.Errorf("%s: Has allocates %g times, want 0", name, got)
		}

		// Add a new key. smallFilter has added the old one, (1, 2).
		before := frozen.Copy()
		f.Add(10, 11)
		if !frozen.Equal(before) {
			t.Errorf("%s: Add has changed the frozen filter, want it to change a copy", name)
		}
		if !f.Has(1, 2) || !f.Has(10, 11) {
			t.Errorf("%s: Has(old key) = %t, Has(new key) = %t; want both true", name, f.Has(1, 2), f.Has(10, 11))
		}
	}
}

// Add and Has do not wait for a WriteTo whose writer is blocked.
func TestStalledWriteToBlocksNobody(t *testing.T) {
	f := mustFromSize(t, 4*8*bufferSize, 3) // enough bits to fill WriteTo's buffer four times
	r, w := io.Pipe()
	defer r.Close()
	go func() { _, _ = f.WriteTo(w) }() // it fails when r is closed
	if _, err := r.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}

	// WriteTo is now blocked in its first write.
	f.Add(1, 2)
	if !f.Has(1, 2) {
		t.Error("Has after Add = false, want true")
	}
}
