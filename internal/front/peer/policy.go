package peer

import (
	"errors"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/node"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// maxRepeatedPolicy is the size of the largest policy that shares a message with frames. Clients fetch a larger one.
const maxRepeatedPolicy = replication.MaxMessage / 2

var errLargePolicy = errors.New("the policy has outgrown the stream: reconnect, to fetch it")

// greeting returns the first message of a session. For a client it includes the issuer policy. The client would
// otherwise have to fetch that over a second connection, which a load balancer might route to another node.
func (f *Front) greeting(peer node.SessionPeer) *pb.ExchangeMessage {
	policy, err := f.node.PolicyJSON()
	if !peer.Client || err != nil || len(policy) > replication.MaxMessage {
		return &pb.ExchangeMessage{} // a client then fetches the policy itself
	}
	return &pb.ExchangeMessage{
		Policy: policy, KeyId: uint64(f.node.Table().Ring().Name()), TakesRequests: len(policy) <= maxRepeatedPolicy,
	}
}

// repeatPolicy makes one of the next messages carry the policy.
func (e *session) repeatPolicy() error {
	m := e.front.greeting(node.SessionPeer{Client: true})
	if !m.GetTakesRequests() {
		return connect.NewError(connect.CodeUnavailable, errLargePolicy)
	}
	e.duePolicy.Store(m)
	return nil
}

// message wraps frames for the stream, with the policy if that is due and fits.
func (e *session) message(frames []byte) *pb.ExchangeMessage {
	if e.duePolicy.Load() == nil || len(frames) > replication.MaxMessage-maxRepeatedPolicy {
		return &pb.ExchangeMessage{Frames: frames}
	}
	m := e.duePolicy.Swap(nil)
	m.Frames = frames
	return m
}
