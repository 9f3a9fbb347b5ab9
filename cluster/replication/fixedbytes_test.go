package replication

import (
	"bytes"
	"crypto/ed25519"
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/fixedbytes"
)

// The tests in this file compare the writers and the readers of frames and datagrams with the bytes of a release. They
// pin what a frame looks like and what it means, but not when it is sent. So an example puts a replica into the state
// that it needs, and calls the function that writes or reads the frame. No time passes.
//
// If a change of the replica breaks such a setup, change the setup in fixedbytes_frames_test.go, and never the bytes.

const (
	framesFile    = "testdata/frames.txt"
	datagramsFile = "testdata/datagrams.txt"
)

// A replica writes each frame exactly as other releases expect it.
func TestFramesAreWrittenAsFixedBytes(t *testing.T) {
	file := fixedbytes.Read(t, framesFile)
	for _, e := range frameExamples {
		if e.write == nil {
			continue
		}
		t.Run(e.name, func(t *testing.T) {
			s := newSender(t, file, e.route)
			e.write(s)

			frames := s.sent(e.kind)
			if len(frames) == 0 {
				t.Fatalf("Fill() wrote no frame of type %d, want one", e.kind)
			}

			// The replica is free to send other frames of this type too. If none is the example, show the last.
			isExample := func(b []byte) bool { return file.Has(e.name) && bytes.Equal(b, file.Bytes(t, e.name)) }
			if !slices.ContainsFunc(frames, isExample) {
				file.Check(t, e.name, frames[len(frames)-1])
			}
		})
	}
}

// A replica understands each frame as other releases mean it.
func TestFramesAreReadFromFixedBytes(t *testing.T) {
	file := fixedbytes.Read(t, framesFile)
	for _, e := range frameExamples {
		t.Run(e.name, func(t *testing.T) {
			s := newReceiver(t, file, e.route)
			if e.kind != frameHello {
				s.hearHello()
			}
			if e.kind != frameHello && e.kind != frameOrigin {
				s.hear("origin/writing", "origin/ended")
			}

			e.read(s, e.name)
		})
	}
}

// A node accepts the frames that clients have in common with nodes from a client too.
func TestFixedBytesAreAcceptedFromClients(t *testing.T) {
	s := newReceiver(t, fixedbytes.Read(t, framesFile), clientToNode)
	s.hear("hello/client-3", "origin/ended", "vector", "pull", "scan", "probe", "window")
}

// Each type of frame has an example that is both written and read, and each example in the file is used.
func TestEveryFrameHasFixedBytes(t *testing.T) {
	for name, kind := range fixedbytes.Kinds(t, "frameType") {
		covers := func(e frameExample) bool { return int(e.kind) == kind && e.write != nil }
		if name != "frameUnknown" && !slices.ContainsFunc(frameExamples, covers) {
			t.Errorf("frameExamples has no example that writes %s, want one", name)
		}
	}

	var names []string
	for _, e := range frameExamples {
		names = append(names, e.name)
	}
	fixedbytes.Read(t, framesFile).CheckNames(t, names)
}

// datagramExamples are the datagrams of a write of recordA and recordB, as the numbers 301 and 302.
var datagramExamples = map[string]Datagram{
	"whole-write": {
		node: "sender", serial: 0x0102030405060708, origin: writingID, firstSeq: 301, endsWrite: true,
		records: slices.Concat(recordA[:], recordB[:]), definitions: []string{definitionB, definitionA},
	},
	"part-of-a-write": {
		node: "sender", serial: 0x0102030405060707, origin: writingID, firstSeq: 301,
		records: recordA[:], definitions: []string{definitionA},
	},
}

// A node packs and signs a datagram exactly as other releases expect it.
func TestDatagramsAreWrittenAsFixedBytes(t *testing.T) {
	file := fixedbytes.Read(t, datagramsFile)
	for name, e := range datagramExamples {
		s := newSender(t, nil, nodeToNode)
		s.writeRecords()

		d := s.packDatagram(s.writing, e.firstSeq-1, e.lastSeq())
		d.serial = e.serial
		file.Check(t, name, d.Sign(signingKey("sender")))
	}
}

// A node decodes the datagrams of other releases, and verifies them with the key from their session.
func TestDatagramsAreReadFromFixedBytes(t *testing.T) {
	s := newReceiver(t, fixedbytes.Read(t, framesFile), nodeToNode)
	s.hear("hello/node-3", "signer")

	file := fixedbytes.Read(t, datagramsFile)
	for _, name := range file.Names() {
		d, err := ParseDatagram(file.Bytes(t, name))
		if err != nil {
			t.Fatalf("ParseDatagram(%s) = %v, want nil", name, err)
		}
		if !d.Verify(s.Signer(d)) {
			t.Errorf("Verify(%s) = false, want true", name)
		}

		d.signed, d.verifiedKey = nil, nil
		if want := datagramExamples[name]; !reflect.DeepEqual(*d, want) {
			t.Errorf("ParseDatagram(%s) = %+v, want %+v", name, *d, want)
		}
	}
}

