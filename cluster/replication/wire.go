package replication

import (
	"encoding/binary"
	"fmt"
	"time"
)

// frameType is the first byte of a frame. A message is a sequence of frames, each with its type, the length of its
// content as a uvarint, and the content.
//
// The comments below list the fields of each type, and any remark follows a semicolon. A size in parentheses is in
// bytes; numbers without one are uvarints. ref is the sender's index of an origin, which the sender has defined earlier
// in the session. The flag writing says that the sender is still writing that origin. branch is 0 for the top level of
// a Merkle tree, and otherwise the index of a tree node plus 1.
type frameType byte

const (
	frameHello      frameType = 1  // the fields of the struct hello, in order
	frameOrigin     frameType = 2  // ref, id (8), Origin.Sealed, Origin.Expires, node name, writing (1)
	frameVector     frameType = 3  // n, then n × (ref, applied, durable)
	frameRecords    frameType = 4  // ref, first sequence number, records
	frameDefine     frameType = 5  // a record schema, as returned by Store.Definition
	framePull       frameType = 6  // ref, first sequence number wanted
	frameLogFloor   frameType = 7  // origin id (8), floor; the sender's log has only records above floor
	frameScan       frameType = 8  // scan id, first key (16), last key (16)
	frameScanBegin  frameType = 9  // scan id, accepted (1), n, then n × (ref, applied)
	frameScanned    frameType = 10 // scan id, records: see writer.scannedRecords
	frameScanEnd    frameType = 11 // scan id
	frameProbe      frameType = 12 // probe id
	frameAnswer     frameType = 13 // probe id, Now.Wall, Now.Guarded, n, n × staleness, record count
	frameControl    frameType = 14 // the opaque message of a SendControl event
	frameCompare    frameType = 15 // comparison id, expiry horizon, n, then n × (origin id (8), last number)
	frameHashes     frameType = 16 // comparison id, branch, 256 × hash (8)
	frameLeaf       frameType = 17 // comparison id, leaf, reply flag (1), then each record with its dot (8)
	frameCompareEnd frameType = 18 // comparison id
	frameWindow     frameType = 19 // number of scanned records that the sender has handled
	frameEarly      frameType = 21 // like frameScanned, for records sent ahead of key order: see Store.Early
	frameVoters     frameType = 20 // configuration hash (8), voter flag (1), Voters.Number, n, then n names
	frameKeys       frameType = 22 // length, fingerprint keys; only from nodes, before records under these keys
	frameWantRound  frameType = 23 // no fields; a client asks for an anti-entropy round
	frameRound      frameType = 24 // like frameCompare, to a client; the top-level frameHashes follows
	frameBranch     frameType = 25 // round id, tree node, 256 × leaf hash (8); only from clients
	frameRepair     frameType = 26 // round id, n, then n × (record, dot (8))
	frameWantRead   frameType = 27 // quorum read number; only from clients
	frameRead       frameType = 28 // quorum read number; to a client, after the node's version vector
	frameAwait      frameType = 29 // ref, sequence number to fsync and acknowledge; 0: just send the version vector
	framePace       frameType = 30 // flag (1); set if the sender accepts batched vectors
	frameSigner     frameType = 31 // public key for datagrams (32), last datagram serial; only between nodes

	frameWantLease    frameType = 32 // probe id, lease id
	frameLease        frameType = 33 // probe id, milliseconds, number of the sender's clients
	frameRecall       frameType = 34 // no fields; asks a client to release its lease
	frameRelease      frameType = 35 // lease id
	frameWantConfirm  frameType = 36 // ref, sequence number
	frameConfirm      frameType = 37 // ref, sequence number
	frameWantApproval frameType = 38 // ref, sequence number
	frameApprove      frameType = 39 // ref, sequence number
	frameHolders      frameType = 40 // quiet (1), n, then n × (name, boot (8)) of the nodes with the sender's lease
	frameHeld         frameType = 41 // no fields; tells a client that writes are waiting for a lease
	frameRenewal      frameType = 42 // the struct renewal, in milliseconds; precedes a client's probe
	frameTerm         frameType = 43 // probe id, Limit, milliseconds of Term.Length and Grant.Quorum; after frameLease
	frameLapse        frameType = 44 // the fields of the struct lapseNews, in order

	frameUnknown frameType = 45 // this type and all higher ones belong to later versions and are skipped
)

// Size limits of the wire format, in bytes.
const (
	maxNameBytes       = 128
	maxMessage         = 1 << 20
	maxControlBytes    = 64 << 10
	maxDefinitionBytes = 4 << 10
	maxKeysBytes       = 1 << 10
	// MaxMessage is the size of the largest message that Fill writes or Received takes.
	MaxMessage = maxMessage
)

// hello is the content of the first frame of a session.
type hello struct {
	version     uint64
	keyID       uint64
	name        string
	incarnation Incarnation
	boot        uint64
	client      bool
}

// writer appends frames to a message.
type writer struct {
	b     []byte
	start int // where the content of the open frame begins
}

// beginFrame opens a frame. It leaves four bytes for the length, so the content has at most 2^28 bytes.
func (w *writer) beginFrame(t frameType) {
	w.b = append(w.b, byte(t), 0, 0, 0, 0)
	w.start = len(w.b)
}

// endFrame closes the open frame by filling in its length.
func (w *writer) endFrame() {
	n := len(w.b) - w.start
	// The length is a uvarint that always takes four bytes.
	w.b[w.start-4] = byte(n) | 0x80
	w.b[w.start-3] = byte(n>>7) | 0x80
	w.b[w.start-2] = byte(n>>14) | 0x80
	w.b[w.start-1] = byte(n >> 21)
}

