package node

import (
	"bytes"
	"encoding/binary"
	"testing"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/alloctest"
)

// appendEntry appends the journal entry for a record and its dot. It is the inverse of parseEntry.
func appendEntry(b []byte, r revocation.Record, dot uint64) ([]byte, error) {
	b, err := r.AppendBinary(b)
	return binary.BigEndian.AppendUint64(b, dot), err
}

// FuzzDisk checks that a journal entry or an origin that parses is encoded to the same bytes again, that a failed parse
// returns the zero value, and that parsing allocates little.
func FuzzDisk(f *testing.F) {
	r := revocation.Record{
		Fingerprint: revocation.Fingerprint{Hi: 1, Lo: 2}, Value: start.UnixMilli(), Shape: 3, ExpiresAt: 4,
		Class: revocation.ClassDeny,
	}
	b, err := appendEntry(nil, r, 5)
	if err != nil {
		f.Fatalf("appendEntry: %v", err)
	}
	f.Add(b)
	f.Add(b[1:])
	f.Add(make([]byte, entrySize))
	f.Add(appendOrigin(nil, replication.Origin{ID: 1, Sealed: 2, Expires: 3, Node: "n1", Partial: true, Fenced: true}))
	f.Add(appendOrigin(nil, replication.Origin{ID: 1}))

	f.Fuzz(func(t *testing.T, b []byte) {
		var r revocation.Record
		var dot uint64
		var o replication.Origin
		var err, errOrigin error
		alloctest.AtMost(t, 4*len(b)+64<<10, func() {
			r, dot, err = parseEntry(b)
			o, errOrigin = parseOrigin(b)
		})

		if err == nil {
			if again, err := appendEntry(nil, r, dot); err != nil || !bytes.Equal(again, b) {
				t.Fatalf("appendEntry(parseEntry(%x)) = %x, %v; want the same bytes", b, again, err)
			}
		} else if r != (revocation.Record{}) {
			t.Fatalf("parseEntry = %+v, %v; want the zero record with an error", r, err)
		}

		if errOrigin == nil {
			if again := appendOrigin(nil, o); !bytes.Equal(again, b) {
				t.Fatalf("appendOrigin(parseOrigin(%x)) = %x, want the same bytes", b, again)
			}
		} else if o != (replication.Origin{}) {
			t.Fatalf("parseOrigin = %+v, %v; want the zero origin with an error", o, errOrigin)
		}
	})
}
