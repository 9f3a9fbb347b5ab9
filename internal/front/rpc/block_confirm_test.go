package rpc_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/testkit/apitest"
)

// A block of all tokens whose reason asks for a logout stores nothing without a confirmation, and both with one.
func TestOneConfirmationCoversBlockAndItsLogout(t *testing.T) {
	t.Parallel()
	for _, match := range []string{`"match":{}`, `"match":{"claims":{"iss":"` + devissuer.Name + `"}}`} {
		f := apitest.Start(t)
		earlier := f.Mint(devissuer.Params{Sub: "ann"})
		verdict := func(raw string) string { return f.Post("Check", fmt.Sprintf(`{"token":%q}`, raw)).Field("verdict") }
		block := func(code string) apitest.Reply {
			f.Advance(10 * time.Second)
			return f.Post("Block", fmt.Sprintf(`{%s,"reason":"REASON_CREDENTIAL_STOLEN","expiresAt":%q,`+
				`"options":{"idempotencyKey":"k","confirmation":%q}}`,
				match, f.Clock.Now().Add(time.Minute).Format(time.RFC3339), code))
		}

		asked := block("")
		if got := verdict(earlier); asked.Confirm == "" || got != "VERDICT_ACTIVE" {
			t.Fatalf("Block(%s) = %+v, and then Check = %s, want a code and VERDICT_ACTIVE", match, asked, got)
		}
		if r := block(asked.Confirm); r.Code != "ok" {
			t.Fatalf("Block(%s) with its code = %+v, want success", match, r)
		}

		f.Advance(2 * time.Second)
		later := f.Mint(devissuer.Params{Sub: "ann"})
		if got := verdict(later); got != "VERDICT_REVOKED" {
			t.Errorf("Check(a later token) during Block(%s) = %s, want VERDICT_REVOKED", match, got)
		}
		f.Advance(2 * time.Minute)
		if old, fresh := verdict(earlier), verdict(later); old != "VERDICT_REVOKED" || fresh != "VERDICT_ACTIVE" {
			t.Errorf("after Block(%s), the earlier token is %s and the later %s, want only the earlier revoked",
				match, old, fresh)
		}
	}
}