func (w *writer) uint(v uint64)    { w.b = binary.AppendUvarint(w.b, v) }
func (w *writer) fixed64(v uint64) { w.b = binary.BigEndian.AppendUint64(w.b, v) }
func (w *writer) bytes(v ...byte)  { w.b = append(w.b, v...) }
func (w *writer) key(k Key)        { w.fixed64(k.Hi); w.fixed64(k.Lo) }
func (w *writer) flag(v bool)      { w.b = append(w.b, boolByte(v)) }
func (w *writer) string(s string)  { w.uint(uint64(len(s))); w.b = append(w.b, s...) }
func (w *writer) records(b []byte) { w.b = append(w.b, b...) }

func (w *writer) hashes(list []uint64) {
	for _, v := range list {
		w.fixed64(v)
	}
}

func (r *reader) hashes() []uint64 {
	list := make([]uint64, treeFanout)
	for i := range list {
		list[i] = r.fixed64()
	}
	return list
}

func boolByte(v bool) byte {
	if v {
		return 1
	}
	return 0
}

// reader reads the fields of messages. It keeps the first error, and all later values are zero.
type reader struct {
	b   []byte
	err error
}

func (r *reader) fail(what string) {
	if r.err == nil {
		r.err = fmt.Errorf("%w: %s", ErrProtocol, what)
	}
	r.b = nil
}

func (r *reader) take(n int) []byte {
	if n < 0 || n > len(r.b) {
		r.fail("truncated")
		return nil
	}
	v := r.b[:n]
	r.b = r.b[n:]
	return v
}

func (r *reader) uint() uint64 {
	v, n := binary.Uvarint(r.b)
	if n <= 0 {
		r.fail("number")
		return 0
	}
	r.b = r.b[n:]
	return v
}

// uintUpTo reads a uvarint, and fails if it exceeds limit.
func (r *reader) uintUpTo(limit uint64) uint64 {
	v := r.uint()
	if v > limit {
		r.fail("number out of range")
		return 0
	}
	return v
}

func (r *reader) millisUpTo(limit time.Duration) time.Duration {
	return time.Duration(r.uintUpTo(toMillis(limit))) * time.Millisecond
}

func toMillis(d time.Duration) uint64 { return uint64(d.Milliseconds()) }

func (r *reader) fixed64() uint64 {
	if b := r.take(8); b != nil {
		return binary.BigEndian.Uint64(b)
	}
	return 0
}

func (r *reader) byte() byte {
	if b := r.take(1); b != nil {
		return b[0]
	}
	return 0
}

func (r *reader) flag() bool { return r.byte() != 0 }
func (r *reader) key() Key   { return Key{r.fixed64(), r.fixed64()} }

func (r *reader) string(limit int) string { return string(r.take(int(r.uintUpTo(uint64(limit))))) }

// count reads the number of items that follow, each of at least size bytes. It fails if the rest of the message is too
// short for them, so that a forged count cannot cause a large allocation.
func (r *reader) count(size int) int { return int(r.uintUpTo(uint64(len(r.b) / size))) }

// next returns the next frame of a message. ok is false at the end or after an error.
func (r *reader) next() (t frameType, content reader, ok bool) {
	if len(r.b) == 0 || r.err != nil {
		return 0, reader{}, false
	}
	t = frameType(r.byte())
	b := r.take(int(r.uintUpTo(maxMessage)))
	return t, reader{b: b}, r.err == nil
}

func (w *writer) hello(h hello) {
	w.beginFrame(frameHello)
	w.uint(h.version)
	w.fixed64(h.keyID)
	w.string(h.name)
	w.bytes(h.incarnation[:]...)
	w.fixed64(h.boot)
	w.flag(h.client)
	w.endFrame()
}

// hello reads the fields that this version knows. Later versions may add fields at the end.
func (r *reader) hello() (h hello) {
	h.version = r.uint()
	h.keyID = r.fixed64()
	h.name = r.string(maxNameBytes)
	copy(h.incarnation[:], r.take(len(h.incarnation)))
	h.boot = r.fixed64()
	h.client = r.flag()
	return h
}

func decodeDot(b []byte) Dot { return Dot(binary.BigEndian.Uint64(b)) }

// entrySize is the size in bytes of a record followed by its dot.
const entrySize = RecordSize + 8

// scannedRecords writes a frame with the records and dots in entries, delta-compressed. Each record begins with a mask
// byte that has one bit per 8-byte word. A set bit means that the word equals that of the previous record and is
// omitted. The remaining words follow, and then the dot's origin index and sequence number.
func (w *writer) scannedRecords(t frameType, id uint64, entries []byte) {
	w.beginFrame(t)
	w.uint(id)
	for before := new(Record); len(entries) > 0; entries = entries[entrySize:] {
		at := len(w.b)
		w.b = append(w.b, 0)
		for i := 0; i < RecordSize; i += 8 {
			if [8]byte(before[i:]) == [8]byte(entries[i:]) {
				w.b[at] |= 1 << (i / 8)
			} else {
				w.b = append(w.b, entries[i:i+8]...)
			}
		}

		d := decodeDot(entries[RecordSize:])
		w.uint(uint64(d.Index()))
		w.uint(d.Number())
		before = (*Record)(entries)
	}
	w.endFrame()
}

// scannedRecords reads the records in the rest of a frame, and appends them to b with their dots.
func (r *reader) scannedRecords(b []byte) []byte {
	for rec := new(Record); len(r.b) > 0; {
		same := r.byte()
		for i := 0; i < RecordSize; i += 8 {
			if same&(1<<(i/8)) == 0 {
				copy(rec[i:i+8], r.take(8))
			}
		}
		index := r.uintUpTo(1<<24 - 1)
		number := r.uintUpTo(MaxNumber)
		b = appendDot(append(b, rec[:]...), MakeDot(uint32(index), number))
	}
	return b
}
