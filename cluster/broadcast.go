package cluster

import (
	"math/rand/v2"
	"slices"
	"sync/atomic"

	"github.com/hashicorp/memberlist"
)

const (
	maxMessageSize = 1024 // size of the largest broadcast, in bytes
	fanout         = 8    // number of members that get a broadcast at once; the others get it in gossip rounds
	burstCopies    = 3    // how often each message is sent when Broadcast is given several
)

// maxFramedSize is the size of the largest broadcast with memberlist's framing: 2 bytes for the header of a compound
// (multi-part) message, 2 for the length of its only part, and 1 for that part's type.
const maxFramedSize = 2 + 2 + 1 + maxMessageSize

// SetRecipients names the members to which Broadcast and Relay send messages. There are none by default, because a node
// without [Config.OnMessage] would count each message as malformed. The caller must not modify names afterwards.
func (m *Members) SetRecipients(names []string) { m.table.recipients.Store(&names) }

// Broadcast immediately sends messages of at most 1024 bytes each to up to eight recipients. It also gossips the last
// of the messages, like [Members.Relay]. Messages may be lost, repeated and reordered.
func (m *Members) Broadcast(messages ...[]byte) {
	select {
	case <-m.started:
	default:
		return
	}

	to := slices.DeleteFunc(m.table.list(), func(p Member) bool { return p.Status == Left || !m.table.sendsTo(p.Name) })
	rand.Shuffle(len(to), func(i, j int) { to[i], to[j] = to[j], to[i] })

	// Gossip rounds repeat only the last message. Sending copies protects the earlier ones against packet loss.
	if len(messages) > 1 {
		messages = slices.Repeat(messages, burstCopies)
	}
	for _, message := range messages {
		for _, p := range to[:min(len(to), fanout)] {
			node := &memberlist.Node{Name: p.Name, Addr: p.Addr.Addr().AsSlice(), Port: p.Addr.Port()}
			_ = m.memberlist.SendBestEffort(node, message) // callers must expect lost messages anyway
		}
		m.Relay(m.cfg.Name, message)
	}
}

// Relay queues a message that originates from the named node, to be sent to random recipients in the next gossip
// rounds. It replaces any queued message from the same node. Relay keeps the slice, and does not block.
func (m *Members) Relay(node string, message []byte) {
	m.table.queue.QueueBroadcast(&broadcast{node, message})
}

// broadcasts is the part of memberlist's delegate that handles user messages.
type broadcasts struct {
	queue      memberlist.TransmitLimitedQueue // the latest message of each node, until it was gossiped often enough
	recipients atomic.Pointer[[]string]        // names of the members that get broadcasts; never nil after init
	deliver    func([]byte)                    // Config.OnMessage
}

func (b *broadcasts) init(deliver func([]byte)) {
	b.deliver = deliver
	b.recipients.Store(new([]string))
	b.queue.RetransmitMult = memberlist.DefaultLANConfig().RetransmitMult
	b.queue.NumNodes = func() int { return len(*b.recipients.Load()) + 1 }

	// Work around a bug in memberlist's queue: whenever it is empty for a moment, it restarts its message ids, and may
	// then drop one of two messages with the same id and length. This dummy message is too large ever to be sent, so
	// the queue is never empty.
	b.queue.QueueBroadcast(&broadcast{"/", make([]byte, 2*maxMessageSize)})
}

// NotifyMsg delivers a received message. It passes a copy, because the original keeps a buffer of 64 KiB alive.
func (b *broadcasts) NotifyMsg(message []byte) { b.deliver(slices.Clone(message)) }

// GetBroadcasts returns the messages for one packet.
func (b *broadcasts) GetBroadcasts(overhead, limit int) [][]byte {
	return b.queue.GetBroadcasts(overhead, limit)
}

func (b *broadcasts) sendsTo(name string) bool { return slices.Contains(*b.recipients.Load(), name) }

// broadcast is a queued message, with the node that it originates from. It is a [memberlist.NamedBroadcast], so the
// queue keeps only the latest message of each node.
type broadcast struct {
	node    string
	message []byte
}

func (b *broadcast) Name() string                          { return b.node }
func (b *broadcast) Message() []byte                       { return b.message }
func (b *broadcast) Invalidates(memberlist.Broadcast) bool { return false }
func (b *broadcast) Finished()                             {}
