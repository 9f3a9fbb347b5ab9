package denylist

import (
	"bytes"
	"strings"
	"testing"

	keys "github.com/revokd/revokd/internal/front/redis"
)

// Reads have no value, and come before and after a write. All get one layout, because a node takes the first that fits.
func TestOneLayoutForAKey(t *testing.T) {
	for commands, want := range map[string]string{
		"GET last_logout:42":                                            "last_logout:{user}",
		"SET token_invalidated_at:42 1700000000":                        "token_invalidated_at:{user}",
		"GET revoked_before:tenant:42":                                  "revoked_before:tenant:{jti}",
		"GET blacklist:user:42:x,SET blacklist:user:42:x 1":             "blacklist:user:{jti}:*",
		"GET bl:user:42:x,SET bl:user:42:x 1700000000,GET bl:user:42:x": "bl:user:{user}:*",
		"GET blacklist:abcdef:x,SET blacklist:abcdef:x 1700000000":      "blacklist:{jti}:*",
		"SET revoked_before:device:42 1700000000":                       "revoked_before:device:{jti}",
	} {
		l := &List{cfg: Config{Keys: new(keys.Keys)}, report: Report{Findings: map[Finding]Count{}}}
		for command := range strings.SplitSeq(commands, ",") {
			l.try(bytes.Fields([]byte(command)), false)
		}
		l.preferUsers()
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
