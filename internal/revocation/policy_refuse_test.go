package revocation

import (
	"strings"
	"testing"
)

// unstatedPolicy returns the policy of a node whose lifetime of 90 days is only a default.
func unstatedPolicy() Policy {
	p := policyWithLifetime(90 * day)
	p.Default.Omitted, p.Default.RefusesLonger = true, true
	return p
}

// Under a lifetime that nobody has stated, a token that would end long before its exp is refused from its first check.
// Under a stated one it ages out, also if that lifetime was only taken over from the node's data.
func TestUnstatedLifetimeRefusesLongerTokensAtOnce(t *testing.T) {
	unstated := unstatedPolicy()
	takenOver, _ := unstated.Inherit(validPolicy(t, policyWithLifetime(180*day)), t0)

	for days, want := range map[int64]Cause{90: CauseNone, 92: CauseNone, 365: CauseLifetime, 3650: CauseLifetime} {
		c := token(t, t0, map[string]any{"exp": (t0 + days*day) / 1000})
		table := newTable(t, unstated)
		if v := table.Check(c, t0); v.Cause != want {
			t.Errorf("Check(a new token of %d days) = %+v, want the cause %q", days, v, want)
		}
		hint := table.Policy().Hint(c, CauseLifetime)
		if want != CauseNone && !strings.Contains(hint, "--token-lifetime") {
			t.Errorf("Hint(a token of %d days) = %q, want it to name --token-lifetime", days, hint)
		}
		wantStatus(t, "stated", newTable(t, policyWithLifetime(90*day)).Check(c, t0), Active)
		wantStatus(t, "taken over", newTable(t, takenOver).Check(c, t0), Active)
	}
}
