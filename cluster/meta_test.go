package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/testkit/alloctest"
)

// sampleMetas are the smallest and the largest valid metadata.
var sampleMetas = []Meta{
	{State: Starting},
	{
		State: Leaving, APIAddr: strings.Repeat("a", MaxAPIAddr), Version: strings.Repeat("v", MaxVersion),
		Unattached: true, Kin: Kin(strings.Repeat("voter"[:kinIDSize], maxOwnKin+maxAdopted)), asks: "asks",
		Epoch: 1<<64 - 1, Incarnation: [16]byte{1, 15: 2}, Cluster: [16]byte{3, 15: 4}, Voters: 1<<64 - 2,
		Certificate: [32]byte{5, 31: 6}, Joins: true,
	},
}

// Metadata decodes to what was encoded, even if a later release has appended fields.
func TestMetaDecodesToWhatWasEncoded(t *testing.T) {
	for _, m := range sampleMetas {
		for _, appended := range []string{"", "what a later version adds"} {
			if got, err := decodeMeta(append(metaBytes(t, m), appended...)); err != nil || got != m {
				t.Errorf("decodeMeta with %q appended = %+v, %v; want %+v", appended, got, err, m)
			}
		}
	}
}

// Even the largest metadata fits the 512 bytes that memberlist allows.
func TestMetaFitsMemberlistsLimit(t *testing.T) {
	for _, m := range sampleMetas {
		if n := len(metaBytes(t, m)); n > 512 {
			t.Errorf("encode() = %d bytes, want at most 512", n)
		}
	}
}

func TestTruncatedMetaIsRefused(t *testing.T) {
	for _, m := range sampleMetas {
		b := metaBytes(t, m)
		for i := range len(b) {
			if _, err := decodeMeta(b[:i]); !errors.Is(err, ErrMeta) {
				t.Errorf("decodeMeta(%d of %d bytes) = %v, want %v", i, len(b), err, ErrMeta)
			}
		}
	}
}

// Metadata needs a state, and its strings must be short, printable and without spaces.
func TestInvalidMetaIsNotEncoded(t *testing.T) {
	for _, m := range []Meta{
		{},
		{State: Ready, APIAddr: "a b"},
		{State: Ready, Version: "\x1b[2J"},
		{State: Ready, Version: strings.Repeat("v", MaxVersion+1)},
	} {
		if _, err := m.encode(); !errors.Is(err, ErrMeta) {
			t.Errorf("encode(%+v) = %v, want %v", m, err, ErrMeta)
		}
	}
}

// A known state prints as a word, and an unknown state or status as its number.
func TestStateAndStatusPrintAsWordOrNumber(t *testing.T) {
	for want, v := range map[string]fmt.Stringer{
		"ready": Ready, "state(0)": State(0), "state(200)": State(200), "status(0)": Status(0),
	} {
		if got := v.String(); got != want {
			t.Errorf("%T.String() = %q, want %q", v, got, want)
		}
	}
}

// decodeMeta allocates a bounded amount for any input, and what it accepts survives a round trip.
func FuzzMeta(f *testing.F) {
	m := Meta{State: Ready, APIAddr: "127.0.0.1:7950", Version: "1.0.0"}
	b, err := m.encode()
	if err != nil {
		f.Fatal(err)
	}
	f.Add(b)
	f.Add([]byte{})

	f.Fuzz(func(t *testing.T, b []byte) {
		var m Meta
		var err error
		alloctest.AtMost(t, 4*len(b)+64<<10, func() { m, err = decodeMeta(b) })
		if err != nil {
			if m != (Meta{}) || !errors.Is(err, ErrMeta) {
				t.Fatalf("decodeMeta(%x) = %+v, %v; want the zero Meta and ErrMeta", b, m, err)
			}
			return
		}

		again, err := m.encode()
		flagsAt := metaFixedSize + 2 + len(m.APIAddr) + len(m.Version) // b may have flags of later releases
		if err != nil || !bytes.HasPrefix(b, again[:flagsAt]) {
			t.Fatalf("encode(decodeMeta(%x)) = %x, %v; want the same bytes up to the flags", b, again, err)
		}
		if same, err := decodeMeta(again); err != nil || same != m {
			t.Fatalf("decodeMeta(encode(m)) = %+v, %v; want %+v", same, err, m)
		}
	})
}
