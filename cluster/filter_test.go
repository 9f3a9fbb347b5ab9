package cluster

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/go-msgpack/v2/codec"

	"github.com/revokd/revokd/internal/testkit/alloctest"
)

// nopObserver is an observer that ignores all calls.
type nopObserver struct{}

func (nopObserver) sawAlive(string, uint32)   {}
func (nopObserver) sawSuspect(string, uint32) {}
func (nopObserver) sawLeft(string, uint32)    {}

// The filter removes all but valid membership messages from a packet, and counts a refusal whenever it removes one.
func TestFilterKeepsOnlyValidMembershipMessages(t *testing.T) {
	ping := encodeMessage(msgPing, struct{ SeqNo uint32 }{1})
	suspect := encodeMessage(msgSuspect, accusation{Incarnation: 1, Node: "b", From: "c"})
	bad := encodeMessage(msgSuspect, accusation{Incarnation: maxAccusedIncarnation, Node: "b", From: "c"})
	user := []byte{msgUser, 1, 2, 3} // a broadcast, which this filter does not allow

	for name, test := range map[string]struct{ in, want []byte }{
		"ping":                 {in: ping, want: ping},
		"suspect":              {in: suspect, want: suspect},
		"incarnation too high": {in: bad, want: nil},
		"user message":         {in: user, want: nil},
		"compressed":           {in: []byte{9, 1}, want: nil}, // 9 is memberlist's type for compressed messages
		"empty":                {in: []byte{}, want: nil},
		"unknown":              {in: []byte{200}, want: nil},
		"good compound": {
			in: encodeCompound([][]byte{ping, suspect}), want: encodeCompound([][]byte{ping, suspect}),
		},
		"partly bad compound": {
			in: encodeCompound([][]byte{ping, bad, user, suspect}), want: encodeCompound([][]byte{ping, suspect}),
		},
		"nothing left":         {in: encodeCompound([][]byte{bad, user}), want: nil},
		"compound in compound": {in: encodeCompound([][]byte{encodeCompound([][]byte{ping})}), want: nil},
		"compound cut short":   {in: encodeCompound([][]byte{ping, suspect})[:20], want: nil},
		"wrong checksum":       {in: append([]byte{msgWithCRC, 0, 0, 0, 0}, ping...), want: nil},
	} {
		var refused refusalCounts
		f := filter{self: "a", observer: nopObserver{}, refused: &refused}
		if got := f.filterPacket(test.in); !bytes.Equal(got, test.want) {
			t.Errorf("%s: filterPacket() = %x, want %x", name, got, test.want)
		}

		wantRefusal := test.want == nil || !bytes.Equal(test.in, test.want)
		if counted := refused.badMessage.Load() + refused.highIncarnation.Load(); (counted > 0) != wantRefusal {
			t.Errorf("%s: filterPacket counted %d refusals, want any: %t", name, counted, wantRefusal)
		}
	}
}

// filterPacket allocates a bounded amount for any input, and its result passes the filter unchanged.
func FuzzPacket(f *testing.F) {
	f.Add(encodeMessage(msgPing, struct{ SeqNo uint32 }{1}))
	f.Add(encodeCompound([][]byte{
		encodeMessage(msgSuspect, accusation{Incarnation: 1, Node: "b", From: "c"}),
		encodeMessage(msgAlive, aliveMessage{1, "b", []byte{1, 2, 3, 4}, 5, nil, protocolVersions}),
	}))
	f.Add(encodeCompound(slices.Repeat([][]byte{{msgSuspect, 0x80}}, 255)))
	f.Add(encodeCompound(slices.Repeat([][]byte{{msgAlive, 0xc1}}, 255)))

	f.Fuzz(func(t *testing.T, b []byte) {
		filter := filter{self: "a", observer: nopObserver{}, refused: &refusalCounts{}}
		var pass []byte
		alloctest.AtMost(t, 4*len(b)+64<<10, func() { pass = filter.filterPacket(b) })
		if pass == nil {
			return
		}
		if again := filter.filterPacket(pass); !bytes.Equal(again, pass) {
			t.Fatalf("filterPacket(its own result %x) = %x, want it unchanged", pass, again)
		}
	})
}

