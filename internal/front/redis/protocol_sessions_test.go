package redis_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/apitest"
)

// The id in a key such as session:revoked:ID may be a session's or a token's. Checks reject the tokens of both for as
// long as the key exists, unless a layout says that it is a jti.
func TestKeyThatMayNameSessionRevokesIt(t *testing.T) {
	t.Parallel()
	const id = "3f2504e0-4f89-41d3-9a0c-0305e82c3301"
	for _, test := range []struct {
		key, commands, layout string
		session, endless      bool
	}{
		{key: "session:revoked:ID", commands: "SETEX KEY 3600 yes -> +OK", session: true},
		{key: "app:sess:blacklist:ID", commands: "SET KEY yes NX EX 3600 -> +OK", session: true},
		{key: "sid:revoked:ID", commands: "SET KEY yes -> +OK\nEXPIRE KEY 3600 -> 1", session: true},
		{key: "session:revoked:ID", commands: "SETEX KEY 5 yes -> +OK\nEXPIRE KEY 3600 -> 1", session: true},
		{key: "session:revoked:ID", commands: "MSET KEY yes bl:a 1 -> +OK", session: true, endless: true},
		{key: "sess:jwt:blacklist:ID", commands: "SETEX KEY 3600 yes -> +OK"},
		{key: "session:revoked:ID", commands: "SETEX KEY 3600 yes -> +OK", layout: "session:revoked:{jti}"},
		{key: "revoked:ID", commands: "SETEX KEY 3600 yes -> +OK"},
	} {
		t.Run(test.key, func(t *testing.T) {
			t.Parallel()
			f := apitest.Start(t, func(s *apitest.Setup) { s.API.Redis.Keys = strings.Fields(test.layout) })
			c := apitest.DialRedis(t, f.ServeRedis())
			key := strings.Replace(test.key, "ID", id, 1)
			wantRevoked := func(jti, sid string, want bool) {
				t.Helper()
				claims := fmt.Sprintf(`{"sub":"ann","claims":{"jti":%q},"sid":%q}`, jti, sid)
				got := c.Do("REVOKD.CHECK", f.MintJSON(claims))
				if !strings.Contains(got, map[bool]string{true: `"revoked"`, false: `"active"`}[want]) {
					t.Errorf("after %q the check of %s = %s, want revoked: %v", test.commands, claims, got, want)
				}
			}

			c.Script(strings.ReplaceAll(test.commands+"\nGET KEY -> \"yes\"", "KEY", key))
			f.Advance(50 * time.Minute)
			wantRevoked(id, "other", true)
			wantRevoked("other", id, test.session)
			wantRevoked("other", "other", false)

			if !test.endless {
				f.Advance(26 * time.Hour) // a key that had no TTL at first has a margin of a day
				c.Script("EXISTS " + key + " -> 0")
				wantRevoked("other", id, false)
			}
		})
	}
}
