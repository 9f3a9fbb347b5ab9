package cluster

import (
	"bytes"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/revokd/revokd/internal/testkit/fixedbytes"
)

// formatsFile has the bytes of a release for the two formats that are this package's own. All others are memberlist's,
// and are tested against an unmodified memberlist.
const formatsFile = "testdata/formats.txt"

// todaysForm ends the name of an example as today's program writes it. The last release writes the one without.
const todaysForm = "/0.11"

// metaExamples have each state.
var metaExamples = map[string]Meta{
	"meta/starting":  {State: Starting, Joins: true},
	"meta/replaying": {State: Replaying},
	"meta/syncing":   {State: Syncing},
	"meta/leaving":   {State: Leaving},
	"meta/ready": {
		State:       Ready,
		Epoch:       0x0102030405060708,
		Incarnation: [16]byte([]byte("incarnation 0123")),
		Cluster:     [16]byte([]byte("cluster id 45678")),
		Voters:      0x1112131415161718,
		Certificate: [32]byte([]byte("the hash of a certificate 9abcde")),
		APIAddr:     "192.0.2.1:7950",
		Version:     "0.8.0",
	},
}

// A node's metadata is encoded as other releases expect it, and decoded as they mean it.
func TestMetaHasFixedBytes(t *testing.T) {
	file := fixedbytes.Read(t, formatsFile)
	for name, want := range metaExamples {
		file.Check(t, name+todaysForm, metaBytes(t, want))

		for _, name := range []string{name, name + todaysForm} {
			if got, err := decodeMeta(file.Bytes(t, name)); err != nil || got != want {
				t.Errorf("decodeMeta(%s) = %+v, %v; want %+v", name, got, err, want)
			}
		}
	}
}

// Each state has an example, and each example in the file is used.
func TestEveryStateHasFixedBytes(t *testing.T) {
	examples := slices.Collect(maps.Values(metaExamples))
	for name, state := range fixedbytes.Kinds(t, "State") {
		if !slices.ContainsFunc(examples, func(m Meta) bool { return int(m.State) == state }) {
			t.Errorf("metaExamples has no example of %s, want one", name)
		}
	}

	names := []string{"broadcast"}
	for name := range metaExamples {
		names = append(names, name, name+todaysForm)
	}
	fixedbytes.Read(t, formatsFile).CheckNames(t, names)
}

// packetRecorder is a network that only keeps the last packet.
type packetRecorder struct {
	memberlist.Transport
	packet []byte
}

func (r *packetRecorder) WriteTo(b []byte, _ string) (time.Time, error) {
	r.packet = b
	return time.Time{}, nil
}

// A broadcast is encrypted as other releases expect it, and theirs can be decrypted.
func TestBroadcastHasFixedBytes(t *testing.T) {
	fixedbytes.FixRandom(t, 0x50) // the salt
	network := new(packetRecorder)
	w := &transport{Transport: network, label: "label", ring: newKeyring(t, key32), broadcasts: new(broadcasts)}
	w.broadcasts.recipients.Store(&[]string{"peer"})
	w.inFilter = filter{allowBroadcasts: true, refused: new(refusalCounts)}
	w.outFilter = filter{allowBroadcasts: true, refused: new(refusalCounts), outgoing: true}

	plain := append([]byte{msgUser}, "hello"...)
	if _, err := w.WriteToAddress(plain, memberlist.Address{Name: "peer"}); err != nil {
		t.Fatalf("WriteToAddress() = %v, want nil", err)
	}

	// The cipher draws its own nonce, so only the bytes before that can be equal. The rest must decrypt alike.
	const header = 2 + len("label") + 1 + saltSize
	example := fixedbytes.Read(t, formatsFile).Bytes(t, "broadcast")
	if len(network.packet) != len(example) || !bytes.HasPrefix(network.packet, example[:header]) {
		t.Errorf("WriteToAddress() sent %x, want %d bytes that begin with %x",
			network.packet, len(example), example[:header])
	}
	for _, packet := range [][]byte{example, network.packet} {
		if got := w.openPacket(packet); !bytes.Equal(got, plain) {
			t.Errorf("openPacket(%x) = %q, want %q", packet, got, plain)
		}
	}
}