// The values in the examples differ from each other, so that two fields cannot change places unnoticed. Numbers are
// above 127, where a uvarint differs from a byte.
const (
	exampleKeyID   = 0x0102030405060708
	exampleBoot    = 0x5152535455565758
	exampleID      = 1000          // of a probe, a scan, a comparison, a round or a quorum read
	exampleHorizon = 1_800_000_300 // of a Merkle tree, in Unix seconds

	// The sender is writing one origin. The other is from a third node, and has ended.
	writingID OriginID = 0x1112131415161718
	endedID   OriginID = 0x2122232425262729

	// The two sides have different indices for them.
	senderWriting, senderEnded     = 130, 131
	receiverWriting, receiverEnded = 1, 2

	// The first byte of a definition is its id, which is the last byte of a record.
	definitionA, definitionB = "1 schema", "2 schema"
)

// recordA and recordB are in the same Merkle tree leaf, and have their fourth word in common. recordC is in another
// leaf under the same tree node.
var (
	recordA = Record([]byte("\x81\x82key-a." + "KEY-A..." + "value-a." + "the same" + "defined1"))
	recordB = Record([]byte("\x81\x82key-b." + "KEY-B..." + "value-b." + "the same" + "defined2"))
	recordC = Record([]byte("\x81\x83key-c." + "KEY-C..." + "value-c." + "the same" + "defined1"))
)

const exampleNode, exampleLeaf = 0x81, 0x8182

var (
	exampleIncarnation = Incarnation([]byte("ABCDEFGHIJKLMNOP"))
	exampleVoters      = Voters{Number: 400, Hash: 0x6162636465666768, Names: []string{"receiver", "sender", "third"}}
	exampleScanFrom    = Key{0x3132333435363738, 0x4142434445464748}
	exampleScanTo      = Key{0xc1c2c3c4c5c6c7c8, 0xd1d2d3d4d5d6d7d8}
)

// route says which ends of a session are clients.
type route int

const (
	nodeToNode route = iota
	nodeToClient
	clientToNode
)

// sessionEnd is a replica with one session, whose other end is the file of examples.
type sessionEnd struct {
	*Replica
	t       *testing.T
	file    *fixedbytes.File
	store   *definitionStore
	peer    *peer
	writing *origin
	ended   *origin
	message writer // what the replica has written so far
	heard   string // name of the last example that it has received
}

func newSessionEnd(t *testing.T, file *fixedbytes.File, name string, client bool, other Connected) *sessionEnd {
	t.Helper()
	cfg := testConfig(name)
	cfg.KeyID, cfg.Incarnation, cfg.Boot, cfg.Client = exampleKeyID, exampleIncarnation, exampleBoot, client
	cfg.AuditEvery = time.Minute
	cfg.DefinitionID = func(r *Record) uint64 { return uint64(r[RecordSize-1]) }
	if !client {
		cfg.Signer = signingKey(name).Public().(ed25519.PublicKey)
	}

	store := &definitionStore{mapStore: newMapStore(), known: map[uint64][]byte{}}
	r, err := New(cfg, store, nil, nil)
	if err != nil {
		t.Fatal(err)
	}

	r.Step(Now{Mono: time.Hour, Wall: 1_800_000_004_000, Guarded: (exampleHorizon - expiryMargin) * 1000}, other)
	return &sessionEnd{Replica: r, t: t, file: file, store: store, peer: r.peers[other.Peer]}
}

// newSender returns the replica that writes the examples. It holds recordA and recordB, and has its peer's hello.
func newSender(t *testing.T, file *fixedbytes.File, via route) *sessionEnd {
	t.Helper()
	other := Connected{Peer: pairSession, Name: "receiver", Client: via == nodeToClient}
	s := newSessionEnd(t, file, "sender", via == clientToNode, other)
	s.peer.gotHello = true
	s.peer.lastRequestID = exampleID - 1

	s.writing = s.origins.add(Origin{Index: senderWriting, ID: writingID, Node: "sender"})
	s.writing.own = !s.cfg.Client
	s.writing.applied, s.writing.durable, s.writing.logFloor = 300, 290, 300
	s.ended = s.origins.add(Origin{Index: senderEnded, ID: endedID, Node: "third", Sealed: 700, Expires: 1_800_003_600})
	s.ended.applied, s.ended.durable, s.ended.logFloor = 700, 690, 650

	s.hold(recordA, recordB)
	s.store.known = map[uint64][]byte{'1': []byte(definitionA), '2': []byte(definitionB)}
	return s
}

// newReceiver returns the replica that reads the examples. Its store is empty, and it has not received anything.
func newReceiver(t *testing.T, file *fixedbytes.File, via route) *sessionEnd {
	t.Helper()
	other := Connected{Peer: pairSession, Name: "sender", Client: via == clientToNode}
	s := newSessionEnd(t, file, "receiver", via == nodeToClient, other)

	s.writing = s.origins.add(Origin{Index: receiverWriting, ID: writingID, Node: "sender"})
	s.writing.applied, s.writing.durable = 300, 280
	s.ended = s.origins.add(Origin{Index: receiverEnded, ID: endedID, Node: "third"})
	s.ended.applied, s.ended.durable = 600, 600
	return s
}

