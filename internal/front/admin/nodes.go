package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/revokd/revokd/cluster"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/server"
	pb "github.com/revokd/revokd/proto/revokd/v1"
	rpc "github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// nodeTimeout limits a call to another node.
const nodeTimeout = 2 * time.Second

// memberReply is the result of a call to another node.
type memberReply[T any] struct {
	node   string
	answer T
	err    error
}

// memberCall makes one call to the named member.
type memberCall[T any] func(ctx context.Context, name string, api rpc.ClusterServiceClient) (T, error)

// callOtherMembers calls all other members concurrently, except those that have left. Dead members get an error without
// a call.
func callOtherMembers[T any](ctx context.Context, f *Front, call memberCall[T]) []memberReply[T] {
	g := f.node.Gossip()
	if g == nil || f.cfg.Peer == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()

	var list []memberReply[T]
	members := g.Members()
	self := f.node.Status().Name
	for _, m := range members {
		if m.Name != self && m.Status != cluster.Left {
			list = append(list, memberReply[T]{node: m.Name})
		}
	}

	var asking sync.WaitGroup
	for i := range list {
		one := &list[i]
		api, err := f.memberClient(one.node)
		one.err = err
		if err == nil {
			asking.Go(func() { one.answer, one.err = call(ctx, one.node, api) })
		}
	}
	asking.Wait()
	return list
}

// withAbsentVoters adds an error to replies for each other voter that was not called: it has shut down, or this node
// has not met it since its own start.
func withAbsentVoters[T any](f *Front, replies []memberReply[T]) []memberReply[T] {
	self := f.node.Status().Name
	for _, v := range f.node.Voters().Config.Voters {
		if v.Name != self && !slices.ContainsFunc(replies, func(r memberReply[T]) bool { return r.node == v.Name }) {
			err := refusal.Because(refusal.ErrSilent, "it is stopped, or cannot be reached")
			replies = append(replies, memberReply[T]{node: v.Name, err: err})
		}
	}
	return replies
}

// memberClient returns an API client for another member, or an error if that member is dead or has left.
func (f *Front) memberClient(name string) (rpc.ClusterServiceClient, error) {
	g, err := f.gossipMembers()
	if err != nil {
		return nil, err
	}

	for _, m := range g.Members() {
		switch {
		case m.Name != name:
		case m.Status == cluster.Dead || m.Status == cluster.Left || f.cfg.Peer == nil:
			return nil, refusal.Because(refusal.ErrSilent, "the other nodes have lost contact with it")
		default:
			return f.cfg.Peer(m), nil
		}
	}
	return nil, refusal.Bad("node", "missing", "string", "the name of a member")
}

// failureReason explains to an operator why a call to another node has failed.
func failureReason(err error) string {
	if r := refusal.Of(err); r.Cause == refusal.ErrSilent && r.Limit != "" {
		return r.Limit
	}

	switch connect.CodeOf(err) {
	case connect.CodeUnimplemented:
		return "it runs an earlier release"
	case connect.CodeDeadlineExceeded:
		return fmt.Sprintf("no answer within %s", nodeTimeout)
	case connect.CodePermissionDenied, connect.CodeUnauthenticated:
		return "it does not accept the certificate of this node"
	}
	return "it cannot be reached"
}

// listNodes returns the status of this node and of all others.
func (f *Front) listNodes(ctx context.Context, _ *server.Request, req *pb.NodesRequest) (*pb.NodesResponse, error) {
	own := f.ownStatus()
	m := &pb.NodesResponse{Nodes: []*pb.NodeStatus{{Name: own.GetNode(), Status: own}}}
	if req.GetFollowers() {
		m.Nodes[0].Followers = f.followers()
	}
	if req.GetLocal() {
		return m, nil
	}

	for _, other := range callOtherMembers(ctx, f, statusCall(req.GetFollowers())) {
		if other.err != nil {
			other.answer = &pb.NodeStatus{Error: failureReason(other.err)}
		}
		other.answer.Name = other.node
		m.Nodes = append(m.Nodes, other.answer)
	}
	return m, nil
}

// followers lists the client replicas and libraries that follow this node, who has delayed its writes, and which
// credentials have short leases.
func (f *Front) followers() *pb.Followers {
	all := &pb.Followers{NodeLacksLease: !f.node.Leased()}
	isListed := make(map[[3]string]bool)
	for _, one := range f.node.Followers() {
		isListed[[3]string{one.Name, one.Address, one.Credential}] = true
		m := &pb.Follower{
			Name: replaceUnprintable(one.Name), Version: replaceUnprintable(one.Version),
			Address: one.Address, Credential: one.Credential,
			ViewAge: ageProto(one.ViewAge), Library: one.Library, Leased: one.Leased, Limit: one.Limit,
		}
		if !one.Library {
			m.Connected = durationpb.New(one.Connected)
		}
		all.List = append(all.List, m)
	}

	for _, h := range f.node.SlowHolders() {
		lease := "ended"
		if h.Left > 0 {
			lease = "held"
		} else if h.Term.Length == 0 && isListed[[3]string{h.Name, h.Address, h.Credential}] {
			lease = "withheld"
		}
		all.Slow = append(all.Slow, &pb.SlowHolder{
			Kind: h.Kind(), Name: replaceUnprintable(h.Name), Address: h.Address, Credential: h.Credential,
			Delays: h.Delays.Count, Expired: h.Delays.Expired, Lease: lease,
			Longest: durationpb.New(h.Delays.Longest), SinceLast: durationpb.New(h.SinceDelay),
		})
	}

	for _, l := range f.node.Lapses() {
		all.Lapses = append(all.Lapses, &pb.Lapse{
			Credential: replaceUnprintable(l.Credential), Since: durationpb.New(l.Since),
			Name: replaceUnprintable(l.Name), Address: l.Address,
		})
	}
	return all
}

// replaceUnprintable replaces unprintable characters in a string that a client has supplied. A single byte of invalid
// UTF-8 would make the whole protobuf response invalid.
func replaceUnprintable(text string) string {
	return strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return unicode.ReplacementChar
		}
		return r
	}, text)
}

// statusCall returns a call that fetches a member's status. If followers is true, the status also lists the client
// replicas that are connected to that member.
func statusCall(followers bool) memberCall[*pb.NodeStatus] {
	return func(ctx context.Context, _ string, api rpc.ClusterServiceClient) (*pb.NodeStatus, error) {
		res, err := api.Nodes(ctx, connect.NewRequest(&pb.NodesRequest{Local: true, Followers: followers}))
		if err != nil || len(res.Msg.GetNodes()) != 1 {
			return nil, errors.Join(refusal.ErrSilent, err)
		}
		return res.Msg.GetNodes()[0], nil
	}
}
