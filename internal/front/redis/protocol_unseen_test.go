package redis_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/shared/wire"
	"github.com/revokd/revokd/internal/testkit/apitest"
)

const (
	logoutOfAnn = "REVOKD.REVOKE USER ann LOGOUT EVERYWHERE"
	revokeOfAnn = "REVOKD.REVOKE USER ann"
	sid         = "3f2504e0-4f89-41d3-9a0c-0305e82c3301"
	unseenCure  = "check their tokens with REVOKD.CHECK"
)

// isUnseen sends a write, and reports whether it fails because no check can see it. No other error may occur.
func isUnseen(c *apitest.RedisConn, command string) bool {
	c.Helper()
	reply := c.Do(strings.Fields(command)...)
	unseen := strings.HasPrefix(reply, "-REFUSED") && strings.Contains(reply, unseenCure)
	if !unseen && strings.HasPrefix(reply, "-") {
		c.Fatalf("the reply to %s is %s, want a success or the cure %q", command, reply, unseenCure)
	}
	return unseen
}

// asCommand calls a method of the API as a command of revokd does, and returns the body of the response.
func asCommand(f *apitest.Fixture, method, body string) string {
	f.Helper()
	_, text := f.Send(http.MethodPost, apitest.RevocationPath+method, "application/json", body, wire.HeaderCommand, "1")
	return text
}

// If applications only look up keys, a write at the Redis port fails exactly if those keys do not show it.
func TestWriteThatLookupsMissFails(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		lookup, write string
		unseen        bool
	}{
		{"PING", logoutOfAnn, false},
		{"EXISTS blacklist:a", logoutOfAnn, true},
		{"EXISTS blacklist:a", revokeOfAnn, true},
		{"SISMEMBER blacklist a", revokeOfAnn, true},
		{"REVOKD.CHECK ID a", revokeOfAnn, true},
		{"EXISTS blacklist:a", "REVOKD.REVOKE SESSION " + sid, true},
		{"EXISTS blacklist:a", "REVOKD.REVOKE TOKEN $T SCOPE SESSION", true},
		{"EXISTS blacklist:a", "REVOKD.REVOKE TOKEN $T LOGOUT EVERYWHERE", true},
		{"EXISTS blacklist:a", "REVOKD.REVOKE TOKEN $T LOGOUT OTHER-DEVICES", true},
		{"EXISTS blacklist:a", "REVOKD.REVOKE TOKEN $T LOGOUT SESSION", false},
		{"EXISTS blacklist:a", "REVOKD.REVOKE TOKEN $T", false},
		{"EXISTS blacklist:a", "REVOKD.REVOKE ID a", false},
		{"EXISTS blacklist:a", "SETEX session:revoked:a 60 1", false},
		{"GET revoked_before:ann", logoutOfAnn, true},
		{"GET revoked_before:ann", "REVOKD.REVOKE ID a", true},
		{"GET revoked_before:ann", "SET revoked_before:ann 1793620700", false},
		{"MGET revoked_before:ann blacklist:a", "REVOKD.REVOKE ID a", false},
		{"MGET blacklist:$T blacklist:a", logoutOfAnn, false},
	} {
		t.Run(test.lookup+" "+test.write, func(t *testing.T) {
			t.Parallel()
			f := apitest.Start(t)
			c := apitest.DialRedis(t, f.ServeRedis())
			token := f.Mint(devissuer.Params{Sub: "ann", Sid: sid, IssuedAt: apitest.Noon.Add(-time.Minute)})
			c.Do(strings.Fields(strings.ReplaceAll(test.lookup, "$T", token))...)

			if got := isUnseen(c, strings.ReplaceAll(test.write, "$T", token)); got != test.unseen {
				t.Errorf("the write fails: %v, want %v", got, test.unseen)
			}
			if test.write == logoutOfAnn || test.write == revokeOfAnn { // it is stored in either case
				c.Script("REVOKD.CHECK " + token + ` -> ["verdict" "revoked"...`)
			}
		})
	}
}

// Commands fail like the Redis port, and other callers of the API do not.
func TestCommandThatLookupsMissFails(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	apitest.DialRedis(t, f.ServeRedis()).Script("EXISTS blacklist:a -> 0")
	for _, test := range []struct {
		method, body string
		unseen       bool
	}{
		{"Block", `{"who":{"user":"bob"}}`, true},
		{"Block", `{"who":{"user":"bob"}}`, true}, // a repetition is no better
		{"Unblock", `{"who":{"user":"bob"}}`, false},
		{"Logout", `{"who":{"user":"cy"},"scope":"LOGOUT_SCOPE_EVERYWHERE"}`, true},
		{"Revoke", `{"who":{"user":"di"}}`, true},
		{"Revoke", `{"match":{"claims":{"jti":"b"}}}`, false},
	} {
		got := asCommand(f, test.method, test.body)
		failed := strings.Contains(got, `"code"`)
		if failed != test.unseen || failed != strings.Contains(got, unseenCure) {
			t.Errorf("%s %s of a command = %s, want it to fail: %v", test.method, test.body, got, test.unseen)
		}
		if r := f.Post(test.method, test.body); r.Code != "ok" {
			t.Errorf("%s %s of an application = %s, want ok", test.method, test.body, r.Text)
		}
	}
}