// hold puts records into the store. recordA is number 270 of the origin that is being written, recordB is number 590 of
// the other, and recordC number 591.
func (s *sessionEnd) hold(records ...Record) {
	dots := map[Record]Dot{
		recordA: MakeDot(s.writing.Index, 270),
		recordB: MakeDot(s.ended.Index, 590),
		recordC: MakeDot(s.ended.Index, 591),
	}
	for _, r := range records {
		s.store.records[r.Key()], s.store.dots[r.Key()] = r, dots[r]
	}
}

// writeRecords makes the sender write recordA and recordB again, as the numbers 301 and 302.
func (s *sessionEnd) writeRecords() {
	s.Step(s.now, Written{Index: senderWriting, First: 301, Records: []Record{recordA, recordB}})
}

// hear passes examples to the replica. It avoids Step, whose background tasks would go on to change the state.
func (s *sessionEnd) hear(names ...string) {
	s.t.Helper()
	for _, name := range names {
		s.heard = name
		if err := s.receive(s.peer, s.file.Bytes(s.t, name)); err != nil {
			s.t.Fatalf("receive(%s) = %v, want nil", name, err)
		}
	}
}

func (s *sessionEnd) hearHello() {
	s.t.Helper()
	if s.peer.client {
		s.hear("hello/client-3")
	} else {
		s.hear("hello/node-3")
	}
}

// sent lets the replica write all that it has to send, and returns the frames of one type.
func (s *sessionEnd) sent(kind frameType) (frames [][]byte) {
	s.t.Helper()
	for length := -1; length < len(s.message.b); {
		length = len(s.message.b)
		s.message.b = s.Fill(s.now, s.peer.id, s.message.b)
	}

	for in := (reader{b: s.message.b}); len(in.b) > 0; {
		rest := in.b
		t, _, ok := in.next()
		if !ok {
			s.t.Fatalf("next() = %v in the result of Fill, want a frame", in.err)
		}
		if t == kind {
			frames = append(frames, rest[:len(rest)-len(in.b)])
		}
	}
	return frames
}

// want checks a part of the replica's state after it has heard an example. It compares the printed values, so that
// untyped constants will do.
func (s *sessionEnd) want(what string, got, want any) {
	s.t.Helper()
	if got, want := fmt.Sprintf("%+v", got), fmt.Sprintf("%+v", want); got != want {
		s.t.Errorf("after receive(%s), %s = %s, want %s", s.heard, what, got, want)
	}
}

// wantStored checks that the store has exactly recordA and recordB, with these dots.
func (s *sessionEnd) wantStored(a, b Dot) {
	s.t.Helper()
	s.want("the records", s.store.records, map[Key]Record{recordA.Key(): recordA, recordB.Key(): recordB})
	s.want("the dots", s.store.dots, map[Key]Dot{recordA.Key(): a, recordB.Key(): b})
}

// wantCopied checks that the store has the sender's records, with their dots translated to the receiver's indices.
func (s *sessionEnd) wantCopied() {
	s.t.Helper()
	s.wantStored(MakeDot(receiverWriting, 270), MakeDot(receiverEnded, 590))
}

// wantReply checks which of the three records the replica sends in frames of one type.
func (s *sessionEnd) wantReply(kind frameType, want ...Record) {
	s.t.Helper()
	reply := slices.Concat(s.sent(kind)...)
	got := slices.DeleteFunc([]Record{recordA, recordB, recordC}, func(r Record) bool {
		return !bytes.Contains(reply, r[:])
	})
	s.want("the records in the reply", got, want)
}

// newTree returns the complete Merkle tree of the store.
func (s *sessionEnd) newTree() *merkleTree {
	tree := &merkleTree{id: exampleID, peer: s.peer}
	tree.maxSeqs = raiseEntry(tree.maxSeqs, s.writing.Index, MaxNumber)
	tree.maxSeqs = raiseEntry(tree.maxSeqs, s.ended.Index, MaxNumber)
	tree.hashNextBatch(s.Replica)
	return tree
}

// compare puts the replica into a comparison of its own, in which one tree node was found to differ.
func (s *sessionEnd) compare() *comparison {
	s.comparison = &comparison{merkleTree: s.newTree(), compared: true, differingNodes: []byte{exampleNode}}
	return s.comparison
}

// serveRound puts a node into a round of anti-entropy with its client.
func (s *sessionEnd) serveRound() {
	s.clientRounds.tree = s.newTree()
	s.peer.round.id = exampleID
}

// awaitScan makes the replica wait for the scan that it has requested from its peer.
func (s *sessionEnd) awaitScan() *scanPart {
	part := &scanPart{id: exampleID, from: exampleScanFrom, to: exampleScanTo, peer: s.peer}
	s.scan = &scan{parts: []*scanPart{part}}
	s.peer.scanPart = part
	return part
}
