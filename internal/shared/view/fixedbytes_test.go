package view

import (
	"bytes"
	"reflect"
	"slices"
	"testing"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/fixedbytes"
)

const formatsFile = "testdata/formats.txt"

var firstKey = revocation.Key([]byte("the first key 01"))

// The fingerprint keys in a replication frame are encoded as other releases expect them, and decoded as they mean them.
func TestKeysHaveFixedBytes(t *testing.T) {
	must := func(r revocation.Ring, err error) revocation.Ring {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return r
	}

	// In the middle of the second rotation, all counters of the ring differ.
	second, third := revocation.Key([]byte("the second key 2")), revocation.Key([]byte("the third key 03"))
	ring := must(must(revocation.NewRing(firstKey).Add(second)).Use(second.ID()))
	want := Keys{Ring: must(must(ring.Drop(firstKey.ID())).Add(third)), LiveUntil: 0x01020304}

	file := fixedbytes.Read(t, formatsFile)
	file.Check(t, "keys", want.Append(nil))
	if got, err := ParseKeys(file.Bytes(t, "keys")); err != nil || got != want {
		t.Errorf("ParseKeys(keys) = %+v, %v; want %+v", got, err, want)
	}
}

// The same holds for the filter header from which a client starts. Package bloom pins the filter that may follow it.
func TestFilterHeaderHasFixedBytes(t *testing.T) {
	want := &Filtered{
		KeyID: 1 << 60, Guarded: 1_800_000_000_000,
		Keys:    []revocation.RingKey{{ID: 2, Number: 3}},
		Origins: []FilteredOrigin{{replication.Origin{Index: 1, ID: 1 << 61, Node: "n1", Sealed: 4, Expires: 5}, 6}},
		Live: []revocation.LiveClass{{
			Shape: revocation.Shape{Names: []string{"iss", "sub"}, Compared: "iat"},
			Class: revocation.ClassIssuedBefore, Key: 3, Until: 7, MarkedFrom: 8,
		}},
	}

	file := fixedbytes.Read(t, formatsFile)
	var written bytes.Buffer
	if _, err := want.WriteTo(&written); err != nil {
		t.Fatal(err)
	}
	file.Check(t, "outline", written.Bytes())

	got, err := ReadBrief(bytes.NewReader(file.Bytes(t, "outline")), 1<<20)
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("ReadBrief(header) = %+v, %v; want %+v", got, err, want)
	}
}

// A consistency token of another release is understood. One that was not would be ignored, and its check would miss the
// write. A token has a random nonce, so the round trips of other tests pin the writer.
func TestConsistencyTokenHasFixedBytes(t *testing.T) {
	const issued = 1_800_000_000_000
	want := []Position{{Origin: 0x0102030405060708, Number: 300}, {Origin: 0x1112131415161718, Number: 1}}
	text := []string{string(fixedbytes.Read(t, formatsFile).Bytes(t, "consistency-token"))}

	after := NewAfter(firstKey)
	if got, _ := after.Read(text, issued+AfterLife.Milliseconds()); !slices.Equal(got, want) {
		t.Errorf("Read() at the end of its life = %v, want %v", got, want)
	}
	if got, _ := after.Read(text, issued+AfterLife.Milliseconds()+1000); got != nil {
		t.Errorf("Read() a second later = %v, want nothing", got)
	}
}
