package rpc_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/testkit/apitest"
)

// A threshold revokes the tokens whose claim, here ver, is below a value. Withdraw lowers a threshold that was set too
// high, once the caller has confirmed it.
func TestWithdrawLowersThreshold(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	const ann = `"who":{"user":"canary-ann"}`
	token := func(version int) string {
		return `{"token":"` + f.MintJSON(fmt.Sprintf(`{"sub":"canary-ann","claims":{"ver":%d}}`, version)) + `"}`
	}
	below := func(n int) string { return fmt.Sprintf(`%s,"below":{"claim":"ver","value":%d}`, ann, n) }
	confirmed := func(request, code string) string {
		return `{` + request + `,"options":{"confirmation":"` + code + `"}}`
	}
	wantVerdicts := func(what, want string) {
		t.Helper()
		var got []string
		for _, version := range []int{6, 7, 8} {
			got = append(got, strings.TrimPrefix(f.Post("Check", token(version)).Field("verdict"), "VERDICT_"))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: Check of versions 6, 7 and 8 = %s, want %s", what, got, want)
		}
	}

	// Revoke the versions below 7000 instead of 7. Neither a dry run nor an unconfirmed Withdraw changes that.
	f.Post("Revoke", `{`+below(7000)+`}`)
	if hint := f.Post("Explain", token(7)).Field("verdict.hint"); !strings.Contains(hint, "revokd withdraw") {
		t.Errorf("hint of Explain = %q, want revokd withdraw in it", hint)
	}
	dryRun := f.Post("Rehearse", `{"withdraw":{`+below(7)+`}}`)
	if dryRun.Field("result.outcome") != "OUTCOME_WITHDRAWN" || dryRun.Field("result.notes.0.kind") != "withdrawn" {
		t.Errorf("Rehearse = %+v, want OUTCOME_WITHDRAWN with the note withdrawn", dryRun)
	}
	first := f.Post("Withdraw", `{`+below(7)+`}`)
	if first.Confirm == "" {
		t.Fatalf("first Withdraw = %+v, want a confirmation code", first)
	}
	wantVerdicts("before the second step", "REVOKED REVOKED REVOKED")

	// If the threshold changes meanwhile, the withdrawal needs a new code.
	f.Post("Revoke", `{`+below(8000)+`}`)
	second := f.Post("Withdraw", confirmed(below(7), first.Confirm))
	if second.Confirm == "" {
		t.Fatalf("Withdraw with the code for the old threshold = %+v, want a new code", second)
	}
	if r := f.Post("Withdraw", confirmed(below(7), second.Confirm)); r.Field("outcome") != "OUTCOME_WITHDRAWN" {
		t.Fatalf("Withdraw with the new code = %+v, want OUTCOME_WITHDRAWN", r)
	}
	wantVerdicts("after the withdrawal", "REVOKED ACTIVE ACTIVE")
	lines := f.AuditOf("write")
	if last := lines[len(lines)-1]; last["outcome"] != "withdrawn" || last["compared"] != "ver" {
		t.Errorf("last audit line = %v, want the outcome withdrawn for the claim ver", last)
	}

	// The threshold can be raised again.
	if r := f.Post("Revoke", `{`+below(8)+`}`); r.Field("outcome") != "OUTCOME_REVOKED" {
		t.Errorf("Revoke after the withdrawal = %+v, want OUTCOME_REVOKED", r)
	}
	wantVerdicts("after a later revocation", "REVOKED REVOKED ACTIVE")
}

// Only an admin may undo a revocation (Withdraw). A writer may not even ask for a dry run of that (Rehearse).
func TestWritersCannotRehearseAWithdrawal(t *testing.T) {
	t.Parallel()
	f := apitest.LimitedTo(t, "")
	f.UseToken(apitest.TokenOf("writer"))
	if r := f.Post("Rehearse", `{"withdraw":{"match":{"claims":{"header.kid":"k"}}}}`); r.Code != "permission_denied" {
		t.Errorf("Rehearse(withdraw) as a writer = %+v, want permission_denied", r)
	}
}

// Without iat, a new token cannot be told from an old one. Explain therefore advises --token-lifetime, and Withdraw
// warns that it does not help such tokens.
func TestExplainAndWithdrawWarnOfTokensWithoutIAT(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	issuer := f.Node.Policy().IssuerNames()[0]
	f.Post("Revoke", `{"who":{"session":"s"}}`)
	f.Post("Revoke", `{"who":{"user":"ann"}}`)

	// Check a token without iat against each revocation. From the checks, the node learns that such tokens exist.
	for _, id := range []string{`"sid":"s"`, `"sub":"ann"`} {
		claims := fmt.Sprintf(`{"claims":{"iss":%q,%s,"exp":%d}}`, issuer, id, f.Node.Now()/1000+600)
		f.Post("Check", claims)
		if r := f.Post("Explain", claims); !strings.Contains(r.Field("verdict.hint"), "--token-lifetime") {
			t.Errorf("Explain(%s) = %+v, want a hint with --token-lifetime", id, r)
		}
	}

	// Withdraw takes two calls: the first returns the confirmation code for the second.
	const session = `"who":{"session":"s"}`
	code := f.Post("Withdraw", `{`+session+`}`).Confirm
	r := f.Post("Withdraw", `{`+session+`,"options":{"confirmation":"`+code+`"}}`)
	if r.Code != "ok" || !strings.Contains(noteKinds(r), "needs_iat") {
		t.Errorf("Withdraw = %+v, want ok with the note needs_iat", r)
	}
}
