package admin

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/server/connectapi"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

func (f *Front) status(context.Context, *server.Request, *pb.StatusRequest) (*pb.StatusResponse, error) {
	return f.ownStatus(), nil
}

// ownStatus returns the status of this node.
func (f *Front) ownStatus() *pb.StatusResponse {
	st := f.node.Status()
	m := &pb.StatusResponse{
		Node: st.Name, Version: st.Version, Epoch: formatEpoch(st.Epoch), Ready: true,
		Durability: connectapi.Durability(st.Durability), Uptime: durationpb.New(st.Uptime), KeyId: st.KeyID.String(),
		Now: timestamppb.New(st.Wall), Guarded: timestamppb.New(st.Guarded), Clock: st.Clock,
		Records: int64(st.Table.Items), RecordsLimit: int64(st.Table.Limit),
		MemoryBytes: st.Table.Bytes, MemoryLimitBytes: st.Table.BytesLimit,
		LiveShapes: int32(st.Table.LiveShapes), LiveShapesLimit: revocation.MaxLiveShapes,
		BlocksEndingSoon: int64(st.Census.BlocksEnding), Dev: f.cfg.Dev, Issuers: f.cfg.Checker.Issuers(),
		SigningKeys: f.cfg.Verifier.KeyKinds(), Replication: &pb.ReplicationStatus{
			Voters: st.Voters, VotersNumber: st.VotersNumber, Votes: st.Votes,
			QuorumAge: ageProto(st.QuorumAge), AllAge: ageProto(st.AllAge),
			Behind: int64(st.Replication.Behind), Repaired: st.Replication.Repaired, Refused: st.Replication.Refused,
			Gossiped: new(st.Replication.Gossiped),
		},
	}

	for _, c := range f.cfg.Server.Health.List() {
		connectapi.AddCondition(m, c, "")
	}
	if text := f.cfg.ProviderLogouts(); text != "" {
		m.Notes = append(m.Notes, &pb.Note{Kind: "logouts", Message: text})
	}

	m.Store = &pb.StoreStatus{
		FilterBytes: st.Table.FilterBits / 8, FilterFalsePositiveRate: f.node.Table().FilterWrong(),
		Evicted: st.Table.Expired,
	}
	// The store reports the last second in which its next expiring record is still valid (the deadline). The eviction
	// is due one second later.
	if last := st.Table.MinDeadline; last != 0 {
		m.Store.NextEviction = timestamppb.New(time.Unix(int64(last)+1, 0))
	}

	for _, p := range f.node.Peers() {
		if p.Client {
			m.Replication.Clients++
		} else {
			m.Replication.Peers++
		}
	}

	if f.cfg.CertificateEnds != nil {
		m.CertificateEnds = timestamppb.New(f.cfg.CertificateEnds())
	}
	for _, k := range st.Keys {
		m.FingerprintKeys = append(m.FingerprintKeys, k.ID.String())
	}
	if j := st.Journal; j != nil {
		m.Journal = &pb.JournalStatus{Dir: st.JournalDir, Bytes: j.Bytes, Files: int64(j.Files), Cut: j.Cut}
		if j.Failed != nil {
			m.Journal.Error = j.Failed.Error()
		}
	}
	return m
}
