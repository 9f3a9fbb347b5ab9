package connectapi

import (
	"cmp"
	"errors"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/shared/wire"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

func timestamp(ms int64) *timestamppb.Timestamp { return timestamppb.New(time.UnixMilli(ms)) }

// Verdict converts a successful check to its response. An expired token becomes VERDICT_UNKNOWN with the cause
// "expired".
func Verdict(c *service.Checker, a *service.CheckResult) *pb.CheckResponse {
	m := &pb.CheckResponse{Age: durationpb.New(a.Verdict.Age)}
	switch a.Status {
	case service.Active:
		m.Verdict = pb.Verdict_VERDICT_ACTIVE
	case service.Revoked:
		m.Verdict = pb.Verdict_VERDICT_REVOKED
		m.Rule = Rule(a.Verdict.Rule)
	default:
		m.Verdict = pb.Verdict_VERDICT_UNKNOWN
		m.UnknownCause = a.Verdict.Cause.String()
		m.Hint = c.Hint(a)
	}
	return m
}

var ruleKinds = map[revocation.Class]pb.RuleKind{
	revocation.ClassDeny: pb.RuleKind_RULE_KIND_DENY, revocation.ClassIssuedBefore: pb.RuleKind_RULE_KIND_ISSUED_BEFORE,
	revocation.ClassBelow: pb.RuleKind_RULE_KIND_BELOW, revocation.ClassBlock: pb.RuleKind_RULE_KIND_BLOCK,
	revocation.ClassUnblock: pb.RuleKind_RULE_KIND_UNBLOCK, revocation.ClassKeep: pb.RuleKind_RULE_KIND_KEEP,
}

// Rule converts a rule to its protobuf message.
func Rule(r revocation.Rule) *pb.Rule {
	m := &pb.Rule{
		Kind: ruleKinds[r.Class], Reason: pb.Reason(r.Reason),
		ExpiresAt: timestamp(int64(r.ExpiresAt) * 1000),
	}
	if r.Shape != nil {
		m.Claims = r.Shape.Names
		m.Compared = r.Shape.Compared
	}

	switch since, known := r.Since(); {
	case r.Class == revocation.ClassBelow:
		m.Below = r.Value
	case r.Class == revocation.ClassIssuedBefore || r.Class == revocation.ClassKeep:
		m.IssuedBefore = timestamp(since)
	case known:
		m.Since = timestamp(since)
	}
	return m
}

// Explanation converts an explanation to its protobuf response.
func Explanation(c *service.Checker, e *service.Explanation) *pb.ExplainResponse {
	m := &pb.ExplainResponse{Verdict: Verdict(c, &e.CheckResult)}
	m.Verdict.Hint = cmp.Or(c.LockoutAdvice(e), m.Verdict.Hint)

	for _, s := range e.Steps {
		step := &pb.ExplainResponse_Step{
			Kind: ruleKinds[s.Class], Result: s.Result, ComparedClaim: s.ComparedClaim, Actor: int32(s.Actor),
		}
		if s.Result == revocation.StepMissingClaim {
			step.Result = wire.StepSkippedMissingClaim
		}
		if s.Shape != nil {
			step.Claims = s.Shape.Names
			step.Compared = s.Shape.Compared
		}
		if s.Found != nil {
			step.Found = Rule(*s.Found)
		}
		if s.HeldBy != nil {
			step.Held = Receipt(s.HeldBy)
		}
		m.Steps = append(m.Steps, step)
	}
	return m
}

var outcomeToProto = map[node.Outcome]pb.Outcome{
	node.OutcomeRevoked: pb.Outcome_OUTCOME_REVOKED, node.OutcomeAlreadyExpired: pb.Outcome_OUTCOME_ALREADY_EXPIRED,
	node.OutcomeCovered: pb.Outcome_OUTCOME_COVERED, node.OutcomeUnblocked: pb.Outcome_OUTCOME_UNBLOCKED,
	node.OutcomeWithdrawn: pb.Outcome_OUTCOME_WITHDRAWN,
}

// Outcome returns the protobuf enum for the outcome of a write.
func Outcome(r *service.Result) pb.Outcome { return outcomeToProto[r.Outcome] }

// Result converts the result of a successful write to its protobuf response.
func Result(r *service.Result) *pb.RevokeResponse {
	m := &pb.RevokeResponse{Outcome: Outcome(r)}
	if r.Rule.Class != 0 {
		m.Rule = Rule(r.Rule)
	}
	if r.UsableAfter != 0 {
		m.UsableAfter = timestamp(r.UsableAfter)
	}
	for _, n := range r.Notes() {
		m.Notes = append(m.Notes, &pb.Note{Kind: n.Kind, Message: n.Message})
	}
	return m
}

// Rehearsal converts the result of a dry run to its protobuf response.
func Rehearsal(r node.Rehearsal) *pb.RehearseResponse {
	m := &pb.RehearseResponse{
		Result: Result(&r.Result), ShapeLive: r.ShapeLive, ShapeRecords: r.ShapeRecords,
		ShapeRecordsEstimated: r.ShapeRecordsEstimated, Checks: int64(r.Checks.Checks),
		WouldRefuse:    int64(r.Checks.Refused),
		AlreadyRefused: int64(r.Checks.Already), Unclear: int64(r.Checks.Unclear),
	}
	if r.Checks.Checks > 0 {
		m.ChecksSince = timestamp(r.Checks.Since)
	}
	return m
}

// Durability returns the protobuf enum for d.
func Durability(d node.Durability) pb.Durability {
	if d == node.DurabilityMemory {
		return pb.Durability_DURABILITY_MEMORY
	}
	return pb.Durability_DURABILITY_DISK
}

// Written reports whether the call that returned r got as far as writing. Otherwise r is the zero Receipt.
func Written(r *service.Receipt) bool { return r.Ack != node.AckDefault }

// Receipt converts a receipt to its protobuf message.
func Receipt(r *service.Receipt) *pb.Receipt {
	m := &pb.Receipt{Durability: Durability(r.Durability), Confirmed: r.Confirmed, Unconfirmed: r.Unconfirmed}
	m.After = r.After
	for level, ack := range ackFromProto {
		if ack == r.Ack {
			m.Ack = level
		}
	}
	for _, p := range r.Positions {
		m.Positions = append(m.Positions, &pb.Position{Origin: uint64(p.Origin), Number: p.Number})
	}
	return m
}

// Unconfirmed reports whether err means that a write is durable here, but acknowledged by too few nodes.
func Unconfirmed(err error) bool { return errors.Is(err, node.ErrAck) }

// WriteError attaches details to the error of a write: the confirmation code if the caller must confirm the write, or
// the receipt if too few nodes have acknowledged it.
func WriteError(err error, r *service.Receipt) error {
	if asked, ok := errors.AsType[*service.ConfirmError](err); ok {
		return server.WithDetail(err, &pb.Confirmation{
			Code: asked.Code, ExpiresAt: timestamppb.New(asked.Ends), Effect: asked.Effect, Issuers: asked.Issuers,
			LiveRecords: int64(asked.LiveRecords), LiveShapes: int32(asked.LiveShapes),
		})
	}
	if Unconfirmed(err) {
		return server.WithDetail(err, Receipt(r))
	}
	return err
}
