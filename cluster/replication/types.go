package replication

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"
)

// RecordSize is the length of a record in bytes.
const RecordSize = 40

// Record is a record as it is sent. Its first 16 bytes are the key.
type Record [RecordSize]byte

// Key returns the record's key.
func (r *Record) Key() Key {
	return Key{binary.BigEndian.Uint64(r[:8]), binary.BigEndian.Uint64(r[8:16])}
}

// Key is the key of a record. Scans follow the order of keys.
type Key struct{ Hi, Lo uint64 }

func (k Key) less(o Key) bool { return k.Hi < o.Hi || k.Hi == o.Hi && k.Lo < o.Lo }

// next returns the key after k. ok is false after the last key.
func (k Key) next() (n Key, ok bool) {
	n = Key{k.Hi, k.Lo + 1}
	if n.Lo == 0 {
		n.Hi++
	}
	return n, n != Key{}
}

var lastKey = Key{^uint64(0), ^uint64(0)}

// OriginID identifies one run of one node in one lane. It has 63 random bits and the lane.
type OriginID uint64

// Lane is the lane of an origin.
type Lane uint8

// Urgent records go before bulk records in every message.
const (
	Urgent Lane = 0
	Bulk   Lane = 1
	lanes       = 2
)

// MakeOrigin returns an id with random bits and a lane.
func MakeOrigin(random uint64, lane Lane) OriginID {
	id := OriginID(random&^1 | uint64(lane))
	if id < lanes {
		id += lanes // 0 means no origin
	}
	return id
}

// Lane returns the lane of the origin.
func (id OriginID) Lane() Lane { return Lane(id & 1) }

// A Dot names one exact content. It has the index of the origin, 24 bits, and the number of the record, 40 bits. Index 0 means no origin: the content is the
// result of a join and has no name yet. Indices are local, and on the wire each side defines its own.
type Dot uint64

const (
	numberBits = 40
	// MaxNumber is the largest number of a record in its origin.
	MaxNumber = 1<<numberBits - 1
	// MaxOrigins is the largest number of origins that a replica knows.
	MaxOrigins = 1 << 13
)

// ForgetAfter is the time from the latest deadline of an origin's records until a replica forgets the origin.
const ForgetAfter = dropAfter * time.Second

// MakeDot returns the dot for an index and a number.
func MakeDot(index uint32, number uint64) Dot { return Dot(index)<<numberBits | Dot(number) }

// Index returns the index of the origin.
func (d Dot) Index() uint32 { return uint32(d >> numberBits) }

// Number returns the number of the record.
func (d Dot) Number() uint64 { return uint64(d) & MaxNumber }

// Incarnation identifies a data directory.
type Incarnation [16]byte

// Now is the time of a step.
type Now struct {
	Mono    time.Duration // the monotonic clock, which measures all intervals
	Wall    int64         // Unix milliseconds; only for comparisons with the clocks of peers
	Guarded int64         // Unix milliseconds; decides when records expire
}

// Merged is the result of a merge.
type Merged struct {
	Changed bool // the content has changed, so the record must go to the journal
	Unnamed bool // the new content is the result of a join and has no dot
	// Loose: nothing has changed, but the record must go to the journal too. The content that covers it is the result of a join and had no dot. Disks have only
	// the parts of that content, and some parts may expire before the record does.
	Loose bool
}

// MaxRun is the largest number of keys in a call of [Store.Ahead].
const MaxRun = 32

// Store holds the records of a replica. Step and Fill call its methods, which must not call back.
type Store interface {
	// Merge joins a record with the content under its key. direct is true if the record came from the node of its origin. An error means that the record was
	// refused: nothing has changed, and the vector must not claim the record.
	Merge(r *Record, d Dot, now Now, direct bool) (Merged, error)
	// Ahead announces the keys of up to [MaxRun] records that will be merged next. The store can begin the slow part of the work for all of them, or do
	// nothing.
	Ahead(keys []Key)
	// Held returns the content under the key of r.
	Held(r *Record, now Now) (Record, Dot, bool)
	// Scan calls fn for live records in the order of keys, beginning at from. It skips records if keep returns false for their dots. Scan ends when fn returns
	// false, or after it has looked at about budget records. It returns the key at which the next call continues. At the end of the store more is false. fn
	// must not retain the pointer.
	Scan(from Key, budget int, now Now, keep func(Dot) bool, fn func(*Record, Dot) bool) (next Key, more bool)
	// Each is like Scan, but in any order and for all live records. It serves sums and counts.
	Each(from Key, budget int, now Now, fn func(*Record, Dot)) (next Key, more bool)
	// Size returns the number of records, including expired ones that are not freed yet. It must be cheap.
	Size() int
	// Early returns a function that selects the records which a scan must send first. Without them, the other records would mean something else. Nil: the store
	// holds no such record.
	Early(now Now) func(*Record) bool
	// Definition returns the definition with this id, which a replica must know before it merges a record that needs it. Nil: there is none.
	Definition(id uint64) []byte
	// Define adds a definition.
	Define(definition []byte, now Now) error
}

