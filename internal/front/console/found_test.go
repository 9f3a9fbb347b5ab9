package console

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/revocation"
)

// What the page says of an answer, for a token and for the id of a user.
func TestJudge(t *testing.T) {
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
		{"a token that was revoked", true, revokdv1.Verdict_VERDICT_REVOKED, "", []*revokdv1.ExplainResponse_Step{step(revokdv1.RuleKind_RULE_KIND_DENY, "revokes", "iss", "jti")}, stateRevoked, []string{"This token was revoked."}},
		{"a newer token", true, revokdv1.Verdict_VERDICT_ACTIVE, "", []*revokdv1.ExplainResponse_Step{cutoff("not_below", "sub")}, stateActive, nil},
		{"a token that cannot be judged", true, revokdv1.Verdict_VERDICT_UNKNOWN, "stale", nil, stateUnknown, nil},
		{"a verdict of a later release", true, revokdv1.Verdict(9), "", nil, stateUnknown, nil},
		{"nothing", false, revokdv1.Verdict_VERDICT_ACTIVE, "", nil, stateActive, nil},
		{"logged out", false, revokdv1.Verdict_VERDICT_ACTIVE, "", []*revokdv1.ExplainResponse_Step{cutoff("not_below", "sub")}, stateActive, []string{"Tokens of this user" + was}},
		{"a block says more than what is older", false, revokdv1.Verdict_VERDICT_REVOKED, "", []*revokdv1.ExplainResponse_Step{
			cutoff("not_below"), cutoff("not_below"), step(revokdv1.RuleKind_RULE_KIND_BLOCK, "revokes", "sub"),
		}, stateRevoked, []string{"Tokens of this user are blocked, also those of a new login.", "Tokens" + was}},
		{"a lifted block", false, revokdv1.Verdict_VERDICT_ACTIVE, "", []*revokdv1.ExplainResponse_Step{step(revokdv1.RuleKind_RULE_KIND_UNBLOCK, "lifted", "sub")}, stateActive, nil},
		{"a claim that no role has", false, revokdv1.Verdict_VERDICT_REVOKED, "", []*revokdv1.ExplainResponse_Step{step(revokdv1.RuleKind_RULE_KIND_DENY, "revokes", "iss", "sid", "department")}, stateRevoked, []string{"Tokens of this session and the same department are revoked."}},
		{"a key that only some tokens have", false, revokdv1.Verdict_VERDICT_ACTIVE, "", []*revokdv1.ExplainResponse_Step{cutoff("not_below", "iss", "token.nokid")}, stateActive, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := lookupResult{Kind: kindUser}
			if c.token {
				f.Token = new(tokenSummary)
			}
			f.applyExplanations(explanation{ExplainResponse: &revokdv1.ExplainResponse{Verdict: &revokdv1.CheckResponse{Verdict: c.verdict, UnknownCause: c.cause}, Steps: c.steps}, roles: roles})
			if !c.token && f.State == stateActive {
				f.setFinalState(true, revocation.Outlook{})
			}
			if f.State != c.state || len(f.Rules) != len(c.rules) {
				t.Fatalf("%s, %+v, want %s, %q", f.State, f.Rules, c.state, c.rules)
			}
			for i, text := range c.rules {
				if string(f.Rules[i].Text) != text {
					t.Errorf("%q, want %q", f.Rules[i].Text, text)
				}
			}
			if f.State != stateRevoked && f.Why == "" {
				t.Error("no reason")
			}
		})
	}
}
