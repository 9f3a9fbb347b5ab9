package sim

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/revokd/revokd/cluster/replication"
)

// A rogue is a Byzantine host with a trusted certificate: it runs a normal replica and also sends forged messages. It
// is not a voter, because a voter's false acknowledgement cannot be detected. Despite it, no record may be lost,
// removed or shortened, no replica may understate its staleness, and the honest nodes must converge on their own
// writes. They must keep no more of the rogue's records than one node's quota.
type rogue struct {
	origins  []replication.OriginID          // origins that it has invented
	lastSeqs map[replication.OriginID]uint64 // last sequence number used in each of them
	messages [][]byte                        // messages captured from its sessions, for replay
}

const (
	rogueName        = "r1"
	rogueRecordQuota = 300    // Config.NodeRecords in a run with a rogue
	forgedIndex      = 30_000 // origin index in forged frames, far above the real ones
)

// addRogue adds a rogue host with a link to every node.
func (w *World) addRogue() {
	h := w.addHost(rogueName, uint64(len(w.hosts)+1), false)
	h.rogue = &rogue{lastSeqs: make(map[replication.OriginID]uint64)}
	for _, n := range w.nodes {
		l := &link{w: w, ends: [2]*host{n, h}}
		w.links = append(w.links, l)
		n.links = append(n.links, l)
		h.links = append(h.links, l)
	}
	w.rogue = h
}

// misbehave sends a forged message to a random peer every few milliseconds.
func (h *host) misbehave(run int) {
	h.schedule(h.w.randomDuration(2*time.Millisecond, 30*time.Millisecond), func() {
		if h.startCount != run {
			return
		}

		var open []*session
		for _, l := range h.links {
			if l.conn != nil && l.conn.ends[1].sent {
				open = append(open, l.conn.ends[1])
			}
		}
		if len(open) > 0 && !h.w.faultsOff {
			s := open[h.w.rng.IntN(len(open))]
			message := h.forgeMessage(s)
			h.w.addToTrace(7, uint64(len(message)))
			s.send(message)
		}
		h.misbehave(run)
	})
}

// connected reports whether two nodes have a working session.
func (w *World) connected(a, b *host) bool {
	if w.isCut(a, b) || w.isCut(b, a) || a.pausedUntil > w.now || b.pausedUntil > w.now {
		return false
	}
	for _, l := range a.links {
		if l.conn != nil && (l.ends == [2]*host{a, b} || l.ends == [2]*host{b, a}) {
			return l.conn.ends[0].established && l.conn.ends[1].established
		}
	}
	return false
}

// messageBuilder builds messages as package replication does: see wire.go there.
type messageBuilder struct{ b []byte }

func (f *messageBuilder) add(t byte, content ...[]byte) {
	all := slices.Concat(content...)
	f.b = binary.AppendUvarint(append(f.b, t), uint64(len(all)))
	f.b = append(f.b, all...)
}

func uvarints(values ...uint64) (b []byte) {
	for _, v := range values {
		b = binary.AppendUvarint(b, v)
	}
	return b
}

func fixed64(v uint64) []byte { return binary.BigEndian.AppendUint64(nil, v) }

func (f *messageBuilder) origin(ref uint64, id replication.OriginID, sealed, expires uint64, node string, own byte) {
	f.add(2, uvarints(ref), fixed64(uint64(id)), uvarints(sealed, expires, uint64(len(node))), []byte(node),
		[]byte{own})
}

