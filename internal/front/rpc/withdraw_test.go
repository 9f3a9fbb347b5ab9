package rpc_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/testkit/apitest"
)

func TestWithdraw(t *testing.T) {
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
	verdicts := func(what, want string) {
		t.Helper()
		var got []string
		for _, version := range []int{6, 7, 8} {
			got = append(got, strings.TrimPrefix(f.Post("Check", token(version)).Field("verdict"), "VERDICT_"))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: versions 6, 7 and 8 are %s", what, got)
		}
	}
	f.Post("Revoke", `{`+below(7000)+`}`)
	if hint := f.Post("Explain", token(7)).Field("verdict.hint"); !strings.Contains(hint, "revokd withdraw") {
		t.Errorf("the hint of Explain: %q", hint)
	}
	would := f.Post("Rehearse", `{"withdraw":{`+below(7)+`}}`)
	if would.Field("result.outcome") != "OUTCOME_WITHDRAWN" || would.Field("result.notes.0.kind") != "withdrawn" {
		t.Errorf("the rehearsal: %+v", would)
	}
	first := f.Post("Withdraw", `{`+below(7)+`}`)
	if first.Confirm == "" {
		t.Fatalf("the first step: %+v", first)
	}
	verdicts("before the second step", "REVOKED REVOKED REVOKED")

	f.Post("Revoke", `{`+below(8000)+`}`)
	second := f.Post("Withdraw", confirmed(below(7), first.Confirm))
	if second.Confirm == "" {
		t.Fatalf("a code has confirmed more than its first step showed: %+v", second)
	}
	if r := f.Post("Withdraw", confirmed(below(7), second.Confirm)); r.Field("outcome") != "OUTCOME_WITHDRAWN" {
		t.Fatalf("the second step: %+v", r)
	}
	verdicts("after the withdrawal", "REVOKED ACTIVE ACTIVE")
	lines := f.AuditOf("write")
	if last := lines[len(lines)-1]; last["outcome"] != "withdrawn" || last["compared"] != "ver" {
		t.Errorf("the audit: %v", last)
	}
	if r := f.Post("Revoke", `{`+below(8)+`}`); r.Field("outcome") != "OUTCOME_REVOKED" {
		t.Errorf("a later revocation: %+v", r)
	}
	verdicts("after a later revocation", "REVOKED REVOKED ACTIVE")
}

func TestWritersCannotRehearseAWithdrawal(t *testing.T) {
	t.Parallel()
	f := apitest.LimitedTo(t, "")
	f.UseToken(apitest.TokenOf("writer"))
	if r := f.Post("Rehearse", `{"withdraw":{"match":{"claims":{"header.kid":"k"}}}}`); r.Code != "permission_denied" {
		t.Errorf("%+v", r)
	}
}

// Nothing tells a new token without iat from an old one, so a withdrawal warns that it changes nothing.
func TestWithdrawWithoutIAT(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	issuer := f.Node.Policy().IssuerNames()[0]
	f.Post("Revoke", `{"who":{"session":"s"}}`)
	f.Post("Revoke", `{"who":{"user":"ann"}}`)
	for _, id := range []string{`"sid":"s"`, `"sub":"ann"`} {
		claims := fmt.Sprintf(`{"claims":{"iss":%q,%s,"exp":%d}}`, issuer, id, f.Node.Now()/1000+600)
		f.Post("Check", claims)
		if r := f.Post("Explain", claims); !strings.Contains(r.Field("verdict.hint"), "--token-lifetime") {
			t.Errorf("%s: %+v", id, r)
		}
	}
	const session = `"who":{"session":"s"}`
	code := f.Post("Withdraw", `{`+session+`}`).Confirm
	r := f.Post("Withdraw", `{`+session+`,"options":{"confirmation":"`+code+`"}}`)
	if r.Code != "ok" || !strings.Contains(noteKinds(r), "needs_iat") {
		t.Errorf("%+v", r)
	}
}
