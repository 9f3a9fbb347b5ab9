package replication

import (
	"slices"
	"time"
)

// Stats describes a replica and counts what it has done.
type Stats struct {
	Sent, Received uint64 // records from logs
	Duplicates     uint64 // received records that were here already
	ScanSent       uint64
	Scanned        uint64 // records that scans and comparisons brought
	ScannedNew     uint64 // scanned records that changed something
	Refused        uint64
	LastRefused    error
	Pulls          uint64
	Scans          uint64
	Reissued       uint64
	Impostors      uint64 // claims of records or origins that their node has not written
	Unasked        uint64 // records of other nodes that arrived without being asked for

	AuditsEqual      uint64
	AuditDifferences uint64
	Repaired         uint64 // records that a comparison brought, although the vector already claimed them

	Origins  int
	LogBytes int
	Behind   int // origins of which a peer holds more
}

// PeerStats describes a session.
type PeerStats struct {
	ID     PeerID
	Name   string
	Client bool
	RTT    time.Duration
	Offset time.Duration // of the peer's wall clock from this one
	Timed  bool
	Behind uint64 // number of records that the peer lacks and this replica holds
	Ahead  uint64 // number of records that the peer holds and this replica lacks
	// Records is the number of records that the peer holds, by its last answer. It includes expired records that are not freed yet. Counted is true if the peer
	// has reported the number.
	Records uint64
	Counted bool
	View    time.Duration
	Votes   bool
	// Guarded is the guarded time of the peer in Unix milliseconds, as it answered at GuardedAt. 0: it has not answered.
	Guarded   int64
	GuardedAt time.Duration
	Audit     time.Duration // time of the last comparison without a difference; the smallest Duration if there was none
	Lag       Lag
	// Incarnation is that of the peer's data directory. Zero: the peer has not reported it yet.
	Incarnation Incarnation
}

// Stats returns the counters.
func (r *Replica) Stats() Stats {
	s := r.stats
	s.Origins, s.LogBytes, s.Behind = len(r.reg.byID), r.log.bytes, len(r.behind)
	return s
}

// Peers describes the sessions, in the order in which they began.
func (r *Replica) Peers() []PeerStats {
	list := make([]PeerStats, 0, len(r.order))
	for _, p := range r.order {
		s := PeerStats{
			ID: p.id, Name: p.name, Client: p.client, RTT: p.rtt, Offset: time.Duration(p.offset) * time.Millisecond, Timed: p.timed,
			View: p.viewed, Votes: p.votes, Guarded: p.guarded, GuardedAt: p.guardedAt, Audit: r.lastEqual(p), Lag: p.lag,
			Incarnation: p.incarnation, Records: p.records, Counted: p.counted,
		}
		for i, o := range r.reg.list {
			if o == nil {
				continue
			}
			if theirs := at(p.applied, uint32(i)); theirs < o.applied {
				s.Behind += o.applied - theirs
			} else {
				s.Ahead += theirs - o.applied
			}
		}
		list = append(list, s)
	}
	return list
}

// Vector returns the number up to which this replica holds everything, for each origin.
func (r *Replica) Vector() []VectorEntry {
	var list []VectorEntry
	for i, o := range r.reg.list {
		if o != nil && o.applied > 0 {
			list = append(list, VectorEntry{uint32(i), o.applied})
		}
	}
	return list
}

// DurableVector returns the number up to which this replica holds everything durably, by index of the origin.
func (r *Replica) DurableVector() []uint64 {
	list := make([]uint64, len(r.reg.list))
	for i, o := range r.reg.list {
		if o != nil {
			list[i] = o.durable
		}
	}
	return list
}

// VotersOf returns the configuration that a peer follows. Only a client knows it.
func (r *Replica) VotersOf(id PeerID) Voters {
	for _, p := range r.order {
		if p.id == id {
			return p.voters
		}
	}
	return Voters{}
}

// Voters returns the configuration that this replica follows.
func (r *Replica) Voters() Voters { return r.voters }

// ReachedOrigin reports whether this replica holds everything of an origin up to a number.
func (r *Replica) ReachedOrigin(id OriginID, number uint64) bool {
	o := r.reg.byID[id]
	return o != nil && o.applied >= number
}

// OriginOf returns the id of the origin of a dot, or 0 if the origin is not known.
func (r *Replica) OriginOf(d Dot) OriginID {
	if o := r.reg.get(d.Index()); o != nil {
		return o.ID
	}
	return 0
}

// DotOf returns the dot of a record, from its origin and its number. ok is false if the origin is not known.
func (r *Replica) DotOf(id OriginID, number uint64) (d Dot, ok bool) {
	if o := r.reg.byID[id]; o != nil {
		return MakeDot(o.Index, number), true
	}
	return 0, false
}

// Origins returns the known origins.
func (r *Replica) Origins() []Origin {
	var list []Origin
	for _, o := range r.reg.list {
		if o != nil {
			list = append(list, o.Origin)
		}
	}
	return slices.Clip(list)
}
