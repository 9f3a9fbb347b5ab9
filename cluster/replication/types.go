package replication

import (
	"cmp"
	"crypto/ed25519"
	"encoding/binary"
	"errors"
	"fmt"
	"time"
)

// RecordSize is the length of a record in bytes.
const RecordSize = 40

// Record is a record in its wire encoding. Its first 16 bytes are the key.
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

// OriginID identifies an [Origin], a writer of numbered records. Its lowest bit is the [Lane]; the rest is random.
type OriginID uint64

// Lane is a priority class of records. Each origin belongs to one.
type Lane uint8

// The two lanes. In every message to a peer, urgent records are sent before bulk records.
const (
	Urgent Lane = 0
	Bulk   Lane = 1
	lanes       = 2
)

// MakeOrigin returns the id of an origin in lane, taking the upper 63 bits from random.
func MakeOrigin(random uint64, lane Lane) OriginID {
	id := OriginID(random&^1 | uint64(lane))
	if id < lanes {
		id += lanes // the ids 0 and 1 are reserved for "no origin"
	}
	return id
}

// Lane returns the lane of the origin.
func (id OriginID) Lane() Lane { return Lane(id & 1) }

// A Dot identifies one version of a record. It consists of the index of the [Origin] that wrote the record (24 bits)
// and the record's sequence number in that origin (40 bits). Index 0 means that the record has no dot yet, for example
// because it was merged from two others. Each replica assigns its own origin indices, so dots from a peer are
// translated when they arrive.
type Dot uint64

const (
	seqBits = 40
	// MaxNumber is the largest sequence number that a record can have.
	MaxNumber = 1<<seqBits - 1
	// MaxOrigins is the largest number of origins that a replica knows.
	MaxOrigins = 1 << 13
)

// ForgetAfter is how long a replica remembers an origin after the last of its records has expired.
const ForgetAfter = forgetAfterSeconds * time.Second

// MakeDot returns the dot for an origin index and a sequence number.
func MakeDot(index uint32, number uint64) Dot { return Dot(index)<<seqBits | Dot(number) }

// Index returns the index of the origin.
func (d Dot) Index() uint32 { return uint32(d >> seqBits) }

// Number returns the record's sequence number within its origin.
func (d Dot) Number() uint64 { return uint64(d) & MaxNumber }

// Incarnation identifies a node's data directory. A node that loses its disk keeps its name but gets a new incarnation.
type Incarnation [16]byte

// Now holds the clock readings that the host passes to [Replica.Step] and [Replica.Fill].
type Now struct {
	Mono    time.Duration // the monotonic clock, which measures all intervals
	Wall    int64         // Unix milliseconds; only for comparisons with the clocks of peers
	Guarded int64         // Unix milliseconds with forward clock jumps filtered out; decides expiry
	// Skipped is how much of Mono comes from forward jumps of the wall clock, by which a host may notice that its
	// machine was paused. A lease must end early for its holder rather than for its granter, who leaves this time out.
	Skipped time.Duration
}

func (n Now) steady() time.Duration { return n.Mono - n.Skipped }

// Merged describes the effect of a call of [Store.Merge].
type Merged struct {
	Changed bool // the content has changed, so the record must go to the journal
	Unnamed bool // the stored record now combines two versions, so no Dot identifies it
	// Loose is true if the incoming record did not change the store, but must be journaled anyway. That happens if the
	// stored record is a combination of several versions. The disk has only the separate versions, which may expire
	// before the incoming record does, so a restart could not rebuild its effect from them.
	Loose bool
}

// MaxRun is the largest number of keys in a call of [Store.Ahead].
const MaxRun = 32

// Store holds the records of a replica. Step and Fill call its methods, which must not call the replica in turn.
type Store interface {
	// Merge combines r with the record stored under its key. direct is true if r came straight from the node that wrote
	// it. An error means that r was refused: nothing has changed, and the version vector must not cover it.
	Merge(r *Record, d Dot, now Now, direct bool) (Merged, error)
	// Ahead is a prefetch hint with the keys of up to [MaxRun] records that will be merged next. It may do nothing.
	Ahead(keys []Key)
	// Held returns the record stored under the key of r, with its dot.
	Held(r *Record, now Now) (Record, Dot, bool)
	// Scan calls fn, in key order starting at from, for each live record whose dot keep accepts. It stops when fn
	// returns false or after examining about budget records, and returns the key at which to continue. more is false at
	// the end of the store. fn must not retain the pointer.
	Scan(from Key, budget int, now Now, keep func(Dot) bool, fn func(*Record, Dot) bool) (next Key, more bool)
	// Each is like Scan, but visits all live records, in any order. It serves anti-entropy and recounts.
	Each(from Key, budget int, now Now, fn func(*Record, Dot)) (next Key, more bool)
	// Size returns the number of records, including expired ones that are not freed yet. It must be cheap.
	Size() int
	// Early returns a predicate for the records that a peer copying the store must receive first, because other records
	// would be misread without them (exemptions from a revocation, for example). It returns nil if the store holds no
	// such record.
	Early(now Now) func(*Record) bool
	// Definition returns the definition (a schema that records refer to) with this id, or nil if there is none.
	Definition(id uint64) []byte
	// Define adds a definition received from a peer.
	Define(definition []byte, now Now) error
}

