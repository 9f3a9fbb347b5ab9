package redisimport

import (
	"bytes"
	"encoding/base64"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/denylist"
)

// For keys that revokd does not recognize, import --check suggests one --redis-key layout that fits both their reads
// and their writes. Two layouts would not work, because a node uses only the first that matches. The table maps
// comma-separated Redis commands to the expected layout.
func TestReadsAndWritesGetOneLayout(t *testing.T) {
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
		l := newTrial(nil)
		for command := range strings.SplitSeq(commands, ",") {
			l.classifyCommand(bytes.Fields([]byte(command)), false)
		}

		found, numCommands := l.Report().Findings, 1+strings.Count(commands, ",")
		for f, n := range found {
			if f.Outlook != NeedsFlag || f.Advice != want || int(n.Commands) != numCommands {
				t.Errorf("findings for %q = %v, want NeedsFlag with %s for all commands", commands, found, want)
			}
		}
		if len(found) != 1 {
			t.Errorf("%q gives %d findings, want 1", commands, len(found))
		}
	}
}

// import --check classifies a command for data other than revocations as Foreign, even if a denylist has the same key
// prefix.
func TestUnrelatedDataIsForeign(t *testing.T) {
	for _, command := range []string{
		"GET app:cart:7", "SET min_iat:tenant:7 1700000000", "SET password_changed:7 mailed", "SET seen:7 1700000000",
	} {
		// The first command makes "app:" look like the prefix of a denylist.
		l := newTrial(nil)
		l.classifyCommand(bytes.Fields([]byte("SET app:9f86d081884c7d65 revoked")), false)
		l.classifyCommand(bytes.Fields([]byte(command)), false)

		// Findings are grouped by the leading words of the key, such as "app:".
		words, _ := denylist.Purpose(bytes.Fields([]byte(command))[1])
		if found := l.Report().Findings; found[Finding{Outlook: Foreign, Words: words}].Commands != 1 {
			t.Errorf("findings for %q = %v, want one Foreign command under %q", command, found, words)
		}
	}
}

// newTrial returns a List for import --check that has no Redis, and a fixed clock.
func newTrial(verify func(string) string) *List {
	now := func() time.Time { return time.Unix(1_800_000_000, 0) }
	return newList(Config{Keys: new(denylist.Keys), Trial: true, Now: now, Verify: verify}, nil)
}

