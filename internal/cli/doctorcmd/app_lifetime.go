package doctorcmd

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/revokd/revokd/internal/revocation"
)

// addRenewedTokens asks the node when the tokens end that the renewals have issued, and that the logout must cover.
func (a *appTest) addRenewedTokens(ctx context.Context) error {
	renewed := &report{Tokens: []tokenReport{{raw: a.currentTokens.access}}}
	if a.logoutCoversSibling() && a.siblingToken != a.currentTokens.access {
		renewed.Tokens = append(renewed.Tokens, tokenReport{raw: a.siblingToken})
	}
	if a.currentTokens.refresh != a.initialTokens.refresh {
		renewed.Tokens = append(renewed.Tokens, tokenReport{raw: a.currentTokens.refresh, Refresh: true})
	}

	err := renewed.fetchDiagnosis(ctx, a.env)
	a.renewedTokens = renewed.Tokens
	return err
}

// checkLifetimes adds a problem if a revoked token lives longer than its revocations. Right after the logout, no route
// shows that.
func (a *appTest) checkLifetimes(ctx context.Context) error {
	for i, t := range slices.Concat(a.report.Tokens, a.renewedTokens) {
		name := ifElse(i < len(a.report.Tokens), fmt.Sprint("token ", i+1), "a renewed token")
		// The application may end a refresh token in its own database, but its route cannot show that yet.
		excused := t.Refresh && a.refreshRoute != nil && slices.Contains(a.ignored, revocation.NoteOutlived)
		if t.Login == 0 || excused || a.report.hasProblem(revocation.NoteOutlived) {
			continue
		}
		res, err := askNode(ctx, a.env, a.node.Explain, t.raw)
		if err != nil {
			return fmt.Errorf("explain after the logout: %s: %w", name, err)
		}

		var until int64 // in Unix seconds; a verdict names only one of the revocations that reject a token
		for _, s := range res.GetSteps() {
			if s.GetResult() == revocation.StepRevokes {
				until = max(until, s.GetFound().GetExpiresAt().GetSeconds())
			}
		}
		end := t.EndsAt.UnixMilli()
		if t.Endless {
			end = math.MaxInt64
		}
		if until != 0 && revocation.Outlives(end, uint32(until), time.Now().UnixMilli()) {
			a.report.addProblem(revocation.NoteOutlived,
				fmt.Sprintf("%s is revoked only until %s, and will be accepted again afterwards",
					name, time.Unix(until, 0).UTC().Format(time.RFC3339)),
				"give each token its own jti and all tokens of a login one sid, or pass the refresh token to the "+
					"logout; set no expiry or TTL that ends before the login's last token"+
					ifElse(t.Refresh && a.refreshRoute != nil, "; if your database ends it, add --ignore outlived", ""))
		}
	}
	return nil
}
