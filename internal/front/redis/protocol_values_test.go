package redis_test

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/testkit/apitest"
)

// sharedValueRecords is the number of extra records in which a node stores the value "1" once, for all keys that have
// it.
const sharedValueRecords = 4

// recordCount returns the number of records that the node stores.
func recordCount(f *apitest.Fixture) int { return f.Node.Status().Table.Items }

// A key returns the value that was last set for it, up to the limit of 4096 bytes.
func TestKeyReturnsItsOwnValue(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	c := apitest.DialRedis(t, f.ServeRedis())
	raw := f.Mint(devissuer.Params{Sub: "canary-ann", Claims: map[string]any{"jti": "canary-whole"}})
	values := map[string]string{"blacklist:" + raw: "Bearer " + raw, "blacklist:canary-long-id": "is canary-long-id!"}
	for i, size := range []int{0, 1, 3, 4, 5, 11, 12, 255, 256, 257, 4096} {
		values[fmt.Sprint("blacklist:canary-", i)] = strings.Repeat("\xff\x00canary", size)[:size]
	}

	// The node may store equal values under one prefix only once, and must not mix them up. The deferred GETs read
	// these keys after all other writes of the test.
	for i, v := range []string{"ann", "ann", "ann", "bob", "bob", "true", "revoked", "true", "ann"} {
		if got := c.Do("SETEX", fmt.Sprint("bl:", i), "60", v); got != "+OK" {
			t.Fatalf("SETEX bl:%d = %s, want +OK", i, got)
		}
		defer c.Script(fmt.Sprintf("GET bl:%d -> %q", i, v))
	}

	// Values of many sizes, and values that contain their key's id.
	for key, v := range values {
		if got := c.Do("SETEX", key, "60", v); got != "+OK" {
			t.Fatalf("SETEX with a value of %d bytes = %s, want +OK", len(v), got)
		}
	}
	for key, v := range values {
		if got := c.Do("GET", key); got != strconv.Quote(v) {
			t.Errorf("GET %.40s = %.60s, want %.60q", key, got, v)
		}
	}

	// An oversized value is refused. The last write of a key wins, also within MSET or a transaction. Finally, WATCH
	// notices a change of only the value.
	c.Script("SET blacklist:a " + strings.Repeat("x", 4097) + ` -> -REFUSED the value is too long...
		SET blacklist:a true -> +OK
		SET blacklist:a other -> +OK
		GET blacklist:a -> "other"
		SET blacklist:a true -> +OK
		GET blacklist:a -> "true"
		SET blacklist:b true -> +OK
		SET blacklist:b revoked -> +OK
		GET blacklist:b -> "revoked"
		SET bl_b third -> +OK
		MGET blacklist:b bl_b -> ["revoked" "third"]
		MSET blacklist:e true bl_e revoked -> +OK
		MGET blacklist:e bl_e -> ["true" "revoked"]
		MSET blacklist:c true blacklist:c 1 blacklist:c revoked -> +OK
		GET blacklist:c -> "revoked"
		MULTI -> +OK
		SET blacklist:d revoked -> +QUEUED
		SET blacklist:d 1 -> +QUEUED
		SET blacklist:d true -> +QUEUED
		EXEC -> [+OK +OK +OK]
		GET blacklist:d -> "true"
		WATCH blacklist:d -> +OK
		SET blacklist:d changed KEEPTTL -> +OK
		MULTI -> +OK
		EXEC -> nil`)
}

// A value lasts as long as its key, even if the key is extended or a later write has a shorter TTL.
func TestValueLastsAsLongAsItsKey(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	c := apitest.DialRedis(t, f.ServeRedis())

	// Each key is written with a TTL of 10 s, and also gets one of ten hours. bl:shared repeats the value of bl:own.
	c.Script(`
		SETEX bl:own 10 mine -> +OK
		SETEX bl:shared 10 mine -> +OK
		SETEX bl:shorter 36000 first -> +OK
		SETEX bl:shorter 10 second -> +OK
		EXPIRE bl:own 36000 -> 1
		GETEX bl:shared EX 36000 -> "mine"`)

	// After five hours, all three values must still be there.
	f.Advance(5 * time.Hour)
	c.Script(`MGET bl:own bl:shared bl:shorter -> ["mine" "mine" "second"]`)
}

