package rpc

import (
	"cmp"
	"context"
	"strings"

	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/server/connectapi"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/shared/wire"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// adapterVerified reports whether this node is to rely on [wire.HeaderVerifiedIfKeyless] for the token in a field.
func (f *Front) adapterVerified(r *server.Request, field string) bool {
	for _, line := range r.Header[wire.HeaderVerifiedIfKeyless] {
		for name := range strings.SplitSeq(line, ",") {
			if strings.TrimSpace(name) == field {
				return f.checker.Keyless()
			}
		}
	}
	return false
}

// toCheckRequest converts a check from the API's form to the service's.
func toCheckRequest(r *server.Request, m *pb.CheckRequest) (q service.CheckRequest, err error) {
	if q.Freshness, err = connectapi.Freshness(m); err != nil {
		return q, err
	}
	q.After, q.Caller = r.Header[server.HeaderAfter], r.Caller

	switch m.GetSubject().(type) {
	case *pb.CheckRequest_Token:
		q.Token, q.Verified = m.GetToken(), m.GetVerified()
		return q, nil
	case *pb.CheckRequest_Payload:
		q.Claims, err = revocation.ParseClaims(m.GetPayload())
	case *pb.CheckRequest_Claims:
		q.Claims, err = claimsOf(m.GetClaims())
	default:
		err = refusal.Bad("token", "missing", "", "a token, claims or a payload")
	}

	q.Message = m
	if err == nil && m.KeyId != nil {
		q.Claims.SetHeaderKID(m.GetKeyId())
	}
	return q, err
}

func revokeRequests(items []*pb.RevokeRequest) []service.WriteRequest {
	requests := make([]service.WriteRequest, len(items))
	for i, m := range items {
		requests[i] = revokeRequest(m)
	}
	return requests
}

// revokeRequest converts a revocation from the API's form to the service's. If m is invalid, the error is put in the
// field Err of the result instead of being returned, so that the request still reaches the service and its audit log.
func revokeRequest(m *pb.RevokeRequest) (o service.WriteRequest) {
	switch m.GetTarget().(type) {
	case *pb.RevokeRequest_Token:
		o.Target = service.ByToken
		o.Token, o.Verified = m.GetToken(), m.GetVerified()
	case *pb.RevokeRequest_Match, *pb.RevokeRequest_Who:
		o = connectapi.Named(m.GetMatch(), m.GetWho())
	}

	var errs [4]error
	o.Endless = m.GetEndless()
	o.Attachment, errs[3] = connectapi.AttachmentOf(m.GetAttachment())
	o.IssuedBefore, errs[0] = connectapi.Millis("issued_before", m.GetIssuedBefore())
	o.ExpiresAt, errs[1] = connectapi.Millis("expires_at", m.GetExpiresAt())
	o.Scope, errs[2] = scopeOf(m.GetScope())
	o.Err = cmp.Or(setReasonAndComment(&o, m.GetReason(), m.GetComment()), cmp.Or(errs[:]...), o.Err)

	if b := m.GetBelow(); b != nil {
		o.Below = &revocation.Below{Claim: b.GetClaim(), Value: b.GetValue()}
	}
	if m.GetKeep() != nil {
		o.Exemptions = append(o.Exemptions, exemptionOf(m.GetKeep()))
	}
	for _, k := range m.GetKeeps() {
		o.Exemptions = append(o.Exemptions, exemptionOf(k))
	}
	return o
}

func scopeOf(s pb.Scope) (service.Scope, error) {
	switch s {
	case pb.Scope_SCOPE_UNSPECIFIED:
		return service.ScopeDefault, nil
	case pb.Scope_SCOPE_TOKEN:
		return service.ScopeToken, nil
	case pb.Scope_SCOPE_SESSION:
		return service.ScopeSession, nil
	case pb.Scope_SCOPE_SUBJECT:
		return service.ScopeUser, nil
	}
	return 0, refusal.Bad("scope", "out_of_range", "integer", "SCOPE_TOKEN, SCOPE_SESSION or SCOPE_SUBJECT")
}

func exemptionOf(m *pb.Keep) service.Exemption {
	switch k := m.GetKept().(type) {
	case *pb.Keep_Token:
		return service.Exemption{Kind: service.ExemptToken, Value: k.Token, Verified: m.GetVerified()}
	case *pb.Keep_Session:
		return service.Exemption{Kind: service.ExemptSession, Value: k.Session}
	case *pb.Keep_Jti:
		return service.Exemption{Kind: service.ExemptJTI, Value: k.Jti}
	}
	return service.Exemption{}
}

func blockRequest(m *pb.BlockRequest) service.WriteRequest {
	o := connectapi.Named(m.GetMatch(), m.GetWho())
	until, err := connectapi.Millis("expires_at", m.GetExpiresAt())
	o.Action = revocation.Block
	o.ExpiresAt = until
	o.Err = cmp.Or(o.Err, setReasonAndComment(&o, m.GetReason(), m.GetComment()), err)
	return o
}

func unblockRequest(m *pb.UnblockRequest) service.WriteRequest {
	o := connectapi.Undone(m)
	o.Action = revocation.Unblock
	o.Err = cmp.Or(o.Err, setReasonAndComment(&o, m.GetReason(), m.GetComment()))
	return o
}

func (f *Front) withdrawRequest(ctx context.Context, m *pb.WithdrawRequest) service.WriteRequest {
	o := connectapi.Undone(m)
	switch {
	case m.GetToken() == "":
	case m.GetMatch() != nil, m.GetWho() != nil, len(m.GetRecords()) > 0, m.GetRemains() != nil:
		o.Err = refusal.Bad("token", "conflict", "", "a token takes no match, who, records or threshold")
	default:
		o = f.writer.WithdrawalRequest(ctx, m.GetToken())
	}

	o.Action = revocation.Withdraw
	o.Comment = m.GetComment()
	switch r := m.GetRemains().(type) {
	case *pb.WithdrawRequest_Below:
		o.Below = &revocation.Below{Claim: r.Below.GetClaim(), Value: r.Below.GetValue()}
	case *pb.WithdrawRequest_NoThreshold:
		o.Below = &revocation.Below{Claim: r.NoThreshold, Value: revocation.NoThreshold}
	}
	return o
}

func (f *Front) dryRunRequest(ctx context.Context, m *pb.RehearseRequest) service.WriteRequest {
	switch r := m.GetRequest().(type) {
	case *pb.RehearseRequest_Revoke:
		return revokeRequest(r.Revoke)
	case *pb.RehearseRequest_Block:
		return blockRequest(r.Block)
	case *pb.RehearseRequest_Unblock:
		return unblockRequest(r.Unblock)
	case *pb.RehearseRequest_Withdraw:
		return f.withdrawRequest(ctx, r.Withdraw)
	}
	return service.WriteRequest{
		Err: refusal.Bad("request", "missing", "", "a revoke, a block, an unblock or a withdraw"),
	}
}

// setReasonAndComment sets the reason and comment of o. The protobuf enum and revocation.Reason use the same
// numbers, which TestReasonsAreTheSame checks.
func setReasonAndComment(o *service.WriteRequest, reason pb.Reason, comment string) error {
	o.Comment = comment
	if _, ok := pb.Reason_name[int32(reason)]; !ok {
		return refusal.Bad("reason", "out_of_range", "integer", "a reason of the closed list")
	}
	o.Reason = revocation.Reason(reason)
	return nil
}
