package client

import (
	"context"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/nodepool"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// Rehearsal is the result of a dry run: the effect that a write would have now on the node that was asked.
type Rehearsal struct {
	Outcome     string    // as in [Receipt]
	ExpiresAt   time.Time // of the revocation; zero if the write would store nothing
	UsableAfter time.Time // see [Receipt]
	// ShapeLive says whether live revocations match on the same set of claim names as this write. ShapeRecords is the
	// number of those that also have the same kind of rule.
	ShapeLive             bool
	ShapeRecords          int64
	ShapeRecordsEstimated bool
	// Checks is the number of past checks that the write was tested against: those that the node answered in the last
	// five minutes, or a sample of them. Since is the time of the oldest. Checks that a replica answers, such as this
	// client, are not among them.
	Checks int64
	Since  time.Time
	// WouldRefuse is the number of these checks that the write would newly refuse. AlreadyRefused counts those that
	// match but were refused anyway, and Unclear those for which the node cannot tell.
	WouldRefuse, AlreadyRefused, Unclear int64
}

// RehearseRevoke is a dry run of [Client.Revoke]: it reports the effect and writes nothing. Limits, counters and the
// audit log treat it like the write.
func (c *Client) RehearseRevoke(ctx context.Context, m Match, o ...Option) (Rehearsal, error) {
	match, err := m.proto()
	if err != nil {
		return Rehearsal{}, err
	}
	w, _, reason, err := parseOptions(o)
	if err != nil {
		return Rehearsal{}, err
	}

	return c.dryRun(ctx, &revokdv1.RehearseRequest{
		Request: &revokdv1.RehearseRequest_Revoke{Revoke: &revokdv1.RevokeRequest{
			Target: &revokdv1.RevokeRequest_Match{Match: match}, Reason: reason, Comment: w.comment,
			IssuedBefore: timestampOrNil(w.issuedBefore), ExpiresAt: timestampOrNil(w.expiresAt),
		}},
	})
}

// RehearseBlock is a dry run of [Client.Block]: it reports the effect and writes nothing.
func (c *Client) RehearseBlock(ctx context.Context, m Match, o ...Option) (Rehearsal, error) {
	match, err := m.proto()
	if err != nil {
		return Rehearsal{}, err
	}
	w, _, reason, err := parseOptions(o)
	if err != nil {
		return Rehearsal{}, err
	}

	return c.dryRun(ctx, &revokdv1.RehearseRequest{
		Request: &revokdv1.RehearseRequest_Block{Block: &revokdv1.BlockRequest{
			Match: match, Reason: reason, Comment: w.comment, ExpiresAt: timestampOrNil(w.expiresAt),
		}},
	})
}

// dryRun sends a dry run to the nodes, with the retries of a write, and converts the response.
func (c *Client) dryRun(ctx context.Context, req *revokdv1.RehearseRequest) (Rehearsal, error) {
	o := nodepool.Call(ctx, c.r.Pool(), nodepool.Write, func(
		ctx context.Context, n nodepool.Node, _ func(),
	) (r Rehearsal, err error) {
		res, err := c.service(n).Rehearse(ctx, connect.NewRequest(req))
		if err != nil {
			return r, err
		}

		m := res.Msg
		r = Rehearsal{
			Outcome:               outcomeOf(m.GetResult().GetOutcome()),
			ShapeLive:             m.GetShapeLive(),
			ShapeRecords:          m.GetShapeRecords(),
			ShapeRecordsEstimated: m.GetShapeRecordsEstimated(),
			Checks:                m.GetChecks(),
			WouldRefuse:           m.GetWouldRefuse(),
			AlreadyRefused:        m.GetAlreadyRefused(),
			Unclear:               m.GetUnclear(),
		}
		if t := m.GetResult().GetRule().GetExpiresAt(); t != nil {
			r.ExpiresAt = t.AsTime()
		}
		if t := m.GetResult().GetUsableAfter(); t != nil {
			r.UsableAfter = t.AsTime()
		}
		if t := m.GetChecksSince(); t != nil {
			r.Since = t.AsTime()
		}
		return r, nil
	})
	return o.Value, o.Err
}