// Errors that end a session. The host gets them in [Outputs.Close].
var (
	// ErrProtocol: the peer sent something that no version of the protocol allows.
	ErrProtocol = errors.New("replication: malformed message")
	// ErrIncompatible: a session with the peer is impossible, for example because its key, cluster or format differs.
	ErrIncompatible = errors.New("replication: incompatible peer")
	// ErrDefinition: [Store.Merge] lacks the definition (schema) of a record. The next session will resend it.
	ErrDefinition = errors.New("replication: the definition of a record is missing")
	// ErrClone: a peer holds records that a copy of this node wrote under its name. All sessions restart.
	ErrClone = errors.New("replication: another node writes under this one's name")
	// ErrImpostor: a peer claims to hold records that their supposed writer never wrote.
	ErrImpostor = errors.New("replication: a peer claims records that their node has not written")
	// ErrRefused: the store refused a definition of the peer, or the peer named more origins than a replica can know.
	ErrRefused = errors.New("replication: a record was refused")
)

// Voters is a voter configuration: the set of nodes whose majority forms a quorum. A peer counts towards a quorum only
// if it uses the same configuration as this replica.
type Voters struct {
	Number uint64   // rises with each change of the configuration
	Hash   uint64   // identifies the configuration
	Names  []string // node names of the voters, in ascending order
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

const (
	vectorInterval = 2 * time.Millisecond  // minimum interval of version vectors to a peer
	pullDelay      = 20 * time.Millisecond // wait for a missing record from its writer, before asking any peer
	reissueDelay   = 10 * time.Millisecond // minimum delay before a record without a dot is rewritten
)

// Config configures a [Replica]. Zero fields get their defaults.
type Config struct {
	Name        string // name of this node; a client may use any name
	Incarnation Incarnation
	Boot        uint64 // random number that identifies this process; new at each start
	KeyID       uint64 // identifies the secret hash key for record keys; peers must have the same id
	Client      bool   // a client only reads: it accepts everything from its peers, and serves no records

	// NoLease is for a client that accepts any staleness. It takes no lease, so no write waits for it.
	NoLease bool
	// Frozen is for a client whose host freezes it between requests. It takes no lease, and needs quorum reads.
	Frozen bool
	// QuietUntil is when the leases that an earlier run of this node has granted are over, as Now.Mono less
	// Now.Skipped. See [Replica.Quiet].
	QuietUntil time.Duration
	// Feed returns the position of the changes that libraries poll. It must cover every record in the store. Only a
	// host that calls [Replica.Grant] needs it.
	Feed func() uint64

	// Signer is the public key that verifies this node's datagrams. It is new at each start. If it is nil, the replica
	// does not gossip.
	Signer ed25519.PublicKey

	// Digest is a keyed hash (a PRF) of a record, for anti-entropy. It is required unless Client is set. A client
	// without it runs no anti-entropy.
	Digest func(*Record) uint64
	// Deadline returns the Unix second until which a record is kept.
	Deadline func(*Record) uint32
	// DefinitionID returns the id of the definition (schema) that is needed to interpret a record.
	DefinitionID func(*Record) uint64
	// Random returns random bits, for jitter.
	Random func() uint64

	// NodeRecords limits the live records held here from any one node, and NodeRate the records per second that one
	// node may write, averaged over ten seconds. Use the same values on all nodes. Defaults: 2^24 and 250 000.
	NodeRecords int
	NodeRate    int

	LogBytes   int           // size of the log of records for peers; default 40 MiB
	Window     int           // most bulk records in flight to a peer; default 16384
	ProbeEvery time.Duration // interval of freshness probes to a peer; default 1 s
	AuditEvery time.Duration // interval of anti-entropy; default 60 s; negative disables it
	Scans      int           // most scans served at the same time; default 4
	ScanPiece  int           // most records in one message of a scan; default 4096
}

// validate checks c, and replaces its zero fields by their defaults.
func (c *Config) validate() error {
	switch {
	case c.Name == "" || len(c.Name) > maxNameBytes:
		return fmt.Errorf("replication: Name has %d bytes, limit 1 to %d", len(c.Name), maxNameBytes)
	case c.Deadline == nil || c.DefinitionID == nil || c.Random == nil || c.Digest == nil && !c.Client:
		return errors.New("replication: a function is missing")
	}

	c.ProbeEvery = cmp.Or(c.ProbeEvery, time.Second)
	c.AuditEvery = cmp.Or(c.AuditEvery, time.Minute)

	for _, v := range []struct {
		v   *int
		def int
	}{
		{&c.LogBytes, 40 << 20},
		{&c.Window, 16384},
		{&c.Scans, 4},
		{&c.ScanPiece, 4096},
		{&c.NodeRecords, 1 << 24},
		{&c.NodeRate, DefaultNodeRate},
	} {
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
	// Connected: a session with a node or a client has begun. Name is the peer's authenticated name. If it is empty,
	// the replica believes the name that the peer states.
	Connected struct {
		Peer   PeerID
		Name   string
		Client bool

		Credential, Address string // of a client
	}
	// Disconnected: a session has ended.
	Disconnected struct{ Peer PeerID }
	// Received: a message has arrived in a session.
	Received struct {
		Peer    PeerID
		Message []byte // the host may reuse this slice after Step returns
	}
	// Written: this node has added Records to its store. They belong to the origin at Index, and have consecutive
	// sequence numbers starting at First. The replica sends them to its peers at once, and asks the host to persist
	// them through [Outputs.Journal]. Unnamed lists the records whose merge returned [Merged.Unnamed].
	Written struct {
		Index    uint32
		First    uint64
		Records  []Record // the host may reuse this slice after Step returns
		Unnamed  []Record
		Wait     Wait // which nodes are asked to fsync the records at once, as by an [Await] event
		Approval bool // as in Await
	}
	// Journaled: every [JournalWrite] up to the one with this Token (its sequence number) has been fsynced.
	Journaled struct{ Token uint64 }
	// SetVoters: a new voter configuration is in force. Self is true if this replica votes under it.
	SetVoters struct {
		Voters Voters
		Self   bool
	}
	// SendControl asks the replica to carry an opaque message to a peer, whose host receives it as a [Control].
	SendControl struct {
		Peer    PeerID
		Message []byte
	}
	// SetKeys: the secret keys with which the host computes fingerprints have changed. The replica forwards the
	// description in Keys to all peers before any later record.
	SetKeys struct {
		Keys []byte // description of the keys, at most 1 KiB; the replica retains the slice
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

// JournalWrite is a batch of records that the host must write to disk. The host writes the batches in order, and
// reports each fsync with a [Journaled] event. It may defer the fsync until [Outputs.Sync] is set.
type JournalWrite struct {
	Token   uint64 // sequence number of the write
	Records []Record
	Dots    []Dot         // Dots[i] belongs to Records[i]
	Vector  []VectorEntry // version vector entries, valid once this and all earlier writes are durable
}

// VectorEntry is an entry of a version vector: a replica holds every record of the origin at Index up to Number.
type VectorEntry struct {
	Index  uint32
	Number uint64
}

// Control is an opaque message that the program at the other end of a session has sent with [SendControl].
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

// CaughtUp reports that everything a peer held at some moment is durable here. Hash identifies the voter configuration
// that the peer followed at that moment.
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

// Outputs lists what the host must do after a step. It is valid until the next step.
type Outputs struct {
	Wake    []PeerID // peers for which Fill has a message
	Journal []JournalWrite
	Origins []Origin // new or changed origins; must be durable no later than the next journal write
	Dropped []uint32 // indices of origins that are no longer in use
	// Reissue lists records that would not replicate as they are, mostly because they lack a valid [Dot]. The host must
	// write each one again as a new record of this node, which gives it a new dot.
	Reissue []Record
	Control []Control
	Keys    []Keys
	Close   []Closing
	// CaughtUp lists the peers that this replica has just caught up with, under the same voter configuration.
	CaughtUp []CaughtUp
	Changed  []Record // records that this step has changed in the store; set only on a client
	Sync     bool     // the host must fsync all journal writes now
	Acks     bool     // the result of [Replica.Confirmed], [Replica.Durable] or [Replica.Approved] may have changed
	Fence    bool     // a copy of this node has used its origins, so the host must call NewOrigin
	Views    bool     // the result of [Replica.FreshSince], [Replica.View] or [Replica.Lease] may have changed
	Reads    bool     // more quorum reads are complete: see [Replica.Reads]
	// Libraries is set if the host should ask [Replica.HoldPoll] again about the polls that it holds.
	Libraries bool

	Gossip  []*Datagram // datagrams to sign and broadcast, in this order; the host may retain or drop them
	Relay   *Datagram   // a new datagram from another node that the host should forward, or nil
	Signers bool        // the result of [Replica.Signers] has changed
}

// reset empties o for the next step. It reuses all slices except Gossip, which the host may retain.
func (o *Outputs) reset() {
	*o = Outputs{
		Wake:     o.Wake[:0],
		Journal:  o.Journal[:0],
		Origins:  o.Origins[:0],
		Dropped:  o.Dropped[:0],
		Reissue:  o.Reissue[:0],
		Control:  o.Control[:0],
		Keys:     o.Keys[:0],
		Close:    o.Close[:0],
		Changed:  o.Changed[:0],
		CaughtUp: o.CaughtUp[:0],
	}
}
