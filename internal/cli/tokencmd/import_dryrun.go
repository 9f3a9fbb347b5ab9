package tokencmd

import (
	"cmp"
	"context"

	"github.com/revokd/revokd/internal/cli/cmdutil"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/jwtpart"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// dryRunBatch is how many tokens are checked in one call. Even tokens of 64 KiB then fit into a request.
const dryRunBatch = 100

// importDryRun counts the revocations of an import that the node would refuse, or find expired. A dry run at the node
// for each would be slow, and would fill its audit log. So whole tokens are checked in batches, which verifies them as
// their revocation would.
type importDryRun struct {
	*importRun
	env      *cmdutil.Env
	svc      revokdv1connect.RevocationServiceClient
	verified bool

	batch   []*revokdv1.CheckRequest
	refuses map[string]bool // by the text of a flaw: whether the node has refused the first request with it
	err     error           // why the node could not be asked
}

func (d *importDryRun) run(ctx context.Context) error {
	d.refuses = map[string]bool{}
	if err := d.list.ReadRequests(ctx, func(req *revokdv1.RevokeRequest) { d.add(ctx, req) }); err != nil {
		return err
	}
	d.flush(ctx)
	return d.err
}

func (d *importDryRun) add(ctx context.Context, req *revokdv1.RevokeRequest) {
	if flaw := flawOf(req); flaw != nil && d.refusesFlaw(ctx, req, flaw.Error()) {
		d.refuse(flaw.Error())
	} else if raw := req.GetToken(); raw != "" {
		subject := &revokdv1.CheckRequest_Token{Token: raw}
		d.batch = append(d.batch, &revokdv1.CheckRequest{Subject: subject, Verified: d.verified})
	}

	if len(d.batch) == dryRunBatch {
		d.flush(ctx)
	}
}

// flawOf returns why a node with the default settings would refuse req, as far as a check does not show that.
func flawOf(req *revokdv1.RevokeRequest) (err error) {
	if req.GetToken() == "" {
		_, err = revocation.Clean("id", cmp.Or(req.GetWho().GetUser(), req.GetMatch().GetClaims()["jti"]))
	} else if claims, unreadable := revocation.ParseClaims(jwtpart.Payload(req.GetToken())); unreadable == nil {
		_, err = new(revocation.Policy).Token(claims)
	}
	return err
}

// refusesFlaw reports whether this node refuses requests with the flaw that req has. It asks once for each flaw.
func (d *importDryRun) refusesFlaw(ctx context.Context, req *revokdv1.RevokeRequest, flaw string) bool {
	if _, known := d.refuses[flaw]; !known {
		req.Verified = req.GetToken() != "" // so that only the flaw counts
		write := &revokdv1.RehearseRequest_Revoke{Revoke: req}
		_, err := cmdutil.Call(ctx, d.env, d.svc.Rehearse, &revokdv1.RehearseRequest{Request: write})
		d.refuses[flaw] = err != nil
	}
	return d.refuses[flaw]
}

// flush checks the tokens of the batch.
func (d *importDryRun) flush(ctx context.Context) {
	var res *revokdv1.CheckBatchResponse
	if d.err == nil && len(d.batch) > 0 {
		res, d.err = cmdutil.Call(ctx, d.env, d.svc.CheckBatch, &revokdv1.CheckBatchRequest{Items: d.batch})
	}
	d.batch = nil

	for _, r := range res.GetResults() {
		if e := r.GetError(); e.GetDetail().GetKind() == "expired" {
			d.progress.AlreadyExpired++
		} else if e != nil {
			d.refuse(e.GetMessage())
		}
	}
}

func (d *importDryRun) refuse(why string) {
	d.progress.Refused++
	d.refusalCounts[cmdutil.WithDetail(why, nil)]++
}
