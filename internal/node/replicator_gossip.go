package node

import (
	"context"
	"crypto/ed25519"

	"github.com/revokd/revokd/cluster/replication"
)

// datagramQueues connects the replicator and the gossip transport with gossipLoop, which signs and verifies datagrams.
// A full queue drops datagrams, which is harmless because the network may drop them too.
type datagramQueues struct {
	key ed25519.PrivateKey           // signs the datagrams of this run
	out chan []*replication.Datagram // datagrams to sign and send, grouped by the step that made them
	in  chan []byte                  // received messages that are not verified yet
}

func newDatagramQueues() *datagramQueues {
	_, key, _ := ed25519.GenerateKey(nil) // crypto/rand never fails
	return &datagramQueues{key: key, out: make(chan []*replication.Datagram, 128), in: make(chan []byte, 512)}
}

// send queues the datagrams of one step of the state machine for the network. It never blocks.
func (q *datagramQueues) send(round []*replication.Datagram) {
	select {
	case q.out <- round:
	default:
	}
}

// receive queues a message from the network. It never blocks.
func (q *datagramQueues) receive(message []byte) {
	select {
	case q.in <- message:
	default:
	}
}

// datagramPublicKey returns the public key for this node's datagrams, or nil if it has no gossip.
func (n *Node) datagramPublicKey() ed25519.PublicKey {
	if n.Gossip() == nil {
		return nil
	}
	return n.members.datagrams.key.Public().(ed25519.PublicKey)
}

// gossipLoop sends and receives datagrams until ctx ends.
func (m *membership) gossipLoop(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case round := <-m.datagrams.out:
			messages := make([][]byte, len(round))
			for i, d := range round {
				messages[i] = d.Sign(m.datagrams.key)
			}
			m.gossip.Broadcast(messages...)
		case message := <-m.datagrams.in:
			m.n.replicator.receiveDatagram(message)
		}
	}
}

// receiveDatagram passes a datagram to the state machine if a known node has signed it, and drops it otherwise.
func (r *replicator) receiveDatagram(message []byte) {
	d, err := replication.ParseDatagram(message)
	if err != nil {
		return
	}

	var key ed25519.PublicKey
	r.mu.Lock()
	// While the disk is far behind, key stays nil, so the datagram is dropped. Sessions pause then too.
	if r.core != nil && r.unwrittenBytes <= maxUnwrittenBytes {
		key = r.core.Signer(d)
	}
	r.mu.Unlock()

	// Verifying is slow, so it happens without the lock.
	valid := d.Verify(key)
	if valid {
		r.step(replication.Gossiped{Datagram: d})
	}
}