// The failure ends with any sign that an application sees whole tokens, and a day after the last lookup.
func TestWhatEndsFailureOfUnseenWrites(t *testing.T) {
	t.Parallel()
	check := func(f *apitest.Fixture) string {
		return fmt.Sprintf(`{"token":%q}`, f.Mint(devissuer.Params{Sub: "bob"}))
	}
	for _, test := range []struct {
		name   string
		unseen bool
		then   func(*apitest.Fixture, *apitest.RedisConn)
	}{
		{"a check", false, func(f *apitest.Fixture, _ *apitest.RedisConn) { f.Post("Check", check(f)) }},
		{"an operator's check", true, func(f *apitest.Fixture, _ *apitest.RedisConn) {
			asCommand(f, "Check", check(f))
		}},
		{"a forged token", true, func(_ *apitest.Fixture, c *apitest.RedisConn) { c.Do("REVOKD.CHECK", "a.b.c") }},
		{"a check by ids", false, func(_ *apitest.Fixture, c *apitest.RedisConn) {
			c.Script(`REVOKD.CHECK ID a USER ann SESSION s ISSUED 1793620700 -> ["verdict" "revoked"...`)
		}},
		{"an idle library", false, func(f *apitest.Fixture, _ *apitest.RedisConn) {
			f.Send(http.MethodPost, "/v1/sync", "application/json", `{}`)
		}},
		{"an idle replica", false, func(f *apitest.Fixture, _ *apitest.RedisConn) {
			ours, theirs := apitest.NewPipe()
			var session sync.WaitGroup
			replica := node.SessionPeer{Name: "c", Client: true}
			session.Go(func() { _ = f.Node.Session(context.Background(), ours, replica) })
			apitest.Eventually(f, "the node has a follower", func() bool { return len(f.Node.Followers()) > 0 })
			theirs.Close()
			session.Wait()
		}},
		{"a day without lookups", false, func(f *apitest.Fixture, _ *apitest.RedisConn) { f.Advance(24 * time.Hour) }},
		{"a check of last week", true, func(f *apitest.Fixture, c *apitest.RedisConn) {
			f.Post("Check", check(f))
			f.Advance(7 * 24 * time.Hour)
			c.Script("EXISTS blacklist:a -> 0")
		}},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			f := apitest.Start(t)
			c := apitest.DialRedis(t, f.ServeRedis())
			c.Script("EXISTS blacklist:a -> 0")
			if !isUnseen(c, revokeOfAnn) {
				t.Fatal("the write succeeds after a lookup, want it to fail")
			}

			test.then(f, c)
			if got := isUnseen(c, revokeOfAnn); got != test.unseen {
				t.Errorf("the write fails: %v, want %v", got, test.unseen)
			}
		})
	}
}

// A lookup fails only the writes that its caller could make.
func TestLookupOfWeakerCallerFailsNoWrite(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		role, limits           string
		logout, block, ownOnly bool
	}{
		{role: "reader"},
		{role: "writer", limits: ", grants: [{iss: " + devissuer.Name + "}]", ownOnly: true},
		{role: "writer", limits: ", actions: [logout]", logout: true},
		{role: "writer", logout: true, block: true},
	} {
		t.Run(test.role+test.limits, func(t *testing.T) {
			t.Parallel()
			f := apitest.Start(t, func(s *apitest.Setup) {
				s.API.Dev = nil
				s.API.Now = func() time.Time { return apitest.Noon }
				s.API.Credentials = apitest.ParseCredentials(t, fmt.Sprintf("tokens: ["+
					"{name: op, sha256: $ADMIN, role: admin, expires: 2026-12-01T00:00:00Z}, "+
					"{name: app, sha256: $%s, role: %s, expires: 2026-12-01T00:00:00Z%s}]",
					strings.ToUpper(test.role), test.role, test.limits))
			})
			addr := f.ServeRedis()
			app, admin := apitest.DialRedis(t, addr), apitest.DialRedis(t, addr)
			app.Script("AUTH " + apitest.TokenOf(test.role) + " -> +OK\nEXISTS blacklist:a -> 0")
			admin.Script("AUTH " + apitest.TokenOf("admin") + " -> +OK")
			f.UseToken(apitest.TokenOf("admin"))

			if got := isUnseen(admin, revokeOfAnn); got != test.logout {
				t.Errorf("the admin's revocation fails: %v, want %v", got, test.logout)
			}
			if got := asCommand(f, "Block", `{"who":{"user":"bob"}}`); strings.Contains(got, `"code"`) != test.block {
				t.Errorf("the admin's block = %s, want a failure: %v", got, test.block)
			}
			if test.ownOnly && !isUnseen(app, revokeOfAnn) {
				t.Error("the caller's own revocation succeeds, want it to fail")
			}
		})
	}
}