// Keys that all have the same value, or their own id as the value, take about one record each.
func TestKeysWithSameValueTakeOneRecordEach(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	c := apitest.DialRedis(t, f.ServeRedis())

	// Each form is the key and value of a SET, in which %s and %[1]s stand for a unique UUID.
	for round, form := range []string{
		"blacklist:%s true", "bl_%s any-text", "revoked:%s %[1]s", "deny:%s:jti:%[1]s x",
	} {
		const n = 300
		before := recordCount(f)
		for i := range n {
			fmt.Fprintf(c, "SET "+form+"\r\n", fmt.Sprintf("%08d-4f89-41d3-9a0c-%012d", round, i))
		}
		for range n {
			if got := c.Answer(); got != "+OK" {
				t.Fatalf("SET %s = %s, want +OK", form, got)
			}
		}

		// Allow 10 extra records for storing the common value once.
		if more := recordCount(f) - before; more > n+10 {
			t.Errorf("SET %s makes %d records for %d keys, want at most %d", form, more, n, n+10)
		}
	}
}

// An MSET succeeds even if its values do not fit into one write.
func TestMSetLargerThanOneWriteSucceeds(t *testing.T) {
	t.Parallel()
	c := apitest.DialRedis(t, apitest.Start(t).ServeRedis())

	// 140 different values of the maximum size, 4096 bytes, are more than the service accepts in one write.
	args := []string{"MSET"}
	for i := range 140 {
		args = append(args, fmt.Sprint("bl:", i), fmt.Sprintf("%4096d", i))
	}
	if set, get := c.Do(args...), c.Do("GET", "bl:139"); set != "+OK" || get != strconv.Quote(args[len(args)-1]) {
		t.Errorf("MSET = %s and GET = %.50s, want +OK and the last value", set, get)
	}
}

// A token that was not revoked with SET has no Redis value. Its key then reads as the generic value, such as "true",
// that other keys with its prefix have, or else as "1". It never gets another key's data, such as a user name.
func TestKeyWithoutOwnValueGetsConstant(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	c := apitest.DialRedis(t, f.ServeRedis())
	raw := f.Mint(devissuer.Params{Sub: "canary-ann", IssuedAt: apitest.Noon.Add(-time.Minute)})

	// Revoke the id "api" without a value, and read it under three prefixes. keyv:bl: and denied: have generic values,
	// and blacklist: has a user name. Ann's key keeps its own value, even after all her tokens are revoked.
	c.Do("REVOKD.REVOKE", "ID", "api")
	c.Script(`
		MSET blacklist:1 canary-bob blacklist:2 canary-bob blacklist:` + raw + ` canary-bob -> +OK
		SET keyv:bl:3 {"value":true,"expires":1793620802000} PX 2000 -> +OK
		SET denied:4 logged-out -> +OK
		SET revoked_before:canary-ann 1793620800 -> +OK
		GET blacklist:` + raw + ` -> "canary-bob"
		MGET keyv:bl:api denied:api -> ["{\"value\":true}" "logged-out"]
		GET blacklist:api -> "1"`)

	// The application may not understand the fallback "1", so the status warns the operator.
	if got := f.Post("Status", "{}").Field("notes"); !strings.Contains(got, "--redis-value") {
		t.Errorf("the status notes are %s, want the advice to set --redis-value", got)
	}
}

