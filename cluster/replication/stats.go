package replication

import (
	"slices"
	"time"
)

// Stats describes a replica and counts what it has done.
type Stats struct {
	Sent, Received uint64 // records sent from the replication log, and merged from logs or gossip
	Gossiped       uint64 // received records that gossip delivered before any session
	Duplicates     uint64 // received records that were here already
	ScanSent       uint64 // records sent in scans
	Scanned        uint64 // records received by scans and anti-entropy
	ScannedNew     uint64 // those of Scanned that changed the store
	Refused        uint64 // times that the store or a quota refused a record
	LastRefused    error
	Pulls          uint64
	Scans          uint64
	Reissued       uint64
	Impostors      uint64 // peers' claims of records or origins that the named writer never wrote
	Unasked        uint64 // records dropped because a peer relayed them without a request
	ExpiredLeases  uint64 // times that writes have waited until a lease ran out
	// How long writes have waited for the confirmations of the clients and libraries of this replica, and for those of
	// the nodes that hold its lease. The writes that wait together count once.
	ReplicaWaits, NodeWaits Lag

	AuditsEqual      uint64 // anti-entropy comparisons that found no difference
	AuditDifferences uint64 // anti-entropy comparisons that found one
	Repaired         uint64 // records that anti-entropy found missing although the version vector covered them

	Origins  int
	LogBytes int
	Behind   int // origins in which a peer is ahead of this replica
}

// PeerStats describes a session.
type PeerStats struct {
	ID     PeerID
	Name   string
	Client bool
	RTT    time.Duration
	Offset time.Duration // the peer's wall clock minus this replica's
	Timed  bool          // RTT and Offset have been measured
	Behind uint64        // number of records that the peer lacks and this replica holds
	Ahead  uint64        // number of records that the peer holds and this replica lacks
	// Records is the peer's last reported record count, including expired ones not yet freed. It is valid if Timed.
	Records uint64
	View    time.Duration // this replica holds all that the peer held at this monotonic time
	Votes   bool
	Counts  bool // for a quorum: it votes, and follows the same voters
	Clients int  // how many the peer had when it last answered a request for a lease
	// Guarded is the peer's expiry clock ([Now.Guarded]) in Unix milliseconds, as reported at GuardedAt; 0 if unknown.
	Guarded   int64
	GuardedAt time.Duration
	Audit     time.Duration // time of the last anti-entropy run without a difference; the smallest Duration if none
	Lag       Lag
	// Incarnation identifies the peer's data directory. It is zero until the peer has reported it.
	Incarnation Incarnation
}

// Stats returns the counters.
func (r *Replica) Stats() Stats {
	s := r.stats
	s.Origins = len(r.origins.byID)
	s.LogBytes = r.log.bytes
	s.Behind = len(r.laggingOrigins)
	s.ReplicaWaits, s.NodeWaits = r.grants.waits[below], r.grants.waits[beside]

	// A buffered datagram also shows that records are missing, even if no version vector has said so.
	for _, from := range r.gossipPeers {
		if slices.ContainsFunc(from.buffered, func(d *Datagram) bool {
			return r.needsDatagram(d) && !r.origins.byID[d.origin].lagging
		}) {
			s.Behind++
		}
	}
	return s
}

// Peers describes the sessions, in the order in which they began.
func (r *Replica) Peers() []PeerStats { return r.describePeers(r.allPeers()) }

// NodePeers is [Replica.Peers] without the clients, of which there may be thousands.
func (r *Replica) NodePeers() []PeerStats { return r.describePeers(r.nodePeers) }

func (r *Replica) describePeers(peers []*peer) []PeerStats {
	list := make([]PeerStats, 0, len(peers))
	for _, p := range peers {
		s := PeerStats{
			ID:          p.id,
			Name:        p.name,
			Client:      p.client,
			RTT:         p.rtt,
			Offset:      time.Duration(p.clockOffset) * time.Millisecond,
			Timed:       p.hasRTT,
			View:        p.freshAsOf,
			Votes:       p.isVoter,
			Counts:      r.countsForQuorum(p),
			Clients:     p.clients,
			Guarded:     p.expiryClock,
			GuardedAt:   p.expiryClockAt,
			Audit:       r.lastEqualTime(p),
			Lag:         p.lag,
			Incarnation: p.incarnation,
			Records:     p.recordCount,
		}

		for i, o := range r.origins.byIndex {
			if o == nil {
				continue
			}
			if theirs := entryAt(p.applied, uint32(i)); theirs < o.applied {
				s.Behind += o.applied - theirs
			} else {
				s.Ahead += theirs - o.applied
			}
		}
		list = append(list, s)
	}
	return list
}

// Vector returns the version vector: for each origin, the number up to which this replica holds every record.
func (r *Replica) Vector() []VectorEntry {
	var list []VectorEntry
	for i, o := range r.origins.byIndex {
		if o != nil && o.applied > 0 {
			list = append(list, VectorEntry{uint32(i), o.applied})
		}
	}
	return list
}

// DurableVector returns the version vector of the records that are on disk, indexed by origin index.
func (r *Replica) DurableVector() []uint64 {
	list := make([]uint64, len(r.origins.byIndex))
	for i, o := range r.origins.byIndex {
		if o != nil {
			list[i] = o.durable
		}
	}
	return list
}

// VotersOf returns the voter configuration that a peer follows. Only a client replica tracks it.
func (r *Replica) VotersOf(id PeerID) Voters {
	if p := r.peers[id]; p != nil {
		return p.voters
	}
	return Voters{}
}

// Voters returns the configuration that this replica follows.
func (r *Replica) Voters() Voters { return r.voters }

// ReachedOrigin reports whether this replica holds all records of the origin id up to the given sequence number.
func (r *Replica) ReachedOrigin(id OriginID, number uint64) bool {
	o := r.origins.byID[id]
	return o != nil && o.applied >= number
}

// OriginOf returns the id of the origin of a dot, or 0 if the origin is not known.
func (r *Replica) OriginOf(d Dot) OriginID {
	if o := r.origins.get(d.Index()); o != nil {
		return o.ID
	}
	return 0
}

// DotOf returns the dot of a record, from its origin and its number. ok is false if the origin is not known.
func (r *Replica) DotOf(id OriginID, number uint64) (d Dot, ok bool) {
	if o := r.origins.byID[id]; o != nil {
		return MakeDot(o.Index, number), true
	}
	return 0, false
}

// Origins returns the known origins.
func (r *Replica) Origins() []Origin {
	var list []Origin
	for _, o := range r.origins.byIndex {
		if o != nil {
			list = append(list, o.Origin)
		}
	}
	return slices.Clip(list)
}
