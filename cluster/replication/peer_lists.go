package replication

import (
	"cmp"
	"slices"
)

// clientList holds the sessions with clients, sorted by id.
type clientList struct {
	list   []*peer
	visits int // the clients that loops have visited, by which tests hold the cost of a step constant
}

// visit returns all clients. Only a step that has something to send to all of them, or a rare one, may call it.
func (l *clientList) visit() []*peer {
	l.visits += len(l.list)
	return l.list
}

// allPeers returns a new list of the nodes and the clients, sorted by id. The rule of [clientList.visit] applies.
func (r *Replica) allPeers() []*peer {
	list := slices.Concat(r.nodePeers, r.clientPeers.visit())
	slices.SortFunc(list, comparePeers)
	return list
}

// listPeer adds p to the nodes or to the clients.
func (r *Replica) listPeer(p *peer) {
	list := r.listOf(p)
	*list = insertSorted(*list, p, comparePeers)
}

func (r *Replica) unlistPeer(p *peer) {
	list := r.listOf(p)
	*list = deleteSorted(*list, p)
}

func (r *Replica) listOf(p *peer) *[]*peer {
	if p.client {
		return &r.clientPeers.list
	}
	return &r.nodePeers
}

// deleteSorted removes p from a list that is sorted by id, if it is there.
func deleteSorted(list []*peer, p *peer) []*peer {
	if i, found := slices.BinarySearchFunc(list, p, comparePeers); found {
		return slices.Delete(list, i, i+1)
	}
	return list
}

func comparePeers(a, b *peer) int { return cmp.Compare(a.id, b.id) }
