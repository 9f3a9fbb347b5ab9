package sim

import (
	"crypto/ed25519"
	"encoding/binary"
	"slices"
	"time"

	"github.com/revokd/revokd/cluster/replication"
)

// newSigningKey returns a signing key that depends only on the seed of the run.
func (h *host) newSigningKey() ed25519.PrivateKey {
	seed := make([]byte, ed25519.SeedSize)
	binary.BigEndian.PutUint64(seed, h.rng.Uint64())
	return ed25519.NewKeyFromSeed(seed)
}

// gossip delivers a datagram to each node up to three times with random delays, which simulates loss, relays and
// replays. It ignores partitions and restarts. Some nodes get a forged copy first.
func (h *host) gossip(d *replication.Datagram) {
	w := h.w
	signed := d.Sign(h.signingKey)
	for _, to := range w.nodes {
		if w.chance(0.1) {
			w.result.Forged++
			to.deliverDatagram(0, h.forgeDatagram(signed), true)
		}
		for _, latest := range []time.Duration{time.Millisecond, 20 * time.Millisecond, time.Second} {
			if w.chance(0.5) {
				to.deliverDatagram(w.randomDuration(0, latest), signed, false)
			}
		}
	}
}

// forgeDatagram flips a bit of a datagram of h, and may sign the result with the key of another node.
func (h *host) forgeDatagram(signed []byte) []byte {
	w := h.w
	b := slices.Clone(signed)
	b[w.rng.IntN(len(b))] ^= 1 << w.rng.IntN(8)
	other := w.nodes[w.rng.IntN(len(w.nodes))]
	if d, err := replication.ParseDatagram(b); err == nil && other != h && d.Node() == h.name && w.chance(0.5) {
		return d.Sign(other.signingKey)
	}
	return b
}

// deliverDatagram passes a datagram to the replica whether or not its signature is valid.
func (h *host) deliverDatagram(after time.Duration, b []byte, forged bool) {
	w := h.w
	w.after(after, func() {
		d, err := replication.ParseDatagram(b)
		if err != nil && !forged {
			w.failf("%s cannot parse a datagram: %v", h.name, err)
		}
		if err != nil || !h.up || w.now < h.pausedUntil {
			return
		}

		d.Verify(h.replica.Signer(d))
		before := h.replica.Stats().Gossiped
		h.step(replication.Gossiped{Datagram: d})
		merged := h.replica.Stats().Gossiped - before
		w.result.Gossiped += merged
		if forged && merged > 0 {
			w.failf("%s has merged a forged datagram", h.name)
		}
	})
}
