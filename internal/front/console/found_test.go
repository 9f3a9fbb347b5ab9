package console

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/revocation"
)

// The node's explanation of a verdict becomes the right state and rule sentences, both for a token and for a user id.
func TestLookupResultFromExplanation(t *testing.T) {
	roles := map[string]string{"sub": kindUser, "sid": kindSession, "jti": kindToken}
	step := func(kind revokdv1.RuleKind, result string, claims ...string) *revokdv1.ExplainResponse_Step {
		found := &revokdv1.Rule{Kind: kind, Claims: claims, ExpiresAt: timestamppb.New(noon)}
		if kind == revokdv1.RuleKind_RULE_KIND_ISSUED_BEFORE {
			found.IssuedBefore = timestamppb.New(noon.Add(-952 * time.Millisecond)) // tokens have whole seconds
		}
		return &revokdv1.ExplainResponse_Step{Kind: kind, Result: result, Found: found}
	}
	cutoff := func(result string, claims ...string) *revokdv1.ExplainResponse_Step {
		return step(revokdv1.RuleKind_RULE_KIND_ISSUED_BEFORE, result, claims...)
	}
	const was = " that were issued before <time datetime=\"2026-11-02T12:00:00Z\">2 Nov 2026, 12:00:00 UTC</time> are revoked."

	for _, c := range []struct {
		name    string
		token   bool
		verdict revokdv1.Verdict
		cause   string
		steps   []*revokdv1.ExplainResponse_Step
		state   string
		rules   []string
	}{
		{
			"a token that was revoked", true, revokdv1.Verdict_VERDICT_REVOKED, "",
			[]*revokdv1.ExplainResponse_Step{step(revokdv1.RuleKind_RULE_KIND_DENY, "revokes", "iss", "jti")},
			stateRevoked,
			[]string{"This token was revoked."},
		},
		{
			"a newer token", true, revokdv1.Verdict_VERDICT_ACTIVE, "",
			[]*revokdv1.ExplainResponse_Step{cutoff("not_below", "sub")},
			stateActive, nil,
		},
		{"a token that cannot be judged", true, revokdv1.Verdict_VERDICT_UNKNOWN, "stale", nil, stateUnknown, nil},
		{"a verdict of a later release", true, revokdv1.Verdict(9), "", nil, stateUnknown, nil},
		{"nothing", false, revokdv1.Verdict_VERDICT_ACTIVE, "", nil, stateActive, nil},
		{
			"logged out", false, revokdv1.Verdict_VERDICT_ACTIVE, "",
			[]*revokdv1.ExplainResponse_Step{cutoff("not_below", "sub")},
			stateActive,
			[]string{"Tokens of this user" + was},
		},
		{
			"a block says more than what is older", false, revokdv1.Verdict_VERDICT_REVOKED, "",
			[]*revokdv1.ExplainResponse_Step{
				cutoff("not_below"), cutoff("not_below"), step(revokdv1.RuleKind_RULE_KIND_BLOCK, "revokes", "sub"),
			},
			stateRevoked,
			[]string{"Tokens of this user are blocked, also those of a new login.", "Tokens" + was},
		},
		{"a lifted block", false, revokdv1.Verdict_VERDICT_ACTIVE, "", []*revokdv1.ExplainResponse_Step{step(revokdv1.RuleKind_RULE_KIND_UNBLOCK, "lifted", "sub")}, stateActive, nil},
		{
			"a claim that no role has", false, revokdv1.Verdict_VERDICT_REVOKED, "",
			[]*revokdv1.ExplainResponse_Step{step(revokdv1.RuleKind_RULE_KIND_DENY, "revokes", "iss", "sid",
				"department")},
			stateRevoked,
			[]string{"Tokens of this session and the same department are revoked."},
		},
		{
			"a key that only some tokens have", false, revokdv1.Verdict_VERDICT_ACTIVE, "",
			[]*revokdv1.ExplainResponse_Step{cutoff("not_below", "iss", "token.nokid")},
			stateActive, nil,
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := lookupResult{Kind: kindUser}
			if c.token {
				f.Token = new(tokenSummary)
			}
			verdict := &revokdv1.CheckResponse{Verdict: c.verdict, UnknownCause: c.cause}
			response := &revokdv1.ExplainResponse{Verdict: verdict, Steps: c.steps}
			f.applyExplanations(explanation{ExplainResponse: response, claimRoles: roles})
			if !c.token && f.State == stateActive {
				f.setFinalState(true, revocation.Outlook{})
			}

			if f.State != c.state || len(f.Rules) != len(c.rules) {
				t.Fatalf("the result has the state %s and the rules %+v, want %s and %q",
					f.State, f.Rules, c.state, c.rules)
			}
			for i, text := range c.rules {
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