// Errors that end a session. The host gets them in [Outputs.Close].
var (
	// ErrProtocol: the peer sent something that no version of the protocol allows.
	ErrProtocol = errors.New("replication: malformed message")
	// ErrIncompatible: a session with the peer is impossible, for example because its key, cluster or format differs.
	ErrIncompatible = errors.New("replication: incompatible peer")
	// ErrDefinition: the definition that a record needs is unknown. [Store.Merge] returns this error. The session ends, and the next one brings the definition.
	ErrDefinition = errors.New("replication: the definition of a record is missing")
	// ErrClone: a peer holds records of this run that this node has not written. All sessions end and begin again.
	ErrClone = errors.New("replication: another node writes under this one's name")
	// ErrImpostor: a peer claims records that their node has not written.
	ErrImpostor = errors.New("replication: a peer claims records that their node has not written")
	// ErrRefused: the store refused a definition of the peer, or the peer named more origins than a replica can know.
	ErrRefused = errors.New("replication: a record was refused")
)

// Voters is a configuration of voters. Acknowledgements and views count under one configuration.
type Voters struct {
	Number uint64
	Hash   uint64
	Names  []string // sorted
}

// Majority returns the number of voters that form a majority, or 0 if there are no voters.
func (v Voters) Majority() int {
	if len(v.Names) == 0 {
		return 0
	}
	return len(v.Names)/2 + 1
}

// DefaultNodeRate is the default of Config.NodeRate.
const DefaultNodeRate = 250_000

// Config configures a [Replica]. Zero fields get their defaults.
type Config struct {
	Name        string // name of this node; a client may use any name
	Incarnation Incarnation
	Boot        uint64 // random number of this run, new at each start
	KeyID       uint64
	Client      bool // a client only reads: it accepts everything from its peers, and serves no records

	// Digest is a keyed PRF over a record, for comparisons. Required unless Client is set. A client without it makes no comparisons.
	Digest func(*Record) uint64
	// Deadline returns the Unix second until which a record is kept.
	Deadline func(*Record) uint32
	// DefinitionID returns the id of the definition that a record needs.
	DefinitionID func(*Record) uint64
	// Random returns random bits, for jitter.
	Random func() uint64

	// NodeRecords is the largest number of live records from one node that are held here. NodeRate is the largest number of records per second that one node
	// may write, as an average over ten seconds. Both should be the same on all nodes. Defaults: 2^24 and 250 000.
	NodeRecords int
	NodeRate    int

	LogBytes     int                    // size of the log of records for peers; default 40 MiB
	Window       int                    // most bulk records on their way to a peer; default 16384
	VectorEvery  time.Duration          // shortest time between prompt vectors to a peer; default 2 ms
	ProbeEvery   time.Duration          // time between questions to a peer about what it holds; default 1 s
	AuditEvery   time.Duration          // time between comparisons; default 60 s; negative: no comparisons
	PullAfter    time.Duration          // time to wait for the origin's node before another peer is asked; default 20 ms
	ReissueAfter time.Duration          // shortest delay before content without a dot is written again; default 10 ms
	Scans        int                    // most scans served at the same time; default 4
	ScanPiece    int                    // most records in one message of a scan; default 4096
	Mutant       func(name string) bool // tells which rules a test leaves out; an error unless built with the tag faults
}

func (c *Config) validate() error {
	switch {
	case c.Name == "" || len(c.Name) > maxName:
		return fmt.Errorf("replication: Name has %d bytes, limit 1 to %d", len(c.Name), maxName)
	case c.Deadline == nil || c.DefinitionID == nil || c.Random == nil || c.Digest == nil && !c.Client:
		return errors.New("replication: a function is missing")
	case c.Mutant != nil && !faulty:
		return errors.New("replication: rules are left out only when built with the tag faults")
	}
	def := func(d *time.Duration, v time.Duration) {
		if *d == 0 {
			*d = v
		}
	}
	def(&c.VectorEvery, 2*time.Millisecond)
	def(&c.ProbeEvery, time.Second)
	def(&c.AuditEvery, time.Minute)
	def(&c.PullAfter, 20*time.Millisecond)
	def(&c.ReissueAfter, 10*time.Millisecond)
	for _, v := range []struct {
		v   *int
		def int
	}{{&c.LogBytes, 40 << 20}, {&c.Window, 16384}, {&c.Scans, 4}, {&c.ScanPiece, 4096}, {&c.NodeRecords, 1 << 24}, {&c.NodeRate, DefaultNodeRate}} {
		if *v.v == 0 {
			*v.v = v.def
		}
	}
	return nil
}