// forgeMessage returns a random message of a kind that no honest node sends.
func (h *host) forgeMessage(s *session) []byte {
	w := h.w
	g := h.rogue
	rng := h.w.rng
	f := &messageBuilder{}

	// Pick an active origin of an honest node, and one of the rogue's own.
	var live replication.OriginID
	honest := ""
	for _, n := range w.nodes {
		// Use an origin only if the receiver can check claims with its writer. A receiver that cannot reach the writer
		// believes any peer, by design, and only anti-entropy would repair the damage.
		if id := n.originIDs[n.lastDots[rng.IntN(2)].Index()]; id != 0 && (n == s.remote || w.connected(n, s.remote)) {
			live, honest = id, n.name
		}
	}
	if len(g.origins) == 0 || rng.IntN(20) == 0 {
		id := replication.MakeOrigin(rng.Uint64(), replication.Lane(rng.IntN(2)))
		g.origins = append(g.origins, id)
		w.reusedOrigins[id] = true
	}
	own := g.origins[rng.IntN(len(g.origins))]
	if live == 0 {
		live, honest = own, rogueName
	}

	number := uint64(len(w.originRecords[live]))
	record := func() replication.Record {
		return makeRecord(rng.Uint64N(60), epoch+int64(rng.IntN(100)), uint32(epoch/1000)+3600)
	}
	run := func(n int, make func() replication.Record) (b []byte) {
		for range n {
			r := make()
			b = append(b, r[:]...)
		}
		return b
	}
	define := func() {
		for d := range uint64(3) {
			f.add(5, fixed64(d+1))
		}
	}

	// The first argument of f.add is a frame type of wire.go in package replication.
	switch rng.IntN(14) {
	case 0: // claim more records than their writer has written
		f.origin(forgedIndex, live, 0, 0, honest, 0)
		n := number + 1 + rng.Uint64N(100)
		f.add(3, uvarints(1, forgedIndex, n, n))
	case 1: // push records of another node's origin, unasked
		f.origin(forgedIndex, live, 0, 0, honest, 1)
		define()
		f.add(4, uvarints(forgedIndex, number+1), run(3, record))
	case 2: // a record with implausible times or an invalid class
		f.origin(forgedIndex, own, 0, 0, rogueName, 1)
		define()
		f.add(4, uvarints(forgedIndex, g.lastSeqs[own]+1), run(1, func() replication.Record {
			r := record()
			switch rng.IntN(3) {
			case 0:
				binary.BigEndian.PutUint32(r[32:], 1<<32-1-90_000)
			case 1:
				binary.BigEndian.PutUint64(r[16:], uint64(epoch+int64(100*time.Hour/time.Millisecond)))
			case 2:
				r[36] = 0
			}
			return r
		}))
	case 3: // flood its own origin, sometimes reusing numbers for other content
		f.origin(forgedIndex, own, 0, 0, rogueName, 1)
		define()
		first := g.lastSeqs[own] + 1
		if rng.IntN(2) == 0 {
			first = 1
		}
		n := rng.IntN(300) + 1
		f.add(4, uvarints(forgedIndex, first), run(n, func() replication.Record {
			return makeRecord(1000+rng.Uint64N(100_000), epoch+int64(rng.IntN(100)), uint32(epoch/1000)+3600)
		}))
		g.lastSeqs[own] = max(g.lastSeqs[own], first+uint64(n)-1)
	case 4: // invent an origin for an honest node
		id := replication.MakeOrigin(rng.Uint64(), replication.Urgent)
		w.reusedOrigins[id] = true
		f.origin(forgedIndex, id, 0, 0, honest, byte(rng.IntN(2)))
		define()
		f.add(4, uvarints(forgedIndex, 1), run(1, record))
	case 5: // claim that an origin that is still being written has ended and expired long ago
		f.origin(forgedIndex, live, 1+rng.Uint64N(number+1), 1, honest, byte(rng.IntN(2)))
	case 6: // claim that the log has evicted the records, to provoke a scan
		f.origin(forgedIndex, live, 0, 0, honest, 0)
		f.add(7, fixed64(uint64(live)), uvarints(number+rng.Uint64N(50)))
	case 7: // flood with requests
		for range 200 {
			switch rng.IntN(5) {
			case 0:
				f.add(6, uvarints(1+rng.Uint64N(5), 1+rng.Uint64N(50)))
			case 1:
				f.add(12, uvarints(rng.Uint64N(1000)))
			case 2:
				f.add(14, fixed64(rng.Uint64()))
			case 3:
				f.add(15, uvarints(rng.Uint64N(9), 0, 0))
			case 4:
				f.add(8, uvarints(rng.Uint64N(9)), make([]byte, 32))
			}
		}
	case 8: // oversized lengths and counts, which end the session
		switch rng.IntN(3) {
		case 0:
			f.b = append(f.b, 4, 0xff, 0xff, 0xff, 0x7f, 1)
		case 1:
			f.add(3, uvarints(1<<40))
		case 2:
			f.add(20, fixed64(1), []byte{1}, uvarints(1, 1<<30))
		}
	case 9: // pose as a voter that is up to date with all other voters
		hash := w.nodes[0].voters.Hash
		f.add(20, fixed64(hash), []byte{1}, uvarints(1, 0))
		f.add(3, uvarints(0))
		for id := range uint64(100) {
			ages := uvarints(id, uint64(epoch), uint64(epoch), uint64(len(w.nodes)))
			for range w.nodes {
				ages = append(ages, 1)
			}
			f.add(13, ages, uvarints(0)) // and its number of records
		}
	case 10: // flood with definitions
		for range 20 {
			f.add(5, fixed64(rng.Uint64()))
		}
	case 11: // replay a captured message
		if len(g.messages) > 0 {
			return g.messages[rng.IntN(len(g.messages))]
		}
	case 12: // answer guessed scan ids with empty scans that claim to be complete
		f.origin(forgedIndex, live, 0, 0, honest, 0)
		f.origin(forgedIndex+1, own, 0, 0, rogueName, 0)
		for id := range uint64(60) {
			f.add(9, uvarints(id), []byte{1}, uvarints(2, forgedIndex, number+1+rng.Uint64N(9), forgedIndex+1, 5))
			f.add(11, uvarints(id))
		}
	case 13: // send Merkle tree leaves for guessed comparison ids
		for id := range uint64(30) {
			r := record()
			f.add(17, uvarints(id, uint64(r[0])<<8|uint64(r[1])), []byte{1, 1}, r[:],
				fixed64(uint64(replication.MakeDot(forgedIndex, 1))))
		}
	}
	return f.b
}

// captureMessage captures a message for a later replay, if h is the rogue.
func (h *host) captureMessage(message []byte) {
	if g := h.rogue; g != nil && len(message) < 4096 {
		if len(g.messages) < 50 {
			g.messages = append(g.messages, slices.Clone(message))
		} else {
			g.messages[h.rng.IntN(50)] = slices.Clone(message)
		}
	}
}
