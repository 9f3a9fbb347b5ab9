package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/revokd/revokd/internal/notready"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/server/connectapi"
	"github.com/revokd/revokd/node"
	pb "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/revocation"
)

func (f *Front) status(context.Context, *server.Request, *pb.StatusRequest) (*pb.StatusResponse, error) {
	return f.ownStatus(), nil
}

func (f *Front) ownStatus() *pb.StatusResponse {
	st, waiting := f.node.Status(), f.cfg.Server.WaitingFor()
	m := &pb.StatusResponse{
		Node: st.Name, Version: st.Version, Epoch: epochAnswer(st.Epoch), Ready: len(waiting) == 0, WaitingFor: waiting,
		Durability: connectapi.Durability(st.Durability), Uptime: durationpb.New(st.Uptime), KeyId: st.KeyID.String(),
		Now: timestamppb.New(st.Wall), Guarded: timestamppb.New(st.Guarded), Clock: st.Clock,
		Records: int64(st.Table.Items), RecordsLimit: int64(st.Table.Limit),
		MemoryBytes: st.Table.Bytes, MemoryLimitBytes: st.Table.BytesLimit,
		LiveShapes: int32(st.Table.LiveShapes), LiveShapesLimit: revocation.MaxLiveShapes,
		BlocksEndingSoon: int64(st.Census.BlocksEnding), Dev: f.cfg.Dev, Issuers: f.cfg.Checker.Issuers(),
		SigningKeys: f.cfg.Verifier.KeyKinds(), Notes: f.notes(st), Replication: &pb.ReplicationStatus{
			Voters: st.Voters, VotersNumber: st.VotersNumber, Votes: st.Votes,
			QuorumAge: ageAnswer(st.QuorumAge), AllAge: ageAnswer(st.AllAge),
			Behind: int64(st.Replication.Behind), Repaired: st.Replication.Repaired, Refused: st.Replication.Refused,
			Gossiped: new(st.Replication.Gossiped),
		},
	}
	for _, r := range notready.OfNode(f.node) {
		m.NotReadyReasons = append(m.NotReadyReasons,
			&pb.NotReadyReason{Message: r.Message, Code: r.Code, Names: r.Names})
	}
	m.Store = &pb.StoreStatus{
		FilterBytes: st.Table.FilterBits / 8, FilterFalsePositiveRate: f.node.FilterWrong(), Evicted: st.Table.Expired,
	}
	if last := st.Table.MinDeadline; last != 0 { // a record is live through the second of its deadline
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

// notes returns the warnings that the status shows to an operator.
func (f *Front) notes(st node.Status) []*pb.Note {
	var notes []*pb.Note
	add := func(kind, format string, args ...any) {
		notes = append(notes, &pb.Note{Kind: kind, Message: fmt.Sprintf(format, args...)})
	}
	for _, k := range f.cfg.Verifier.Keys() {
		of := ""
		if k.Issuer != "" {
			of = " of " + k.Issuer
		}
		switch {
		case k.Err != "" && k.Keys == 0:
			add("keys", "the keys%s cannot be read, so tokens cannot be verified: %s", of, k.Err)
		case k.Err != "":
			add("keys", "the keys%s cannot be read again, so the last good ones are in use: %s", of, k.Err)
		}
		if k.NoneVerified {
			add("keys", "the signing keys%s have rejected many tokens and verified none: "+
				"configure the key that the tokens are signed with, and nothing around it", of)
		}
		if k.ShortSecret {
			add("short_secret", "a secret%s is shorter than 32 bytes: "+
				"anybody who has a token can try to guess it, and could then forge tokens", of)
		}
		if k.WithoutTLS {
			add("keys_without_tls", "the keys%s are fetched without TLS: "+
				"anybody who can change traffic in this network can forge tokens", of)
		}
		if k.SeveralHosts {
			add("several_hosts", "tokens name issuers at several hosts. If the hosts have separate users, "+
				"a revocation of user 1 affects user 1 of each. Use a file with --issuers to keep them apart")
		}
	}
	for _, text := range f.node.Differences() {
		add("settings", "%s", text)
	}
	for _, text := range f.node.LifetimeWarnings() {
		add("lifetime", "%s", text)
	}
	for _, text := range f.cfg.Writer.Warnings() {
		add("logouts_failing", "%s", text)
	}
	f.cfg.Notes(add)
	if list := f.forAllIssuers(st); len(list) > 0 {
		add("all_issuers", "revocations without an issuer apply to all issuers. There are some for these claims: %s",
			strings.Join(list, "; "))
	}
	if st.EarlierClients > 0 {
		add(revocation.NoteEarlierClient, "%d Go services have a client of an earlier release: "+
			"they may accept revoked tokens that have no sub, no jti or no iss", st.EarlierClients)
	}
	return notes
}

// forAllIssuers describes the live revocations that name no issuer, if the node has several issuers. Such a revocation,
// perhaps written when there was only one, now affects the user with that id at every issuer.
func (f *Front) forAllIssuers(st node.Status) (list []string) {
	if policy := f.node.Policy(); policy.Together || len(policy.IssuerNames()) < 2 {
		return nil
	}
	for _, k := range st.Census.Kinds {
		if names := k.Shape.Names; k.Class.Revokes() && len(names) > 0 && !slices.Contains(names, "iss") {
			until := time.Unix(int64(k.Until), 0).UTC().Format(time.DateOnly)
			claims := strings.Join(names, " and ")
			list = append(list, fmt.Sprintf("%s (records: %d, until %s)", claims, k.Records, until))
		}
	}
	return list
}