// readRawValue reads a MessagePack value of each type to its end and no further. A truncated value is an error.
func TestReadRawValueReadsExactlyOneValue(t *testing.T) {
	long := strings.Repeat("x", 70_000)
	for _, v := range []any{
		nil, true, false, 0, 127, 128, 255, 256, 65_536, 1 << 40, -1, -32, -33, -129, -40_000, -1 << 40,
		1.5, float32(1.5),
		"", "a", long[:31], long[:32], long[:255], long[:256], long,
		[]byte{},
		[]byte(long[:40]), []byte(long),
		map[string]any{},
		map[string]any{"a": map[string]int{"c": 1}, "b": 2},
		aliveMessage{1, "b", []byte{1, 2, 3, 4}, 5, nil, protocolVersions},
	} {
		for _, ext := range []bool{false, true} { // the old and the new MessagePack encoding of strings and bytes
			var b bytes.Buffer
			h := new(codec.MsgpackHandle)
			h.WriteExt = ext
			if err := codec.NewEncoder(&b, h).Encode(v); err != nil {
				t.Fatal(err)
			}
			want := bytes.Clone(b.Bytes())
			b.WriteByte(0x91) // the start of the next value, which must stay unread

			r := bufio.NewReader(&b)
			got, err := readRawValue(r)
			if err != nil || !bytes.Equal(got, want) {
				t.Fatalf("readRawValue(%.40v) = %d bytes, %v; want its %d bytes", v, len(got), err, len(want))
			}
			if rest, _ := io.ReadAll(r); len(rest) != 1 {
				t.Fatalf("readRawValue(%.40v) left %d bytes unread, want 1", v, len(rest))
			}

			// Every proper prefix of the value is an error. To save time, try only the first 300.
			for n := range min(len(want), 300) {
				if _, err := readRawValue(bufio.NewReader(bytes.NewReader(want[:n]))); err == nil {
					t.Fatalf("readRawValue(%d of %d bytes of %.40v) succeeded, want an error", n, len(want), v)
				}
			}
		}
	}
}

// readRawValue finds the end of each kind of MessagePack extension, which has a type byte before its data.
func TestReadRawValueReadsExtensions(t *testing.T) {
	fixext := func(head byte, size int) []byte { return append([]byte{head, 0}, make([]byte, size)...) }
	for _, want := range [][]byte{
		{0xc7, 1, 0, 0},          // ext 8, with one byte of data
		{0xc8, 0, 1, 0, 0},       // ext 16
		{0xc9, 0, 0, 0, 1, 0, 0}, // ext 32
		fixext(0xd4, 1), fixext(0xd5, 2), fixext(0xd6, 4), fixext(0xd7, 8), fixext(0xd8, 16),
	} {
		in := append(bytes.Clone(want), 0xc0) // followed by another value
		if got, err := readRawValue(bufio.NewReader(bytes.NewReader(in))); err != nil || !bytes.Equal(got, want) {
			t.Errorf("readRawValue(%x) = %x, %v; want %x", in, got, err, want)
		}
	}
}

// readRawValue refuses the unused type 0xc1 and every kind of array, even within a map.
func TestReadRawValueRefusesArrays(t *testing.T) {
	for _, b := range [][]byte{
		{0xc1},             // the unused type
		{0x90},             // fixarray of 0 elements
		{0x9f},             // fixarray of 15 elements
		{0xdc, 0, 0},       // array 16
		{0xdd, 0, 0, 0, 0}, // array 32
		{0x81, 0xdc, 0, 0}, // a map whose key is an array
	} {
		if _, err := readRawValue(bytes.NewReader(b)); !errors.Is(err, errForbiddenContent) {
			t.Errorf("readRawValue(%x) = %v, want %v", b, err, errForbiddenContent)
		}
	}
}

// filterStream allocates a bounded amount for any input, and its result passes the filter unchanged.
func FuzzStream(f *testing.F) {
	f.Add(encodeMessage(msgPing, struct{ SeqNo uint32 }{1}))
	f.Add(encodeMessage(msgPushPull, pushPullHeader{Nodes: 1},
		nodeState{"b", []byte{1, 2, 3, 4}, 5, nil, 6, stateAlive, protocolVersions}))
	f.Add(encodeMessage(msgPushPull, pushPullHeader{Nodes: maxStateEntries + 1}))

	f.Fuzz(func(t *testing.T, b []byte) {
		filter := filter{self: "a", observer: nopObserver{}, refused: &refusalCounts{}}
		var pass []byte
		var err error
		// The factor is high, because an entry of ten bytes decodes to about two hundred.
		alloctest.AtMost(t, 40*len(b)+64<<10, func() { pass, _, err = filter.filterStream(bytes.NewReader(b)) })
		if err != nil {
			return
		}
		if again, _, err := filter.filterStream(bytes.NewReader(pass)); err != nil || !bytes.Equal(again, pass) {
			t.Fatalf("filterStream(its own result %x) = %x, %v; want it unchanged", pass, again, err)
		}
	})
}
