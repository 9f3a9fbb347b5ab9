package denylist

import (
	"bytes"
	"strings"
	"testing"

	keys "github.com/revokd/revokd/internal/front/redis"
)

// Reads have no value, and come before and after a write. All get one layout, because a node takes the first that fits.
func TestOneLayoutForAKey(t *testing.T) {
	const id = "0b9f6c1e-7a52-4c0d-9e33-5d1f2a8b7c64"
	for commands, want := range map[string]string{
		"GET last_logout:42":                                            "last_logout:{user}",
		"SET token_invalidated_at:42 1700000000":                        "token_invalidated_at:{user}",
		"GET revoked_before:tenant:42":                                  "revoked_before:tenant:{jti}",
		"GET blacklist:user:42:x,SET blacklist:user:42:x 1":             "blacklist:user:{jti}:*",
		"GET bl:user:42:x,SET bl:user:42:x 1700000000,GET bl:user:42:x": "bl:user:{user}:*",
		"GET blacklist:abcdef:x,SET blacklist:abcdef:x 1700000000":      "blacklist:{jti}:*",
		"SET revoked_before:device:42 1700000000":                       "revoked_before:device:{jti}",

		"GET jwt:" + id + ",SET jwt:" + id + " revoked,EXISTS jwt:" + id: "jwt:{jti}",

		"GET password_changed:42,SET password_changed:42 1700000000": "password_changed:{user}",
		"SET min_iat:42 1700000000,GET min_iat:42":                   "min_iat:{user}",
		"SET user:42:passwordChangedAt 1700000000":                   "user:{user}:passwordChangedAt",
	} {
		l := &List{cfg: Config{Keys: new(keys.Keys)}, report: Report{Findings: map[Finding]Count{}}}
		for command := range strings.SplitSeq(commands, ",") {
			l.try(bytes.Fields([]byte(command)), false)
		}
		l.settle()
		found := l.Report().Findings
		for f, n := range found {
			if f.Outlook != NeedsFlag || f.Advice != want || int(n.Commands) != 1+strings.Count(commands, ",") {
				t.Errorf("%s: %v, want %s", commands, found, want)
			}
		}
		if len(found) != 1 {
			t.Errorf("%s: %d findings", commands, len(found))
		}
	}
}

// Other data stays in Redis, also beside a denylist with the same prefix.
func TestOtherDataStays(t *testing.T) {
	for _, command := range []string{
		"GET app:cart:7", "SET min_iat:tenant:7 1700000000", "SET password_changed:7 mailed", "SET seen:7 1700000000",
	} {
		l := &List{cfg: Config{Keys: new(keys.Keys)}, report: Report{Findings: map[Finding]Count{}}}
		l.try(bytes.Fields([]byte("SET app:9f86d081884c7d65 revoked")), false)
		l.try(bytes.Fields([]byte(command)), false)
		l.settle()
		words, _ := keys.Purpose(bytes.Fields([]byte(command))[1])
		if found := l.Report().Findings; found[Finding{Outlook: Foreign, Words: words}].Commands != 1 {
			t.Errorf("%s: %v", command, found)
		}
	}
}