// Setting a user's key to a time revokes that user's earlier tokens. The time reads back as written, and never moves
// back.
func TestUserKeySetsCutoff(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(s *apitest.Setup) { s.API.Redis.Keys = []string{"out:{user}"} })
	c := apitest.DialRedis(t, f.ServeRedis())

	// Each user has a different key layout and time format. Every time revokes a token issued at 1793620699, and not
	// one issued at 1793620700, which is 100 s before the node's clock.
	const uuid = "3f1c2b9e-8d4a-4f6b-9c1d-2e5a7b8c9d01"
	for user, form := range map[string]struct{ key, value string }{
		uuid: {"revoked_before:%s", "1793620700"}, "42": {"blacklist:user:%s", "1793620700000"},
		"canary-a": {"app:auth:user:%s:revoked_at", "1793620699.5"}, "canary-b": {"out:%s", "2026-11-02T12:58:20+01:00"},
		"canary-c": {"keyv:logout_all:%s", `{"value":1793620700,"expires":1793624400000}`},
	} {
		early := f.Mint(devissuer.Params{Sub: user, IssuedAt: time.Unix(1793620699, 0)})
		late := f.Mint(devissuer.Params{Sub: user, IssuedAt: time.Unix(1793620700, 0)})
		// After the first SET, neither an earlier time, NX nor DEL changes the value. A later time revokes LATE too.
		c.Script(strings.NewReplacer("KEY", fmt.Sprintf(form.key, user), "QUOTED", strconv.Quote(form.value), "VALUE",
			form.value,
			"EARLY", early, "LATE", late, "WHO", user).Replace(`
			GET KEY -> nil
			SET KEY VALUE EX 60 -> +OK
			GET KEY -> QUOTED
			TTL KEY -> 60
			REVOKD.CHECK EARLY -> ["verdict" "revoked"...
			REVOKD.CHECK LATE -> ["verdict" "active"...
			REVOKD.CHECK ID WHO -> ["verdict" "active"...
			SET KEY 1793620000 EX 90 -> +OK
			SET KEY 1793620750 NX -> nil
			DEL KEY -> -REFUSED a revocation cannot be taken back...
			GET KEY -> QUOTED
			SET KEY 1793620750 KEEPTTL -> +OK
			GET KEY -> "1793620750"
			TTL KEY -> 90
			REVOKD.CHECK LATE -> ["verdict" "revoked"...`))
	}

	// The value must be a time with a zone, and not an hour ahead. A time long ago is accepted. The last command keeps
	// that key for over 55 hours, for the next step.
	c.Script(`
		SET blacklist:user:7 1 -> -REFUSED the key names a user...
		SET blacklist:user:7 2026-11-02T11:00:00 -> -REFUSED the key names a user...
		SET blacklist:user:7 1793624400 -> -REFUSED ...
		GET blacklist:user:7 -> nil
		SET blacklist:user:7 1593620700 EX 60 -> +OK
		SET blacklist:user:7 1593620700.0 EX 60 -> +OK
		EXPIRE blacklist:user:7 200000 -> 1`)

	// The cutoff outlasts its key's TTL, and a key with a long TTL stays readable.
	f.Advance(2 * time.Minute)
	c.Script(`
		GET blacklist:user:42 -> nil
		REVOKD.CHECK USER 42 ISSUED 1793620699 -> ["verdict" "revoked"...`)
	f.Advance(48 * time.Hour)
	c.Script(`GET blacklist:user:7 -> "1593620700.0"`)

	// A node that is not ready must not reply that the key is missing.
	apitest.DialRedis(t, apitest.Start(t, func(s *apitest.Setup) { s.NoRun = true }).ServeRedis()).Script(`
		GET blacklist:user:7 -> -LOADING revokd cannot judge: not_ready
		SISMEMBER blacklist 7 -> -LOADING revokd cannot judge: not_ready`)
}

// A set of tokens works as a denylist. Keys that look like a session store, or that have several tokens, are refused.
func TestTokenSetsWorkAndSessionKeysAreRefused(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(s *apitest.Setup) { s.API.Redis.Keys = []string{"OUT_{jti}", "kong:*:jwts{set}"} })
	ann, bob := f.Mint(devissuer.Params{Sub: "canary-ann"}), f.Mint(devissuer.Params{Sub: "canary-bob"})

	// The script's paragraphs show that:
	//  1. an object under a key without a word such as "blacklist" is refused as a session;
	//  2. SADD revokes tokens, which then appear in every denylist set and cannot be removed or listed;
	//  3. a key or member with two tokens is refused;
	//  4. a session-like key accepts "revoked" but no DEL, and objects are accepted under configured or denylist keys.
	apitest.DialRedis(t, f.ServeRedis()).Script(strings.NewReplacer("ANN", ann, "BOB", bob).Replace(`
		SET TOKEN_ANN {"id":1} -> -REFUSED revokd keeps revoked tokens, and this looks like a session...
		MSET 3f1c2b9e-8d4a-4f6b-9c1d-2e5a7b8c9d01 a:1:{i:0;i:1;} -> -REFUSED revokd keeps revoked tokens, and this looks like...
		GET TOKEN_ANN -> nil
		DEL TOKEN_ANN -> 0

		SISMEMBER blacklisted_tokens ANN -> 0
		SADD blacklisted_tokens ANN canary-1 ANN -> 2
		SADD blacklisted_tokens ANN -> 0
		EXPIRE blacklisted_tokens 60 -> -REFUSED a set cannot expire...
		SREM blacklisted_tokens BOB -> 0
		SREM blacklisted_tokens ANN -> -REFUSED a revocation cannot be taken back...
		SMISMEMBER kong:a:jwts ANN BOB canary-1 canary-2 -> [1 0 1 0]
		REVOKD.CHECK ANN -> ["verdict" "revoked"...
		SADD blacklisted_users 7 -> -REFUSED revokd keeps revoked tokens, and the name of this set...
		SMEMBERS blacklisted_tokens -> -REFUSED revokd stores fingerprints...

		EXISTS blacklist:BOB,ANN -> -REFUSED the key has more than one token...
		EXISTS blacklist:ANN.BOB -> -REFUSED the key has more than one token...
		EXISTS blacklist:ANNBOB -> -REFUSED the key has more than one token...
		SISMEMBER blacklist BOB,ANN -> -REFUSED a member of the set must be one token...

		SET TOKEN_ANN revoked -> +OK
		DEL TOKEN_ANN -> -REFUSED a revocation cannot be taken back. If this key is a session...
		SET OUT_BOB {"id":2} -> +OK
		SET blacklist:ANN {"id":1} -> +OK
		MGET OUT_BOB blacklist:ANN TOKEN_ANN -> ["{\"id\":2}" "{\"id\":1}" "revoked"]`))
}