// PeerID identifies a session. The host chooses it and uses it only once.
type PeerID uint64

// Event is an input of [Replica.Step]: one of the types below.
type Event interface{ event() }

type (
	// Connected: a session with a node or a client has begun. Name is the name that the peer has proved. If it is empty, the replica believes the name that the
	// peer states.
	Connected struct {
		Peer   PeerID
		Name   string
		Client bool
	}
	// Disconnected: a session has ended.
	Disconnected struct{ Peer PeerID }
	// Received: a message has arrived in a session.
	Received struct {
		Peer    PeerID
		Message []byte // not retained
	}
	// Written: records of this node are durable and merged. Their numbers begin at First. Unnamed has the records whose merge left content without a dot.
	Written struct {
		Index   uint32
		First   uint64
		Records []Record // not retained
		Unnamed []Record
		Wait    Wait // as in [Await], for the last record; the question then travels with the records
	}
	// Journaled: everything up to this token of [Outputs.Journal] is durable.
	Journaled struct{ Token uint64 }
	// SetVoters: another configuration is in force. Self is true if this replica votes under it.
	SetVoters struct {
		Voters Voters
		Self   bool
	}
	// SendControl queues a message of the host for a peer.
	SendControl struct {
		Peer    PeerID
		Message []byte
	}
	// SetKeys: the fingerprint keys of the host have changed. The replica does not interpret their description. It sends the description to all peers, before
	// any record that is written after this event. Several is true if records may be under another key than the first. Sessions with peers that know only one
	// key are then impossible.
	SetKeys struct {
		Keys    []byte // description of the keys, at most 1 KiB; retained
		Several bool
	}
	// Tick: time has passed, and nothing else has happened. See [Replica.Deadline].
	Tick struct{}
)

func (Connected) event()    {}
func (Disconnected) event() {}
func (Received) event()     {}
func (Written) event()      {}
func (Journaled) event()    {}
func (SetVoters) event()    {}
func (SendControl) event()  {}
func (SetKeys) event()      {}
func (Tick) event()         {}

// JournalWrite must be made durable by the host, in the order of tokens. Then the host reports [Journaled]. The host
// may put that off until [Outputs.Sync].
type JournalWrite struct {
	Token   uint64
	Records []Record
	Dots    []Dot
	Vector  []VectorEntry // valid once these records and all earlier ones are durable
}

// VectorEntry means that a replica holds everything of an origin up to a number.
type VectorEntry struct {
	Index  uint32
	Number uint64
}

// Control is a message from the host of a peer.
type Control struct {
	Peer    PeerID
	Name    string
	Message []byte
}

// Keys has the description of a peer's fingerprint keys. See [SetKeys].
type Keys struct {
	Peer PeerID
	Name string
	Keys []byte
}

// CaughtUp names a peer. Everything that the peer held at some moment is durable here. At that moment the peer followed the voters with this hash.
type CaughtUp struct {
	Name        string
	Incarnation Incarnation
	Hash        uint64
}

// Closing names a session that must end, with the reason.
type Closing struct {
	Peer PeerID
	Err  error
}

// Outputs has the requests of a step to the host. It is valid until the next step.
type Outputs struct {
	Wake    []PeerID // peers for which Fill has a message
	Journal []JournalWrite
	Origins []Origin // new or changed origins; must be durable no later than the next journal write
	Dropped []uint32 // indices of origins that are no longer in use
	// Reissue has content that needs a name. This node must write it under a new dot, which replaces the one that the content has.
	Reissue []Record
	Control []Control
	Keys    []Keys
	Close   []Closing
	// CaughtUp has peers that this replica has caught up with, under the voters that both follow.
	CaughtUp []CaughtUp
	Changed  []Record // changed records; only if Config.Client
	Sync     bool     // all journal writes so far must become durable now
	Acks     bool     // a durable vector, here or at a peer, or the voters have changed
	Fence    bool     // a peer holds records of this run that were never written, so the origins of this run must be replaced
	Views    bool     // the age of a view has changed
	Reads    bool     // more reads are complete: see [Replica.Reads]
}

func (o *Outputs) reset() {
	*o = Outputs{
		Wake: o.Wake[:0], Journal: o.Journal[:0], Origins: o.Origins[:0], Dropped: o.Dropped[:0], Reissue: o.Reissue[:0],
		Control: o.Control[:0], Keys: o.Keys[:0], Close: o.Close[:0], Changed: o.Changed[:0], CaughtUp: o.CaughtUp[:0],
	}
}
