package bloom

import (
	"bytes"
	"os"
	"testing"
)

// A filter that release 0.4 has written still has all its keys, and the same keys still encode to the same bytes. Never
// regenerate testdata/golden.bloom: if an update of the library moved a bit, clients and nodes of different releases
// would get false negatives.
func TestFilterOfRelease04IsUnchanged(t *testing.T) {
	golden, err := os.ReadFile("testdata/golden.bloom")
	if err != nil {
		t.Fatal(err)
	}
	read, err := ReadFrom(bytes.NewReader(golden), int64(len(golden)))
	if err != nil {
		t.Fatal(err)
	}

	// These are the size, label and keys that the golden filter was made with.
	built := mustFromSize(t, 8000, 11)
	built.SetLabel(7, 1_795_521_600_000)
	for i := range uint64(500) {
		hi, lo := i*0x9e3779b97f4a7c15, -i*0xc2b2ae3d27d4eb4f
		built.Add(hi, lo)
		if !read.Has(hi, lo) {
			t.Fatalf("golden filter: Has(key %d) = false, want true", i)
		}
	}
	if !bytes.Equal(encode(t, built), golden) {
		t.Error("WriteTo with the same keys differs from golden.bloom, want the same bytes")
	}
}
