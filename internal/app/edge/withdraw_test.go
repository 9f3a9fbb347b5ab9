package edge

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/devissuer"
)

func TestWithdraw(t *testing.T) {
	f := start(t)
	const ann = `"who":{"user":"canary-ann"}`
	token := func(version int) string {
		return `{"token":"` + f.mintJSON(fmt.Sprintf(`{"sub":"canary-ann","claims":{"ver":%d}}`, version)) + `"}`
	}
	below := func(n int) string { return fmt.Sprintf(`%s,"below":{"claim":"ver","value":%d}`, ann, n) }
	confirmed := func(request, code string) string {
		return `{` + request + `,"options":{"confirmation":"` + code + `"}}`
	}
	verdicts := func(what, want string) {
		t.Helper()
		var got []string
		for _, version := range []int{6, 7, 8} {
			got = append(got, strings.TrimPrefix(f.post("Check", token(version)).field("verdict"), "VERDICT_"))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: versions 6, 7 and 8 are %s", what, got)
		}
	}
	f.post("Revoke", `{`+below(7000)+`}`)
	if hint := f.post("Explain", token(7)).field("verdict.hint"); !strings.Contains(hint, "revokd withdraw") {
		t.Errorf("the hint of Explain: %q", hint)
	}
	would := f.post("Rehearse", `{"withdraw":{`+below(7)+`}}`)
	if would.field("result.outcome") != "OUTCOME_WITHDRAWN" || would.field("result.notes.0.kind") != "withdrawn" {
		t.Errorf("the rehearsal: %+v", would)
	}
	first := f.post("Withdraw", `{`+below(7)+`}`)
	if first.confirm == "" {
		t.Fatalf("the first step: %+v", first)
	}
	verdicts("before the second step", "REVOKED REVOKED REVOKED")

	f.post("Revoke", `{`+below(8000)+`}`)
	second := f.post("Withdraw", confirmed(below(7), first.confirm))
	if second.confirm == "" {
		t.Fatalf("a code has confirmed more than its first step showed: %+v", second)
	}
	if r := f.post("Withdraw", confirmed(below(7), second.confirm)); r.field("outcome") != "OUTCOME_WITHDRAWN" {
		t.Fatalf("the second step: %+v", r)
	}
	verdicts("after the withdrawal", "REVOKED ACTIVE ACTIVE")
	lines := f.auditOf("write")
	if last := lines[len(lines)-1]; last["outcome"] != "withdrawn" || last["compared"] != "ver" {
		t.Errorf("the audit: %v", last)
	}
	if r := f.post("Revoke", `{`+below(8)+`}`); r.field("outcome") != "OUTCOME_REVOKED" {
		t.Errorf("a later revocation: %+v", r)
	}
	verdicts("after a later revocation", "REVOKED REVOKED ACTIVE")
}

func TestWritersCannotRehearseAWithdrawal(t *testing.T) {
	f := limitedTo(t, "")
	f.showing(tokenOf("writer"))
	if r := f.post("Rehearse", `{"withdraw":{"match":{"claims":{"header.kid":"k"}}}}`); r.code != "permission_denied" {
		t.Errorf("%+v", r)
	}
}

// What a writer with grants has revoked is never active for a question by ids.
func TestGrantsAndQuestionsByIDs(t *testing.T) {
	f := start(t, func(c *setup) {
		c.api.Dev, c.api.Now = nil, func() time.Time { return noon }
		c.api.Credentials = parse(t, "tokens: [{name: app, sha256: $WRITER, role: writer, expires: 2026-12-01T00:00:00Z, "+
			"grants: [{iss: '"+devissuer.Name+"', tenant_id: canary-acme}]}]")
	})
	f.showing(tokenOf("writer"))
	raw := f.mintJSON(`{"sub":"canary-ann","claims":{"jti":"canary-1","tenant_id":"canary-acme"}}`)
	f.post("Revoke", `{"token":"`+raw+`"}`)
	f.post("Block", `{"who":{"user":"canary-bob","tenant":"canary-acme"}}`)
	redis := dialRedis(t, f.serveRedis())
	redis.do("AUTH", tokenOf("writer"))
	says := func(command, want string) {
		t.Helper()
		if got := redis.do(strings.Fields(command)...); !strings.Contains(got, want) {
			t.Errorf("%s: %q, want %q", command, got, want)
		}
	}
	says("EXISTS blacklist:canary-1", "cannot judge: text")
	says("EXISTS blacklist:canary-2", "0")
	says("REVOKD.CHECK USER canary-bob", "text")
	says("REVOKD.CHECK USER canary-bob TENANT canary-zeta", "active")
	says("REVOKD.CHECK ID x USER canary-bob SESSION s CLIENT c TENANT canary-acme ISSUER "+devissuer.Name, "revoked")
	f.post("Unblock", `{"who":{"user":"canary-bob","tenant":"canary-acme"}}`)
	says("REVOKD.CHECK USER canary-bob", "active")
}
