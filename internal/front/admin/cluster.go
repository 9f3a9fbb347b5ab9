package admin

import (
	"context"
	"encoding/base64"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/revokd/revokd/cluster"
	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/server/connectapi"
	"github.com/revokd/revokd/internal/service"
	pb "github.com/revokd/revokd/proto/revokd/v1"
	rpc "github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// gossipMembers returns the node's member list, or an error if the node is not in a cluster.
func (f *Front) gossipMembers() (*cluster.Members, error) {
	if g := f.node.Gossip(); g != nil {
		return g, nil
	}
	return nil, node.ErrNoCluster
}

func (f *Front) listMembers(context.Context, *server.Request, *pb.MembersRequest) (*pb.MembersResponse, error) {
	g, err := f.gossipMembers()
	if err != nil {
		return nil, err
	}
	return f.describeMembers(g), nil
}

// describeMembers describes each member of the cluster. It combines the gossip member list g, the list of voters (the
// nodes that count for a quorum) and the statistics of the replication sessions.
func (f *Front) describeMembers(g *cluster.Members) *pb.MembersResponse {
	self := f.node.Status()
	st := f.node.Voters()
	m := &pb.MembersResponse{Voters: f.describeVoters()}
	peers := f.node.Peers()

	for _, p := range g.Members() {
		member := &pb.Member{
			Name: p.Name, GossipAddr: p.Addr.String(), ApiAddr: p.Meta.APIAddr, Version: p.Meta.Version,
			Status: p.Status.String(), State: p.Meta.State.String(), Self: p.Name == self.Name,
			Since: timestamppb.New(p.Since), Epoch: formatEpoch(p.Meta.Epoch),
		}
		if member.Self {
			member.Records = proto.Uint64(uint64(self.Table.Items))
		}
		for _, v := range st.Config.Voters {
			member.Voter = member.Voter || v.Name == p.Name
		}

		// The remaining fields are known only while this node has a replication session with the member.
		if i := slices.IndexFunc(peers, func(q node.Peer) bool { return q.Name == p.Name && !q.Client }); i >= 0 {
			q := peers[i]
			member.Connected = true
			member.Behind, member.Ahead = q.Behind, q.Ahead
			if q.Timed {
				member.Records = &q.Records
				member.Rtt = durationpb.New(q.RTT)
				member.ClockOffset = durationpb.New(q.Offset)
			}
			member.ViewAge = ageProto(q.ViewAge)
			member.AuditAge = ageProto(q.AuditAge)
			member.Lag = lagProto(q.Lag)
		}
		m.Members = append(m.Members, member)
	}

	// A voter counts for the majority even if gossip does not know it, so list it too.
	for _, v := range st.Config.Voters {
		if !slices.ContainsFunc(m.GetMembers(), func(p *pb.Member) bool { return p.GetName() == v.Name }) {
			m.Members = append(m.Members, &pb.Member{Name: v.Name, Status: "unseen", Voter: true})
		}
	}
	return m
}

// formatEpoch formats an epoch, the id of one run of a node, in hex.
func formatEpoch(epoch uint64) string { return fmt.Sprintf("%016x", epoch) }

// ageProto converts the time since a replica was last in sync. It returns nil for math.MaxInt64, which means never.
func ageProto(d time.Duration) *durationpb.Duration {
	if d == math.MaxInt64 {
		return nil
	}
	return durationpb.New(d)
}

func lagProto(l replication.Lag) *pb.Lag {
	p50, p99 := durationpb.New(l.Quantile(0.5)), durationpb.New(l.Quantile(0.99))
	return &pb.Lag{Count: l.Count, P50: p50, P99: p99, Last: durationpb.New(l.Last)}
}

func (f *Front) describeVoters() *pb.Voters {
	st := f.node.Voters()
	v := &pb.Voters{Number: st.Config.Number, Hash: strconv.FormatUint(st.Hash, 16)}
	v.Pending = strings.Join(st.Waits, "; ")
	for _, voter := range st.Config.Voters {
		v.Names = append(v.Names, voter.Name)
	}
	return v
}

func (f *Front) join(ctx context.Context, r *server.Request, m *pb.JoinRequest) (*pb.JoinResponse, error) {
	c := service.ClusterChange{Action: "join", Name: strings.Join(m.GetAddresses(), ",")}
	return &pb.JoinResponse{}, f.runAudited(ctx, r, c, func(context.Context) error {
		g, err := f.gossipMembers()
		switch {
		case err != nil:
			return err
		case len(m.GetAddresses()) == 0:
			const limit = "1 to 64 addresses of gossip: host:port, dns+name:port or dnssrv+name"
			return refusal.Bad("addresses", "missing", "", limit)
		}
		return refusal.InField("addresses", g.Join(m.GetAddresses()))
	})
}

func (f *Front) leave(ctx context.Context, r *server.Request, _ *pb.LeaveRequest) (*pb.LeaveResponse, error) {
	c := service.ClusterChange{Action: "leave"}
	return &pb.LeaveResponse{}, f.runAudited(ctx, r, c, func(ctx context.Context) error {
		g, err := f.gossipMembers()
		if err == nil {
			err = g.Leave(ctx)
		}
		if err == nil && f.cfg.Leave != nil {
			f.cfg.Leave()
		}
		return err
	})
}

func (f *Front) changeVoters(
	ctx context.Context, r *server.Request, m *pb.ChangeVotersRequest,
) (*pb.ChangeVotersResponse, error) {
	change := node.VoterChange{Add: m.GetAdd(), Remove: m.GetRemove(), AcceptLoss: m.GetAcceptLoss()}
	if change == (node.VoterChange{}) && r.Err == nil {
		r.Err = refusal.Bad("change", "missing", "", "one of add, remove, accept_loss with the name of a node")
	}
	c := service.ClusterChange{Action: changeFieldName(m), Name: change.Add + change.Remove + change.AcceptLoss}

	err := f.runAudited(ctx, r, c, func(ctx context.Context) error {
		limit, err := parseChangeTimeout(m.GetTimeout())
		if err != nil {
			return err
		}
		return f.node.ChangeVoters(ctx, change, limit)
	})
	return &pb.ChangeVotersResponse{Voters: f.describeVoters()}, err
}

// changeFieldName returns the name of the field that is set in the oneof "change" of a request, or "".
func changeFieldName(m proto.Message) string {
	r := m.ProtoReflect()
	if field := r.WhichOneof(r.Descriptor().Oneofs().ByName("change")); field != nil {
		return string(field.Name())
	}
	return ""
}

// parseChangeTimeout validates and converts the field timeout of a request to change voters or keys. If the field is
// unset, it returns 0, which selects the default.
func parseChangeTimeout(d *durationpb.Duration) (time.Duration, error) {
	return connectapi.Duration("timeout", d, time.Minute)
}

// newCouncil returns a [cluster.Council], which coordinates changes that involve all members through their APIs.
func (f *Front) newCouncil() (*cluster.Council, error) {
	g, err := f.gossipMembers()
	if err != nil {
		return nil, err
	}
	c := &cluster.Council{
		Members: g, Logger: f.cfg.Server.Logger, Voters: func() []string { return f.describeVoters().GetNames() },
		Seen: func(name string) cluster.Seen { return memberState(f.describeMembers(g), name) },
	}
	if f.cfg.Peer != nil {
		c.Peer = func(m cluster.Member) cluster.Peer { return peerClient{f.cfg.Peer(m)} }
	}
	return c, nil
}

// peerClient implements [cluster.Peer] over another member's API.
type peerClient struct {
	api rpc.ClusterServiceClient
}

func (p peerClient) Seen(ctx context.Context, name string) (cluster.Seen, error) {
	res, err := p.api.Members(ctx, connect.NewRequest(&pb.MembersRequest{}))
	if err != nil {
		return cluster.Seen{}, err
	}
	return memberState(res.Msg, name), nil
}

func (p peerClient) Forget(ctx context.Context, name string) error {
	_, err := p.api.Forget(ctx, connect.NewRequest(&pb.ForgetRequest{Name: name, Local: true}))
	return err
}

func (p peerClient) Keys(ctx context.Context, c cluster.KeyChange) ([]string, error) {
	req := &pb.GossipKeysRequest{Local: true}
	switch {
	case c.Install != nil:
		req.Change = &pb.GossipKeysRequest_Install{Install: base64.StdEncoding.EncodeToString(c.Install)}
	case c.Use != "":
		req.Change = &pb.GossipKeysRequest_Use{Use: c.Use}
	case c.Remove != "":
		req.Change = &pb.GossipKeysRequest_Remove{Remove: c.Remove}
	}

	res, err := p.api.GossipKeys(ctx, connect.NewRequest(req))
	if err != nil || len(res.Msg.GetNodes()) == 0 {
		return nil, err
	}
	return res.Msg.GetNodes()[0].GetIds(), nil
}

// memberState extracts the state of the named member from a member list.
func memberState(m *pb.MembersResponse, name string) cluster.Seen {
	seen := cluster.Seen{Voter: slices.Contains(m.GetVoters().GetNames(), name)}
	for _, p := range m.GetMembers() {
		if p.GetName() == name {
			seen.Status = p.GetStatus()
			seen.Connected = p.GetConnected()
		}
	}
	return seen
}

// forget removes a member that is gone from the member lists of all nodes, or only of this node if m.Local is set.
func (f *Front) forget(ctx context.Context, r *server.Request, m *pb.ForgetRequest) (*pb.ForgetResponse, error) {
	answer := &pb.ForgetResponse{Nodes: []string{f.node.Status().Name}}
	c := service.ClusterChange{Action: "forget", Name: m.GetName()}
	return answer, f.runAudited(ctx, r, c, func(ctx context.Context) error {
		council, err := f.newCouncil()
		switch {
		case err != nil:
		case m.GetName() == "":
			err = refusal.Bad("name", "missing", "string", "the name of a member")
		// Another node coordinates this removal, and has already checked that all members agree.
		case m.GetLocal():
			err = council.ForgetHere(m.GetName())
		default:
			answer.Nodes, err = council.Forget(ctx, m.GetName())
		}
		return err
	})
}

// serveIdentity returns the fingerprint key and the issuer policy, which a replica needs to check tokens. A development
// node adds the key of its token issuer. A server on loopback without TLS gives all this to any caller, because such
// callers can check every token anyway.
func (f *Front) serveIdentity(
	_ context.Context, r *server.Request, q *pb.IdentityRequest,
) (*pb.IdentityResponse, error) {
	// If the request lists ids of signing keys, answer only which of those keys have verified a token on this node.
	// That is no secret: the caller could also find it out by checking forged tokens.
	if ids := q.GetUnverified(); len(ids) > 0 {
		return &pb.IdentityResponse{Verified: f.cfg.Verifier.WhichVerified(ids)}, nil
	}
	if f.cfg.Identity == nil {
		return nil, refusal.ErrNoIdentity
	}

	m := f.cfg.Identity()
	policy, err := f.node.PolicyJSON()
	if err != nil {
		return nil, err
	}
	m.Policy = policy
	m.Slack = durationpb.New(f.node.Slack())

	// Do not send the digests of the node's settings to client replicas. The digests cover JWT secrets and are keyed
	// with the fingerprint key. A replica has that key, so it could test guesses of a secret against them.
	if r.Caller == nil || r.Caller.Admin {
		m.Digests = f.node.Digests()
	}

	if ring := f.node.Table().Ring(); !ring.Single() {
		if m.Ring, err = ring.MarshalBinary(); err != nil {
			return nil, err
		}
	}
	return m, nil
}
