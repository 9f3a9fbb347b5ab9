package node

import (
	"context"
	"crypto/ed25519"

	"github.com/revokd/revokd/cluster/replication"
)

// datagrams are the queues between the replica, gossipLoop and memberlist. A full queue drops, as the network may.
type datagrams struct {
	key ed25519.PrivateKey // of this run
	out chan []*replication.Datagram
	in  chan []byte
}

func newDatagrams() *datagrams {
	_, key, _ := ed25519.GenerateKey(nil) // crypto/rand never fails
	return &datagrams{key: key, out: make(chan []*replication.Datagram, 128), in: make(chan []byte, 512)}
}

func (q *datagrams) send(round []*replication.Datagram) {
	select {
	case q.out <- round:
	default:
	}
}

func (q *datagrams) arrived(message []byte) {
	select {
	case q.in <- message:
	default:
	}
}

// signer returns the public key for this node's datagrams, or nil if it has no gossip.
func (n *Node) signer() ed25519.PublicKey {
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

func (r *replicator) receiveDatagram(message []byte) {
	d, err := replication.ParseDatagram(message)
	if err != nil {
		return
	}
	var key ed25519.PublicKey
	r.mu.Lock()
	if r.core != nil && r.bytes <= maxUnwritten { // sessions pause too while the disk is that far behind
		key = r.core.Signer(d)
	}
	r.mu.Unlock()
	valid := d.Verify(key)
	if valid {
		r.step(replication.Gossiped{Datagram: d})
	}
}
