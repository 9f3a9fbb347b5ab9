package service

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/revokd/revokd/internal/audit"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/admission"
	"github.com/revokd/revokd/internal/token"
)

// Ready returns an error if writes are being refused because the audit log cannot be written.
func (w *Writer) Ready() error {
	if w.cfg.Audit == nil || w.cfg.AuditFailOpen || w.cfg.Audit.Failed() == nil {
		return nil
	}
	return refusal.ErrAudit
}

// auditTimeout limits the wait for a write to the audit log. auditTimeoutAfterDiskFailure replaces it once the
// journal's disk has failed: the audit log may hang on the same disk, and the caller needs its time for another node.
const (
	auditTimeout                 = 10 * time.Second
	auditTimeoutAfterDiskFailure = 250 * time.Millisecond
)

// appendAudit writes n lines to the audit log, even if ctx is canceled. It calls line to fill in each. After an error
// the caller must not acknowledge the operation.
func (w *Writer) appendAudit(ctx context.Context, n int, line func(i int, e *audit.Event)) error {
	if w.cfg.Audit == nil {
		return nil
	}

	timeout := auditTimeout
	if w.node.DiskFailed() {
		timeout = auditTimeoutAfterDiskFailure
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
	defer cancel()

	if err := w.cfg.Audit.AppendEach(ctx, n, line); err != nil && !w.cfg.AuditFailOpen {
		return refusal.ErrUnaudited
	}
	return nil
}

// auditJob writes an audit line for each write request of a job, or one line if the job has none. event is the kind of
// these lines: "write", or "rehearsal" for a dry run.
func (w *Writer) auditJob(ctx context.Context, j *job, event string) error {
	if errors.Is(j.err, errWriteSeparately) {
		return nil // the write requests are retried one by one, and audited then
	}

	line := func(i int, e *audit.Event) {
		if j.calls != nil { // in a group commit, each write request has its own caller
			describeCall(e, event, j.calls[i])
			e.Item = j.options.FirstItem
		} else {
			describeCall(e, event, j.by)
			if j.options.FirstItem > 0 && len(j.requests) > 0 {
				e.Item = j.options.FirstItem + i
			}
		}

		// A job without write requests, such as that of [Writer.Diagnose], gets one line about the call as a whole.
		if len(j.requests) == 0 {
			if event == "rehearsal" {
				e.Outcome = "done"
			}
			describeError(e, j.err)
			return
		}
		describeRequest(e, &j.requests[i])
		j.describeResult(e, i)
	}

	if j.by.Untrusted && len(j.requests) > 0 {
		return w.auditUntrustedJob(ctx, j, line)
	}
	return w.appendAudit(ctx, max(1, len(j.requests)), line)
}

// describeCall fills in the kind of an audit event, and the fields that say who has called what.
func describeCall(e *audit.Event, kind string, by *Call) {
	e.Kind = kind
	e.Method = by.Method
	e.Request = by.ID
	e.From = by.From
	if by.Caller != nil {
		e.Who = by.Caller.String()
		e.Role = string(by.Caller.Role)
	}
}

// describeRequest fills in the fields of an audit event that describe a write request. It truncates the comment,
// because the write request may have been refused for its length.
func describeRequest(e *audit.Event, req *WriteRequest) {
	switch {
	case req.Target != ByToken && req.Target != ByPrepared, req.Reported && req.Scope == ScopeDefault:
		e.Target = "match"
	case req.Scope == ScopeSession:
		e.Target = "session"
	case req.Scope == ScopeUser:
		e.Target = "subject"
	default:
		e.Target = "token"
	}

	switch req.Action {
	case revocation.Block:
		e.Rule = revocation.ClassBlock.String()
	case revocation.Unblock:
		e.Rule = revocation.ClassUnblock.String()
	case revocation.Withdraw:
		e.Rule = "withdraw"
	}

	e.Comment = truncate(req.Comment, MaxCommentBytes)
	if token.Resembles(e.Comment) {
		e.Comment = audit.Withheld
	}
	if req.Reason != 0 {
		e.Reason = req.Reason.String()
	}
}

// describeResult fills in the fields of an audit event that describe the result of the i-th write request.
func (j *job) describeResult(e *audit.Event, i int) {
	r := &j.results[i]
	if j.matches != nil && !resemblesToken(j.matches[i]) {
		if values, err := j.matches[i].MarshalJSON(); err == nil && len(values) > len("{}") {
			e.Values = values
		}
	}

	binary.BigEndian.PutUint64(e.Match[:8], r.Fingerprint.Hi)
	binary.BigEndian.PutUint64(e.Match[8:], r.Fingerprint.Lo)
	e.Also = hexStrings(r.Also())
	if !j.repeatsSearchKeys(i) {
		e.About = hexStrings(j.searchKeys[i])
	}
	if shape := r.Rule.Shape; shape != nil {
		e.Rule = r.Rule.Class.String()
		e.Expires = int64(r.Rule.ExpiresAt)
		e.Claims, e.Compared = shape.Names, shape.Compared
	} else {
		e.Claims = claimNames(&j.requests[i])
	}

	if e.Kind == "write" && r.Outcome != 0 && r.Outcome != node.OutcomeAlreadyExpired {
		describeReceipt(e, &j.receipt)
	}
	e.Outcome = r.Outcome.String()
	describeError(e, cmp.Or(r.Err, j.err))
}

// resemblesToken reports whether a value of m looks like a token, which the API accepts as an id if it is damaged.
func resemblesToken(m revocation.Match) bool {
	return slices.ContainsFunc(m.Names(), func(name string) bool {
		value, _ := m.Get(name)
		return token.Resembles(admission.Text(value))
	})
}

// repeatsSearchKeys reports whether the i-th write request continues a logout with the same ids and the same outcome.
// A search then finds the logout by its earlier line.
func (j *job) repeatsSearchKeys(i int) bool {
	return i > 0 && j.requests[i].Origin != nil && j.requests[i].Origin == j.requests[i-1].Origin &&
		j.results[i].Err == nil && j.results[i].Outcome == j.results[i-1].Outcome &&
		slices.Equal(j.searchKeys[i], j.searchKeys[i-1])
}

// searchKeys returns the fingerprints by which a search of the audit log for an id finds req. resolved is as much of it
// as could be resolved.
func (w *Writer) searchKeys(req *WriteRequest, resolved *revocation.Request) []revocation.Fingerprint {
	var who revocation.Who
	if req.Who != nil {
		who = *req.Who
	}
	return w.node.Table().About(who, resolved.Match, resolved.Token, req.Origin)
}

// hexStrings returns the fingerprints in hexadecimal.
func hexStrings(list []revocation.Fingerprint) (texts []string) {
	for _, f := range list {
		texts = append(texts, f.Hex())
	}
	return texts
}

// claimNames returns the claim names of a write request that produced no rule, for the audit log.
func claimNames(req *WriteRequest) []string {
	switch {
	case req.Target == ByWho && req.Who != nil:
		return whoClaimNames(req.Who)
	case req.Err == nil || req.ClaimNames == nil:
		return req.Match.Names()
	case len(req.ClaimNames) > revocation.MaxMatchClaims:
		return []string{"(too many)"}
	}

	// The names come from a request that could not be parsed, so they may be of any length.
	names := slices.Sorted(slices.Values(req.ClaimNames))
	for i, name := range names {
		names[i] = truncate(name, revocation.MaxNameBytes)
	}
	return names
}

// whoClaimNames returns the sorted names of the claims that w selects by, for the audit log. Ids get their standard
// claim name, such as sub for the user.
func whoClaimNames(w *revocation.Who) []string {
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

// describeReceipt fills in the fields of an audit event that say which nodes hold the write, and how durably.
func describeReceipt(e *audit.Event, r *Receipt) {
	e.Durability = r.Durability.String()
	e.Ack = r.Ack.String()
	e.Confirmed = r.Confirmed
}

// describeError records err, unless it is nil, and sets the outcome. "refused" means that nothing has changed,
// "unconfirmed" that the write is in force here or on its way to the disk, and "failed" that a fault has stopped it.
func describeError(e *audit.Event, err error) {
	if err == nil {
		return
	}
	r := refusal.Of(err)
	e.Outcome = "refused"
	e.Error = r.Kind
	e.Field = r.Field

	switch {
	case errors.Is(err, node.ErrAck), errors.Is(err, admission.ErrPending):
		e.Outcome = "unconfirmed"
	case errors.Is(err, refusal.ErrAudit), e.Kind == "access": // refused before anything was tried
	case r.Code == refusal.Internal, r.Code == refusal.Unavailable,
		errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		e.Outcome = "failed"
	}
}

// truncate returns the first maxBytes bytes of s, with invalid UTF-8 replaced by "?".
func truncate(s string, maxBytes int) string {
	return strings.ToValidUTF8(s[:min(len(s), maxBytes)], "?")
}
