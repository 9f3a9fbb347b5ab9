package bloom

import (
	"bytes"
	"io"
	"testing"
)

func TestLookupsBecomeLockFree(t *testing.T) {
	built, b := small(t)
	read, err := ReadFrom(bytes.NewReader(b), int64(len(b)))
	if err != nil {
		t.Fatal(err)
	}
	built.Add(8, 9)
	for range built.M()/64 + 1 {
		built.Has(1, 2)
	}
	for name, f := range map[string]*Filter{"built": built, "read": read} {
		frozen := f.bits.frozen.Load()
		if frozen == nil {
			t.Fatalf("%s: lookups still take the lock", name)
		}
		if got := testing.AllocsPerRun(100, func() { f.Has(1, 2) }); got != 0 {
			t.Errorf("%s: %g allocations", name, got)
		}
		before := frozen.Copy()
		f.Add(10, 11)
		if !frozen.Equal(before) {
			t.Errorf("%s: Add has changed bits that lookups read without the lock", name)
		}
		if !f.Has(1, 2) || !f.Has(10, 11) {
			t.Errorf("%s: a key is missing after the copy", name)
		}
	}
}

func TestStalledWriteToBlocksNobody(t *testing.T) {
	f := mustSize(t, 4*8*bufferSize, 3)
	r, w := io.Pipe()
	defer r.Close()
	go func() { _, _ = f.WriteTo(w) }() // it fails when r is closed
	if _, err := r.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	f.Add(1, 2)
	if !f.Has(1, 2) {
		t.Error("the key is missing")
	}
}
