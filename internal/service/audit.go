package service

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/revokd/revokd/internal/admission"
	"github.com/revokd/revokd/internal/audit"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/node"
	"github.com/revokd/revokd/revocation"
)

// Ready returns an error if writes are being refused because the audit log cannot be written.
func (w *Writer) Ready() error {
	if w.cfg.Audit == nil || w.cfg.AuditFailOpen || w.cfg.Audit.Failed() == nil {
		return nil
	}
	return refusal.ErrAudit
}

// auditPatience limits the wait for a write to the audit log. diskPatience replaces it once the journal's disk has
// failed: the audit log may hang on the same disk, and the caller needs its time for another node.
const (
	auditPatience = 10 * time.Second
	diskPatience  = 250 * time.Millisecond
)

// append writes n lines to the audit log, even if ctx is canceled. After an error the caller must not acknowledge the
// operation.
func (w *Writer) append(ctx context.Context, n int, line func(i int, e *audit.Event)) error {
	if w.cfg.Audit == nil {
		return nil
	}
	patience := auditPatience
	if w.node.DiskFailed() {
		patience = diskPatience
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), patience)
	defer cancel()
	if err := w.cfg.Audit.AppendEach(ctx, n, line); err != nil && !w.cfg.AuditFailOpen {
		return refusal.ErrUnaudited
	}
	return nil
}

// record writes an audit line for each order of a job, or one line if the job has no order.
func (w *Writer) record(ctx context.Context, j *job, event string) error {
	if errors.Is(j.err, errApart) {
		return nil // the orders are retried one by one, and audited then
	}
	line := func(i int, e *audit.Event) {
		if j.calls != nil {
			begin(e, event, j.calls[i])
			e.Item = j.options.FirstItem
		} else {
			begin(e, event, j.by)
			if j.options.FirstItem > 0 && len(j.orders) > 0 {
				e.Item = j.options.FirstItem + i
			}
		}
		if len(j.orders) == 0 {
			if event == "rehearsal" {
				e.Outcome = "done"
			}
			failed(e, j.err)
			return
		}
		describe(e, &j.orders[i])
		j.describeResult(e, i)
	}
	if j.by.Untrusted && len(j.orders) > 0 {
		return w.recordForUntrusted(ctx, j, line)
	}
	return w.append(ctx, max(1, len(j.orders)), line)
}

func begin(e *audit.Event, event string, by *Call) {
	e.Kind, e.Method, e.Request, e.From = event, by.Method, by.ID, by.From
	if by.Caller != nil {
		e.Who, e.Role = by.Caller.String(), string(by.Caller.Role)
	}
}

// describe fills in the fields of an audit event that describe an order. It truncates the comment, because the order
// may have been refused for its length.
func describe(e *audit.Event, o *WriteRequest) {
	switch {
	case o.Target != ByToken && o.Target != ByLogout, o.Reported && o.Scope == ScopeDefault:
		e.Target = "match"
	case o.Scope == ScopeSession:
		e.Target = "session"
	case o.Scope == ScopeUser:
		e.Target = "subject"
	default:
		e.Target = "token"
	}
	switch o.Action {
	case revocation.Block:
		e.Rule = revocation.ClassBlock.String()
	case revocation.Unblock:
		e.Rule = revocation.ClassUnblock.String()
	case revocation.Withdraw:
		e.Rule = "withdraw"
	}
	e.Comment = cut(o.Comment, MaxComment)
	if o.Reason != 0 {
		e.Reason = o.Reason.String()
	}
}

// describeResult fills in the fields of an audit event that describe the result of the i-th order.
func (j *job) describeResult(e *audit.Event, i int) {
	r := &j.results[i]
	if j.matches != nil {
		if values, err := j.matches[i].MarshalJSON(); err == nil && len(values) > len("{}") {
			e.Values = values
		}
	}
	binary.BigEndian.PutUint64(e.Match[:8], r.Fingerprint.Hi)
	binary.BigEndian.PutUint64(e.Match[8:], r.Fingerprint.Lo)
	e.Also, e.About = hexes(r.Also()), hexes(j.about[i])
	if shape := r.Rule.Shape; shape != nil {
		e.Rule, e.Expires = r.Rule.Class.String(), int64(r.Rule.ExpiresAt)
		e.Claims, e.Compared = shape.Names, shape.Compared
	} else {
		e.Claims = claimNames(&j.orders[i])
	}
	if e.Kind == "write" && r.Outcome != 0 && r.Outcome != node.OutcomeAlreadyExpired {
		held(e, &j.receipt)
	}
	e.Outcome = r.Outcome.String()
	failed(e, cmp.Or(r.Err, j.err))
}

func hexes(list []revocation.Fingerprint) (texts []string) {
	for _, f := range list {
		texts = append(texts, f.Hex())
	}
	return texts
}

// claimNames returns the claim names of an order that produced no rule, for the audit log.
func claimNames(o *WriteRequest) []string {
	switch {
	case o.Target == ByWho && o.Who != nil:
		return whoNames(o.Who)
	case o.Err == nil || o.Names == nil:
		return o.Match.Names()
	case len(o.Names) > revocation.MaxMatchClaims:
		return []string{"(too many)"}
	}
	names := slices.Sorted(slices.Values(o.Names))
	for i, name := range names {
		names[i] = cut(name, revocation.MaxNameBytes)
	}
	return names
}

// whoNames returns the standard claim names for the ids that are set in w.
func whoNames(w *revocation.Who) []string {
	names := w.Match.Names()
	for name, v := range map[string]revocation.Value{
		"iss": w.Issuer, "sub": w.User, "sid": w.Session, "client_id": w.Client, "tenant_id": w.Tenant,
	} {
		if v.Kind() != revocation.KindMissing {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

func held(e *audit.Event, r *Receipt) {
	e.Durability, e.Ack, e.Confirmed = r.Durability.String(), r.Ack.String(), r.Confirmed
}

// failed records err, unless it is nil, and sets the outcome. "refused" means that nothing has changed, "unconfirmed"
// that the write is in force here or on its way to the disk, and "failed" that a fault has stopped it.
func failed(e *audit.Event, err error) {
	if err == nil {
		return
	}
	r := refusal.Of(err)
	e.Outcome, e.Error, e.Field = "refused", r.Kind, r.Field
	switch {
	case errors.Is(err, node.ErrAck), errors.Is(err, admission.ErrPending):
		e.Outcome = "unconfirmed"
	case errors.Is(err, refusal.ErrAudit), e.Kind == "access":
	case r.Code == refusal.Internal, r.Code == refusal.Unavailable,
		errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		e.Outcome = "failed"
	}
}

func cut(s string, most int) string { return strings.ToValidUTF8(s[:min(len(s), most)], "?") }