// Each kind of refusal appears in the log and the status. Refused writes, which may be lost logouts, are audited too.
func TestRefusalsAppearInLogStatusAndAudit(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	c := apitest.DialRedis(t, f.ServeRedis())

	// Neither an unknown CLIENT subcommand nor a missing key counts as a refusal.
	c.Script("CLIENT FOO -> -ERR unknown subcommand...\nGET blacklist:canary -> nil")
	if got := f.Post("Status", "{}").Field("notes"); strings.Contains(got, "redis_refused") {
		t.Errorf("the status notes are %s, want no redis_refused yet", got)
	}

	// Send each command twice. The status counts both, the log has only the first, and each write is audited.
	for _, test := range []struct {
		kind, command, advice string
		auditLines            int
	}{
		{kind: "key", command: "SET app7:canary 1", advice: "--redis-key", auditLines: 1},
		{kind: "listing", command: "KEYS logout_canary*", advice: "EXISTS"},
		{kind: "hash", command: "HSET blacklist:canary a b", advice: "IDistributedCache", auditLines: 1},
		{kind: "counter", command: "INCR token_version:canary", advice: "REVOKD.REVOKE USER", auditLines: 1},
		{kind: "tags", command: "GET laravel:tag:canary:key", advice: "RevokdStorage"},
		{kind: "set", command: "SADD canary canary", advice: "{set}", auditLines: 1},
		{kind: "time", command: "SET revoked_before:canary 3", advice: "revokd block", auditLines: 1},
		{kind: "command", command: "canary canary", advice: "use Redis"},
		{kind: "malformed", command: "SETEX blacklist:canary canary 1", advice: "wrong number", auditLines: 1},
	} {
		before := len(f.AuditOf("access"))
		for range 2 {
			c.Do(strings.Fields(test.command)...)
		}

		notes := f.Post("Status", "{}").Field("notes")
		if !strings.Contains(notes, "("+test.kind+": 2,") || !strings.Contains(notes, test.advice) {
			t.Errorf("after %s twice, the status notes are %s, want 2 of the kind %s and the advice %q",
				test.command, notes, test.kind, test.advice)
		}
		f.NoSecrets("the status", notes)
		if n := strings.Count(f.Logs.String(), "refused ("+test.kind+": "); n != 1 {
			t.Errorf("%s twice makes %d log lines, want 1", test.command, n)
		}
		if n := len(f.AuditOf("access")) - before; n != 2*test.auditLines {
			t.Errorf("%s twice makes %d audit lines, want %d", test.command, n, 2*test.auditLines)
		}
	}

	// A write in an aborted transaction is never executed, so it is audited too.
	before := len(f.AuditOf("access"))
	c.Script("MULTI -> +OK\nSET blacklist:canary 1 -> +QUEUED\nKEYS * -> -REFUSED ...\nEXEC -> -EXECABORT ...")
	if n := len(f.AuditOf("access")) - before; n != 1 {
		t.Errorf("an aborted transaction with a write makes %d audit lines, want 1", n)
	}
}

// A writer that is limited to one issuer cannot replace the values that clients of another issuer read.
func TestValuesAreSeparateForEachIssuer(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(s *apitest.Setup) {
		s.API.Credentials, s.API.Dev, s.Others = apitest.Tokens(t), nil, []string{"https://other.example"}
		s.API.Now = func() time.Time { return apitest.Noon }
	})

	// ONE and TWO are writers, each limited to another issuer. ALL is a reader of all issuers. $WRITER, $ADMIN and
	// $READER only select three different test tokens.
	const rest = ", role: writer, expires: 2026-12-01T00:00:00Z, grants: "
	f.Server.Guard.SetCredentials(apitest.ParseCredentials(t,
		"tokens: [{name: a, sha256: $WRITER"+rest+"[{iss: https://other.example}]}, "+
			"{name: b, sha256: $ADMIN"+rest+"[{iss: https://dev.revokd.test}]}, "+
			"{name: all, sha256: $READER, role: reader, expires: 2026-12-01T00:00:00Z}]"))
	names := strings.NewReplacer("ONE", apitest.TokenOf("writer"), "TWO", apitest.TokenOf("admin"), "ALL",
		apitest.TokenOf("reader"))
	apitest.DialRedis(t, f.ServeRedis()).Script(names.Replace(`
		AUTH ONE -> +OK
		MSET blacklist:7 first revoked_before:7 1793620700 -> +OK
		AUTH TWO -> +OK
		SET blacklist:7 second -> +OK
		MGET blacklist:7 revoked_before:7 -> ["second" nil]
		AUTH ONE -> +OK
		MGET blacklist:7 revoked_before:7 -> ["first" "1793620700"]
		AUTH ALL -> +OK
		GET revoked_before:7 -> "1793620700"`))
}

