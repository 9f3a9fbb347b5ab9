package rpc_test

import (
	"crypto/rand"
	"fmt"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/testkit/apitest"
)

// An application signs its tokens after Rotate has answered. If a logout of the user falls in between, the new access
// token is dated after the cutoff, and must be rejected all the same.
func TestRenewalThatOverlapsLogoutIsRevoked(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	renew := func(user, sid string) string {
		t.Helper()
		token := f.Mint(devissuer.Params{Sub: user, Sid: sid, Claims: map[string]any{"type": "refresh"}})
		r := f.Post("Rotate", fmt.Sprintf(`{"token":%q}`, token))
		if r.Field("outcome") != "ROTATION_ROTATED" {
			t.Fatalf("Rotate = %+v, want ROTATION_ROTATED", r)
		}
		return r.Field("next.sid")
	}
	write := func(method, body string) {
		t.Helper()
		if r := f.Post(method, body); r.Code != "ok" {
			t.Fatalf("%s(%s) = %+v, want success", method, body, r)
		}
	}
	access := func(user, sid string) string { return f.Mint(devissuer.Params{Sub: user, Sid: sid}) }
	active := func(user, sid string) bool {
		return f.Post("Check", fmt.Sprintf(`{"token":%q}`, access(user, sid))).Field("verdict") == "VERDICT_ACTIVE"
	}

	earlier := renew("ivy", rand.Text()) // its tokens are signed long before the logout
	f.Advance(20 * time.Second)
	kept, keptFirst, suspended := renew("bob", rand.Text()), renew("cat", ""), renew("dan", rand.Text())
	bystander, constant := renew("eve", rand.Text()), renew("fay", "web")
	ended := map[string]string{
		"ann": renew("ann", rand.Text()), "bob": renew("bob", rand.Text()), "cat": renew("cat", ""),
		"gus": renew("gus", "42"), "hal": renew("hal", rand.Text()),
	}

	f.Advance(2 * time.Second)
	write("Block", `{"who":{"user":"dan"}}`)
	write("Block", `{"who":{"user":"hal"}}`)
	write("Logout", fmt.Sprintf(`{"token":%q,"scope":"LOGOUT_SCOPE_OTHER_DEVICES"}`, access("bob", kept)))
	write("Logout", fmt.Sprintf(`{"token":%q,"scope":"LOGOUT_SCOPE_OTHER_DEVICES"}`, access("cat", keptFirst)))
	for _, user := range []string{"ivy", "fay", "hal", "gus", "ann"} {
		write("Revoke", fmt.Sprintf(`{"who":{"user":%q}}`, user))
	}
	f.Advance(2 * time.Second)
	apitest.Eventually(t, "the end of the last session", func() bool { return !active("ann", ended["ann"]) })

	write("Unblock", `{"who":{"user":"dan"}}`)
	write("Unblock", `{"who":{"user":"hal"}}`)
	for user, sid := range ended {
		apitest.Eventually(t, "the end of the session of "+user, func() bool { return !active(user, sid) })
	}
	for user, sid := range map[string]string{
		"ann": rand.Text(), "bob": kept, "cat": keptFirst, "dan": suspended, "eve": bystander, "fay": constant,
		"ivy": earlier,
	} {
		if !active(user, sid) {
			t.Errorf("the token of %s is rejected, want it active", user)
		}
	}
}