// import --check predicts Works only if revokd would handle all commands as Redis does. Otherwise the finding with the
// worst outlook explains the difference. The clock stands at 1800000000, and "script" marks a command from a Lua
// script.
func TestImportCheckPredictsWhichCommandsWork(t *testing.T) {
	jwt := func(claims, signature string) string {
		return "eyJhbGciOiJIUzI1NiJ9." + base64.RawURLEncoding.EncodeToString([]byte(claims)) + "." + signature
	}
	tokens := strings.NewReplacer(
		"ACCESS", jwt(`{"iat":1799999000,"exp":1800000600}`, "first"),
		"LONGER", jwt(`{"iat":1799999000,"exp":1800090000}`, "second"),
		"REFRESH", jwt(`{"type":"refresh"}`, "first"),
	)
	// This stands in for a node that has the first signing key but not the second.
	node := func(token string) string {
		if strings.HasSuffix(token, "second") {
			return "wrong signature"
		}
		return ""
	}

	for _, c := range []struct {
		commands string              // separated by commas
		verify   func(string) string // asks a node about a JWT; nil if there is no node
		worst    Outlook             // the worst outlook expected among the findings
		advice   string              // a part of that finding's advice
	}{
		{
			commands: "SETEX bl:7 60 1,SETEX bl:7 59 1,EXPIRE bl:7 90,TTL bl:7," +
				"SENTINEL MASTERS,GET __Booksleeve_TieBreak",
			worst: Works,
		},
		{
			commands: "SETEX user_blacklist:42 86400 1800000000,DEL user_blacklist:42", worst: Fails,
			advice: "compare that time with iat",
		},
		{commands: "SREM blacklist 7", worst: Fails, advice: "taken back"},
		{commands: "SETEX bl:7 60 1,EXPIRE bl:7 0", worst: Fails, advice: "cannot be shortened"},
		{commands: "SETEX bl:7 60 1,EXPIRE bl:7 30", worst: Fails, advice: "cannot be shortened"},
		{commands: "SADD blacklist 7,EXPIRE blacklist 60", worst: Fails, advice: "a set cannot expire"},
		{commands: "SETEX bl:7 60 1,PERSIST bl:7,TTL bl:7", worst: Works},
		{
			commands: "SET revoked_before:7 1800000000,SET revoked_before:7 1700000000", worst: Differs,
			advice: "never lowers",
		},
		{commands: "SET revoked_before:7 1800000000,EXPIRE revoked_before:7 9", worst: Works},
		{commands: "SET revoked_before:7 1800003600", worst: Fails, advice: "5 s ahead"},
		{commands: "SET bl:undefined 1", worst: Fails, advice: "missing value"},
		{commands: "SET bl:7 1 PXAT 1800000060", worst: Fails, advice: "option or time"},
		{commands: "MGET bl:7 cart:7", worst: Fails, advice: "Other data belongs in Redis"},
		{commands: "SCAN 0 MATCH blacklist:*", worst: Fails, advice: "cannot list"},
		{commands: "EVALSHA 9f86 1 blacklist:7", worst: Fails, advice: "no scripts"},
		{commands: "script SET 0b9f6c1e-7a52-4c0d-9e33-5d1f2a8b7c64 1", worst: Fails, advice: "no scripts"},
		{commands: "CLIENT TRACKING ON", worst: Fails, advice: "client-side caching"},
		{commands: "SET bl:7 1,EXPIRE bl:7 60,TTL bl:7", worst: Works},
		{commands: "SETEX bl:7 600 1,SETEX bl:7 60 1", worst: Differs, advice: "longer than in Redis"},
		{commands: "SET bl:access:7 1,GET bl:refresh:7", worst: Differs, advice: "exist together"},
		{commands: `SET bl:7 {"value":"bob"}`, worst: Differs, advice: "--redis-value"},
		// A JWT under the prefix "token:" may be a session, unless its value says "revoked".
		{commands: "SET token:ACCESS 42", worst: Fails, advice: "Sessions belong in Redis"},
		{commands: "SET token:ACCESS 1", worst: Fails, advice: "Sessions belong in Redis"},
		{commands: "GET token:ACCESS", worst: Fails, advice: "Sessions belong in Redis"},
		{commands: "SET token:ACCESS revoked", worst: Works},
		// Refresh tokens, and tokens of different lifetimes, may have another signing key. Only a node can tell.
		{commands: "GET bl:REFRESH", worst: Unverified, advice: "second secret"},
		{commands: "GET bl:ACCESS,GET bl:LONGER", worst: Unverified, advice: "second secret"},
		{commands: "GET bl:ACCESS,GET bl:REFRESH", verify: node, worst: Works},
		{commands: "GET bl:ACCESS,SISMEMBER blacklist LONGER", verify: node, worst: Fails, advice: "wrong signature"},
	} {
		l := newTrial(c.verify)
		for command := range strings.SplitSeq(tokens.Replace(c.commands), ",") {
			if command, scripted := strings.CutPrefix(command, "script "); scripted {
				l.classifyScriptCommand(bytes.Fields([]byte(command)))
			} else {
				l.classifyCommand(bytes.Fields([]byte(command)), false)
			}
		}

		found := slices.Collect(maps.Keys(l.Report().Findings))
		worst := slices.MaxFunc(found, func(a, b Finding) int { return int(a.Outlook) - int(b.Outlook) })
		if worst.Outlook != c.worst || !strings.Contains(worst.Advice, c.advice) {
			t.Errorf("findings for %q = %+v, want the worst outlook %d with %q", c.commands, found, c.worst, c.advice)
		}
	}
}

// otherDatabases lists the databases in a reply to INFO keyspace, except the one in use.
func TestOtherDatabasesOmitsCurrentDatabase(t *testing.T) {
	const info = "# Keyspace\r\ndb0:keys=1\r\ndb1:keys=2\r\ndb10:keys=3\r\n"
	for own, want := range map[int]string{0: "1 10", 1: "0 10", 2: "0 1 10"} {
		if got := strings.Join(otherDatabases(info, own), " "); got != want {
			t.Errorf("otherDatabases(info, %d) = %q, want %q", own, got, want)
		}
	}
}