// The values file of an earlier release is migrated into records, and then removed.
func TestLegacyValuesFileIsMigrated(t *testing.T) {
	t.Parallel()

	// Earlier releases kept one Redis value per key prefix in this file.
	const user = "3f1c2b9e-8d4a-4f6b-9c1d-2e5a7b8c9d01"
	var list []struct{ Prefix, Value []byte }
	for prefix, value := range map[string]string{
		"blacklist:": "any text", "bl:": "true", "keyv:bl:": `{"value":true,"expires":1}`, "": `{"name":"canary"}`,
		"revoked_before:": "1793620000",
	} {
		list = append(list, struct{ Prefix, Value []byte }{[]byte(prefix), []byte(value)})
	}
	b, err := json.Marshal(list)
	file := filepath.Join(t.TempDir(), "redis-values.json")
	if err != nil || os.WriteFile(file, b, 0o600) != nil {
		t.Fatal("the file cannot be written")
	}

	// Store a revocation without a value. The subtest only serves to stop this node before the next one opens its data.
	disk := apitest.OnDisk(t.TempDir())
	t.Run("before the upgrade", func(t *testing.T) {
		apitest.Start(t, disk).Post("Revoke", `{"match":{"claims":{"jti":"`+user+`"}}}`)
	})

	// Restart with the file.
	f := apitest.Start(t, disk, func(s *apitest.Setup) { s.API.RedisValues = file })
	c := apitest.DialRedis(t, f.ServeRedis())
	apitest.Eventually(t, "the file is gone", func() bool { _, err := os.Stat(file); return os.IsNotExist(err) })

	// The old values apply to the revocation from before the upgrade. A later one gets only a constant such as "true".
	// The old expiry and the session object are dropped. A user's key reads as the time of the revocation, 1793620800.
	f.Advance(12 * time.Hour)
	c.Do("REVOKD.REVOKE", "ID", "later")
	c.Script(strings.ReplaceAll(`
		MGET blacklist:ID bl:ID keyv:bl:ID ID -> ["any text" "true" "{\"value\":true}" "1"]
		GET revoked_before:ID -> "1793620800"
		MGET blacklist:later bl:later revoked_before:later -> ["1" "true" nil]`, "ID", user))
}

// BenchmarkRedisReads measures reads in pipelines, so that system calls do not hide the cost of this package.
func BenchmarkRedisReads(b *testing.B) {
	c := apitest.DialRedis(b, apitest.Start(b).ServeRedis())
	const id, depth = "3f1c2b9e-8d4a-4f6b-9c1d-2e5a7b8c9d0", 100
	c.Do("SET", "blacklist:"+id+"1", "true")
	for _, test := range []struct{ name, command, answer string }{
		{"exists-miss", "EXISTS blacklist:" + id + "2", ":0\r\n"},
		{"exists-hit", "EXISTS blacklist:" + id + "1", ":1\r\n"},
		{"get-miss", "GET blacklist:" + id + "2", "$-1\r\n"},
		{"get-hit", "GET blacklist:" + id + "1", "$4\r\ntrue\r\n"},
	} {
		b.Run(test.name, func(b *testing.B) {
			name, key, _ := strings.Cut(test.command, " ")
			one := fmt.Sprintf("*2\r\n$%d\r\n%s\r\n$%d\r\n%s\r\n", len(name), name, len(key), key)
			ask, answers := []byte(strings.Repeat(one, depth)), make([]byte, depth*len(test.answer))
			b.ReportAllocs()
			for b.Loop() {
				// If one of these calls fails, the read below fails too.
				_ = c.SetDeadline(time.Time{})
				_, _ = c.Write(ask)
				if _, err := io.ReadFull(c.Conn, answers); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
