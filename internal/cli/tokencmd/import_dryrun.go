package tokencmd

import (
	"context"

	"github.com/revokd/revokd/internal/cli/cmdutil"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// dryRunBatch is how many tokens are checked in one call. Even tokens of 64 KiB then fit into a request.
const dryRunBatch = 100

// dryRun reads Redis, and counts the whole tokens that the node would refuse. It asks with checks, which verify a token
// as its revocation would, and write nothing.
func (t *importRun) dryRun(
	ctx context.Context, c *cmdutil.Env, svc revokdv1connect.RevocationServiceClient, verified bool,
) (nodeErr error) {
	var batch []*revokdv1.CheckRequest
	flush := func() {
		var res *revokdv1.CheckBatchResponse
		if nodeErr == nil && len(batch) > 0 {
			res, nodeErr = cmdutil.Call(ctx, c, svc.CheckBatch, &revokdv1.CheckBatchRequest{Items: batch})
		}
		batch = nil

		for _, r := range res.GetResults() {
			// An expired token fails a check, but its revocation is not refused.
			if e := r.GetError(); e != nil && e.GetDetail().GetKind() != "expired" {
				t.progress.Refused++
				t.refusalCounts[cmdutil.WithDetail(e.GetMessage(), nil)]++
			}
		}
	}

	err := t.list.ReadTokens(ctx, func(raw string) {
		token := &revokdv1.CheckRequest_Token{Token: raw}
		batch = append(batch, &revokdv1.CheckRequest{Subject: token, Verified: verified})
		if len(batch) == dryRunBatch {
			flush()
		}
	})
	if err != nil {
		return err
	}
	flush()
	return nodeErr
}
