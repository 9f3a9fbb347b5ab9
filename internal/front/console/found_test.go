package console

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/revokd/revokd/internal/revocation"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// The node's explanation of a verdict becomes the right state and rule sentences, both for a token and for a user id.
func TestExplanationDeterminesStateAndRuleTexts(t *testing.T) {
	roles := map[string]string{"sub": kindUser, "sid": kindSession, "jti": kindToken}

	// step returns a rule that the node has found by these claims. result is its effect: "revokes", "lifted", or
	// "not_below" if the token was issued after the rule's cutoff time.
	step := func(kind revokdv1.RuleKind, result string, claims ...string) *revokdv1.ExplainResponse_Step {
		found := &revokdv1.Rule{Kind: kind, Claims: claims, ExpiresAt: timestamppb.New(noon)}
		if kind == revokdv1.RuleKind_RULE_KIND_ISSUED_BEFORE {
			found.IssuedBefore = timestamppb.New(noon.Add(-952 * time.Millisecond)) // the page rounds this up to noon
		}
		return &revokdv1.ExplainResponse_Step{Kind: kind, Result: result, Found: found}
	}
	cutoff := func(result string, claims ...string) *revokdv1.ExplainResponse_Step {
		return step(revokdv1.RuleKind_RULE_KIND_ISSUED_BEFORE, result, claims...)
	}
	const was = " that were issued before <time datetime=\"2026-11-02T12:00:00Z\">2 Nov 2026, 12:00:00 UTC</time> are revoked."

	for _, c := range []struct {
		name         string
		byToken      bool
		verdict      revokdv1.Verdict
		unknownCause string
		steps        []*revokdv1.ExplainResponse_Step
		wantState    string
		wantRules    []string
	}{
		{
			name:    "a token that was revoked",
			byToken: true,
			verdict: revokdv1.Verdict_VERDICT_REVOKED,
			steps: []*revokdv1.ExplainResponse_Step{
				step(revokdv1.RuleKind_RULE_KIND_DENY, "revokes", "iss", "jti"),
			},
			wantState: stateRevoked,
			wantRules: []string{"This token was revoked."},
		},
		{
			name:      "a newer token",
			byToken:   true,
			verdict:   revokdv1.Verdict_VERDICT_ACTIVE,
			steps:     []*revokdv1.ExplainResponse_Step{cutoff("not_below", "sub")},
			wantState: stateActive,
		},
		{
			name:         "a token that cannot be judged",
			byToken:      true,
			verdict:      revokdv1.Verdict_VERDICT_UNKNOWN,
			unknownCause: "stale",
			wantState:    stateUnknown,
		},
		{name: "a verdict of a later release", byToken: true, verdict: revokdv1.Verdict(9), wantState: stateUnknown},
		{name: "a user without rules", verdict: revokdv1.Verdict_VERDICT_ACTIVE, wantState: stateActive},
		{
			name:      "logged out",
			verdict:   revokdv1.Verdict_VERDICT_ACTIVE,
			steps:     []*revokdv1.ExplainResponse_Step{cutoff("not_below", "sub")},
			wantState: stateActive,
			wantRules: []string{"Tokens of this user" + was},
		},
		{
			name:    "a block is listed before earlier logouts",
			verdict: revokdv1.Verdict_VERDICT_REVOKED,
			steps: []*revokdv1.ExplainResponse_Step{
				cutoff("not_below"), cutoff("not_below"), step(revokdv1.RuleKind_RULE_KIND_BLOCK, "revokes", "sub"),
			},
			wantState: stateRevoked,
			wantRules: []string{"Tokens of this user are blocked, also those of a new login.", "Tokens" + was},
		},
		{
			name:      "a lifted block",
			verdict:   revokdv1.Verdict_VERDICT_ACTIVE,
			steps:     []*revokdv1.ExplainResponse_Step{step(revokdv1.RuleKind_RULE_KIND_UNBLOCK, "lifted", "sub")},
			wantState: stateActive,
		},
		{
			name:    "a custom claim",
			verdict: revokdv1.Verdict_VERDICT_REVOKED,
			steps: []*revokdv1.ExplainResponse_Step{step(revokdv1.RuleKind_RULE_KIND_DENY, "revokes", "iss", "sid",
				"department")},
			wantState: stateRevoked,
			wantRules: []string{"Tokens of this session and the same department are revoked."},
		},
		{
			name:      "a revoked key's helper rule is hidden",
			verdict:   revokdv1.Verdict_VERDICT_ACTIVE,
			steps:     []*revokdv1.ExplainResponse_Step{cutoff("not_below", "iss", "token.nokid")},
			wantState: stateActive,
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := lookupResult{Kind: kindUser}
			if c.byToken {
				f.Token = new(tokenSummary)
			}
			verdict := &revokdv1.CheckResponse{Verdict: c.verdict, UnknownCause: c.unknownCause}
			response := &revokdv1.ExplainResponse{Verdict: verdict, Steps: c.steps}
			f.applyExplanations(explanation{ExplainResponse: response, claimRoles: roles})
			if !c.byToken && f.State == stateActive {
				f.setFinalState(true, revocation.Outlook{})
			}

			if f.State != c.wantState || len(f.Rules) != len(c.wantRules) {
				t.Fatalf("the result has the state %s and the rules %+v, want %s and %q",
					f.State, f.Rules, c.wantState, c.wantRules)
			}
			for i, text := range c.wantRules {
				if string(f.Rules[i].Text) != text {
					t.Errorf("rule %d reads %q, want %q", i, f.Rules[i].Text, text)
				}
			}
			if f.State != stateRevoked && f.Why == "" {
				t.Errorf("Why is empty for the state %s, want an explanation", f.State)
			}
		})
	}
}
