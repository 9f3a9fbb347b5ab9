package rpc

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/revokd/revokd/internal/server"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// maxTimestamp is the latest time that a Timestamp can hold, in Unix milliseconds.
const maxTimestamp = 253402300799999

// diagnose reports what each kind of logout would do to the given tokens. It revokes nothing.
func (f *Front) diagnose(ctx context.Context, r *server.Request, m *pb.DiagnoseRequest) (*pb.DiagnoseResponse, error) {
	d, err := f.writer.Diagnose(ctx, r.Call, m.GetTokens(), m.GetRefreshToken())
	if err != nil {
		return nil, err
	}

	answer := new(pb.DiagnoseResponse)
	for i, t := range d.Tokens {
		answer.Tokens = append(answer.Tokens, &pb.DiagnosedToken{
			Refresh: t.Refresh, Login: int32(t.LoginNumber), Key: t.KeyName,
			UserClaim: t.User.Claim, SessionClaim: t.Session.Claim,
			SessionRepeats: t.Session.Repeats, IdClaim: t.Token.Claim, IdRepeats: t.Token.Repeats,
			Endless: t.AcceptedUntil > maxTimestamp,
		})
		if t.AcceptedUntil > 0 && t.AcceptedUntil <= maxTimestamp {
			answer.Tokens[i].EndsAt = timestamppb.New(time.UnixMilli(t.AcceptedUntil))
		}
	}

	for _, l := range d.Logouts {
		answer.Logouts = append(answer.Logouts, &pb.DiagnosedLogout{
			Name: l.Name, Fails: l.Fails, Claims: l.ClaimNames, Revokes: l.RevokedTokens, LocksOut: l.LocksOut,
		})
	}
	for _, p := range d.Problems {
		answer.Problems = append(answer.Problems, &pb.Problem{Kind: p.Kind, Message: p.Message, Fix: p.Fix})
	}
	for _, n := range d.Notes {
		answer.Notes = append(answer.Notes, &pb.Note{Kind: n.Kind, Message: n.Message})
	}
	return answer, nil
}
