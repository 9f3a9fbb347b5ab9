package redis_test

import (
	"crypto/tls"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clock/clocktest"
	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/testkit/apitest"
)

// The replies are those of Redis 7.0.15, apart from the differences that docs/guide/redis.md lists.
func TestRepliesMatchRedis(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	c := apitest.DialRedis(t, f.ServeRedis())

	// Each line is "command -> expected reply". First the handshake, then reading, setting and extending keys. The
	// clock stands just after noon, Unix time 1793620800. A key that has a TTL cannot be deleted or shortened.
	c.Script(`
		PING -> +PONG
		ping a -> "a"
		PING a b -> -ERR wrong number of arguments for 'ping' command
		ECHO a -> "a"
		FOO a b -> -ERR unknown command 'FOO', with args beginning with: 'a' 'b'...
		SELECT 1 -> +OK
		SELECT 16 -> -ERR DB index is out of range
		CLIENT GETNAME -> nil
		CLIENT SETNAME a -> +OK
		CLIENT GETNAME -> "a"
		CLIENT SETINFO LIB-NAME x -> +OK
		CLIENT TRACKING ON -> -ERR revokd does not support client-side caching...
		CLUSTER SLOTS -> -ERR This instance has cluster support disabled
		CONFIG GET save -> ["save" ""]
		INFO -> "# Server...
		AUTH a -> -ERR AUTH <password> called without any password configured...
		AUTH default a -> +OK
		AUTH other a -> -WRONGPASS invalid username-password pair or user is disabled.

		GET blacklist:a -> nil
		EXISTS blacklist:a -> 0
		TTL blacklist:a -> -2
		TYPE blacklist:a -> +none
		SET blacklist:a true EX 3600 -> +OK
		GET blacklist:a -> "true"
		EXISTS blacklist:a blacklist:a blacklist:b -> 2
		TTL blacklist:a -> 3600
		PTTL blacklist:a -> 3600000
		EXPIRETIME blacklist:a -> 1793624401
		STRLEN blacklist:a -> 4
		TYPE blacklist:a -> +string
		SETEX blacklist:a 60 true -> +OK
		TTL blacklist:a -> 3600
		MGET blacklist:a blacklist:b -> ["true" nil]
		SETEX bl_b 100 "" -> +OK
		GET bl_b -> ""
		GET blacklist:a -> "true"
		SET blacklist:a x NX -> nil
		SET blacklist:a x NX GET EX 7200 -> "true"
		TTL blacklist:a -> 3600
		SET blacklist:c x XX -> nil
		SET blacklist:c true NX GET EX 10 -> nil
		SETNX blacklist:c true -> 0
		SETNX blacklist:d true -> 1
		TTL blacklist:d -> -1
		EXPIRE blacklist:c 100 -> 1
		EXPIRE blacklist:c 100 -> 1
		EXPIRE blacklist:c 100 GT -> 0
		EXPIRE blacklist:c 50 -> -REFUSED a revocation cannot be shortened...
		TTL blacklist:c -> 100
		GETSET blacklist:c true -> "true"
		MSET blacklist:e true blacklist:f true -> +OK
		EXISTS blacklist:e blacklist:f -> 2
		EXPIRE blacklist:x 50 -> 0
		SETEX blacklist:forever 315360000 true -> +OK
		TTL blacklist:forever -> 315360000
		TTL blacklist:c -> -1
		DEL blacklist:x -> 0
		DEL blacklist:x blacklist:a -> -REFUSED a revocation cannot be taken back...
		GET blacklist:a -> "true"
		SETEX blacklist:short 2 true -> +OK
		GET blacklist:short -> "true"
	`)

	// An expired key, invalid commands, transactions, and RESP3.
	f.Clock.Advance(3 * time.Second)
	c.Script(`
		GET blacklist:short -> nil
		EXISTS blacklist:short -> 0
		TTL blacklist:short -> -2
		SETEX blacklist:short 10 true -> +OK
		EXISTS blacklist:short -> 1

		SET blacklist:a -> -ERR wrong number of arguments for 'set' command
		SET blacklist:a b EX 0 -> -ERR invalid expire time in 'set' command
		SET blacklist:a b EX x -> -ERR value is not an integer or out of range
		SET blacklist:a b EX 10 PX 10 -> -ERR syntax error
		SET blacklist:a b PXAT 1793624401 -> -ERR invalid expire time in 'set' command
		SET blacklist:a false EX 10 -> -REFUSED the value says that the token is not revoked...
		SET session:a b -> -REFUSED revokd keeps revoked tokens...
		GET session:a -> -REFUSED revokd keeps revoked tokens...
		HGET a b -> -REFUSED revokd keeps revoked tokens...
		FLUSHALL -> -REFUSED a revocation cannot be taken back
		KEYS * -> -REFUSED revokd stores fingerprints...
		DBSIZE -> -REFUSED revokd stores fingerprints...

		MULTI -> +OK
		GET blacklist:a -> +QUEUED
		SET blacklist:g true EX 10 -> +QUEUED
		SET blacklist:h true EX 0 -> +QUEUED
		EXISTS blacklist:g -> +QUEUED
		EXEC -> ["true" +OK -ERR invalid expire time in 'set' command 1]
		MULTI -> +OK
		GET -> -ERR wrong number of arguments for 'get' command
		EXEC -> -EXECABORT Transaction discarded because of previous errors.
		WATCH blacklist:w -> +OK
		SETEX blacklist:w 9 true -> +OK
		MULTI -> +OK
		EXEC -> nil
		EXEC -> -ERR EXEC without MULTI

		HELLO 4 -> -NOPROTO unsupported protocol version
		HELLO 3 -> {"server" "redis" "version" "7.0.15" "proto" 3 "id" 1 "mode" "standalone" "role" "master" "modules" []}
		GET blacklist:x -> null
		RESET -> +RESET
		EXISTS bl:1 bl:2 bl:3 bl:4 bl:5 bl:6 bl:7 bl:8 bl:9 bl:10 bl:11 -> 0
		GET blacklist:x -> nil
		QUIT -> +OK
		PING -> closed
	`)
}

// Keys with a JWT, keys with a jti and the REVOKD commands all see the same revocations. A JWT is verified, and checked
// by all its claims.
func TestKeysAndRevokdCommandsShareRevocations(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	c := apitest.DialRedis(t, f.ServeRedis())
	raw := f.Mint(devissuer.Params{Sub: "canary-ann", Sid: "canary-s", Claims: map[string]any{"jti": "canary-1"}})
	other := f.Mint(devissuer.Params{Sub: "canary-ann", Claims: map[string]any{"jti": "canary-2"}})
	expired := f.Mint(devissuer.Params{Sub: "canary-ann", IssuedAt: apitest.Noon.Add(-2 * time.Hour), TTL: time.Hour})
	forged := raw[:len(raw)-8] + "AAAAAAAA" // raw with a wrong signature

	// The AFTER option of a check needs the "after" value of some earlier write. Revoke an unrelated id to get one.
	const beforeAfterValue = `["outcome" "revoked" "until" 1793707201 "usable-after" 0 "notes" [] "after" `
	after := strings.Trim(c.Do("REVOKD.REVOKE", "ID", "canary-0")[len(beforeAfterValue):], `"]`)

	// The clock stands just after Unix time 1793620800. The tokens expire an hour later (1793624400). The maximum token
	// lifetime is one day, so a user's revocation lasts until 1793707201, and a token issued at 1793534400 has expired.
	// The script's four paragraphs cover revoking by key, revoking by command, unusable tokens, and invalid commands.
	c.Script(strings.NewReplacer("AFTER-0", after, "RAW", raw, "OTHER", other, "EXPIRED", expired, "FORGED", forged).Replace(`
		GET blacklist:RAW -> nil
		REVOKD.CHECK RAW -> ["verdict" "active" "reason" ""]
		REVOKD.CHECK RAW AFTER AFTER-0 -> ["verdict" "active" "reason" ""]
		SET blacklist:RAW 1 EX 10 -> +OK
		EXISTS logout_RAW blacklist:canary-1 blacklist:canary-2 -> 2
		TTL blacklist:RAW -> 3599
		EXPIRE blacklist:RAW 100000 -> 1
		REVOKD.CHECK RAW -> ["verdict" "revoked" "reason" "unspecified" "until" 1793624400]
		REVOKD.CHECK ID canary-1 -> ["verdict" "revoked"...
		REVOKD.CHECK ID canary-1 USER canary-u SESSION canary-x CLIENT canary-c -> ["verdict" "revoked"...
		GET blacklist:OTHER -> nil

		REVOKD.REVOKE USER canary-ann REASON logout -> ["outcome" "revoked" "until" 1793707201 "usable-after" 1793620801 "notes" [] "after"...
		GET blacklist:OTHER -> "1"
		GET blacklist:canary-2 -> nil
		REVOKD.CHECK OTHER -> ["verdict" "revoked" "reason" "logout" "until" 1793707201]
		REVOKD.CHECK USER canary-ann -> ["verdict" "active" "reason" ""]
		REVOKD.CHECK USER canary-ann ISSUED 1793620000 -> ["verdict" "revoked" "reason" "logout" "until" 1793707201]
		REVOKD.CHECK USER canary-ann ISSUED 1793534402 -> ["verdict" "revoked"...
		REVOKD.CHECK USER canary-ann ISSUED 1793534400 -> ["verdict" "expired" "reason" "the token has expired: those of its issuer live no longer, by max_token_lifetime or --token-lifetime"]
		REVOKD.CHECK USER canary-ann ISSUED 946684800 -> ["verdict" "expired"...
		REVOKD.REVOKE TOKEN RAW SCOPE SESSION -> ["outcome" "revoked"...
		REVOKD.CHECK SESSION canary-s -> ["verdict" "revoked"...
		revokd.revoke token OTHER -> ["outcome" "revoked"...
		REVOKD.REVOKE ID canary-3 EX 60 -> ["outcome" "revoked" "until" 1793620861...
		EXISTS canary-3 -> -REFUSED revokd keeps revoked tokens...
		EXISTS blacklist:canary-3 -> 1

		EXISTS blacklist:EXPIRED blacklist:FORGED -> 2
		SET blacklist:EXPIRED 1 -> +OK
		SET blacklist:FORGED 1 -> -REFUSED the token's signature is wrong...
		SET blacklist:FORGED 1 NX -> -REFUSED the token's signature is wrong...
		SET blacklist:FORGED 1 NX GET -> -REFUSED the token's signature is wrong...
		SETNX blacklist:FORGED 1 -> -REFUSED the token's signature is wrong...
		SETNX blacklist:EXPIRED 1 -> 0
		SETNX blacklist:RAW 1 -> 0
		REVOKD.CHECK EXPIRED -> ["verdict" "expired" "reason" "the token has expired"]
		REVOKD.CHECK FORGED -> ["verdict" "invalid" "reason" "the token's signature is wrong...

		REVOKD.REVOKE USER -> -ERR wrong number of arguments for 'revokd.revoke' command
		REVOKD.REVOKE USER canary REASON -> -ERR syntax error: a value is missing behind REASON
		REVOKD.REVOKE USER canary USER canary -> -ERR syntax error: USER occurs twice
		REVOKD.REVOKE USER canary REASON x -> -ERR syntax error: REASON is one of...
		REVOKD.REVOKE TOKEN RAW USER canary -> -ERR syntax error: either a token or ids
		REVOKD.REVOKE ID canary SCOPE USER -> -ERR syntax error: SCOPE needs TOKEN
		REVOKD.REVOKE SCOPE TOKEN USER canary -> -ERR syntax error: SCOPE needs TOKEN
		REVOKD.CHECK RAW USER canary -> -ERR syntax error...
		REVOKD.REVOKE NAME canary -> -ERR syntax error: want TOKEN token...
		REVOKD.REVOKE REASON logout -> -REFUSED ...
		REVOKD.REVOKE USER undefined -> -REFUSED ...
		REVOKD.CHECK USER undefined -> -REFUSED ...
		HELLO 3 -> {"server"...
		REVOKD.CHECK RAW -> {"verdict" "revoked" "reason"...
	`))
}

// The replies to a long pipeline come in order, and its reads see its earlier writes.
func TestPipelineRepliesStayInOrder(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	c := apitest.DialRedis(t, f.ServeRedis())

	// Send n writes and five commands with distinguishable replies, all before reading anything.
	const n = 3000
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, "SETEX blacklist:canary-%d 100 1\r\n", i)
	}
	b.WriteString("GET blacklist:canary-0\r\nSETEX blacklist:canary-x 0 1\r\nSETEX blacklist:canary-y 10 1\r\nEXISTS blacklist:canary-y blacklist:canary-z\r\nPING\r\n")
	if _, err := io.WriteString(c, b.String()); err != nil {
		t.Fatal(err)
	}

	for i := range n {
		if got := c.Answer(); got != "+OK" {
			t.Fatalf("SETEX number %d = %s, want +OK", i, got)
		}
	}
	for _, want := range []string{`"1"`, "-ERR invalid expire time in 'setex' command", "+OK", "1", "+PONG"} {
		if got := c.Answer(); got != want {
			t.Errorf("the next reply is %s, want %s", got, want)
		}
	}

	// The n ids and canary-y are stored. canary-x was refused for its TTL of 0.
	if got, want := recordCount(f), n+1+sharedValueRecords; got != want {
		t.Errorf("the node has %d records, want %d", got, want)
	}
}

// Redis clients are authenticated, limited by roles and grants, and audited as clients of the API are.
func TestClientsAreAuthenticatedAuthorizedAndAudited(t *testing.T) {
	t.Parallel()
	apiClock := clocktest.New(apitest.Noon)
	f := apitest.Start(t, func(s *apitest.Setup) {
		s.API.Credentials, s.API.Dev, s.Others = apitest.Tokens(t), nil, []string{"https://other.example"}
		s.API.Now = apiClock.Now
	})
	addr := f.ServeRedis()

	// Log in with each role in turn. A failed AUTH keeps the previous login, and RESET drops it. The node has two
	// issuers, so a writer that is not limited to one of them may not revoke a bare id.
	apitest.DialRedis(t, addr).Script(strings.NewReplacer("READER", apitest.TokenOf("reader"), "WRITER", apitest.TokenOf("writer"), "ADMIN", apitest.TokenOf("admin")).Replace(`
		PING -> -NOAUTH Authentication required.
		GET blacklist:canary -> -NOAUTH Authentication required.
		HELLO 3 -> -NOAUTH HELLO must be called with the client already authenticated...
		AUTH wrong -> -WRONGPASS invalid username-password pair or user is disabled.
		AUTH READER -> +OK
		EXISTS bl:1 bl:2 bl:3 bl:4 bl:5 bl:6 bl:7 bl:8 bl:9 bl:10 bl:11 -> 0
		GET blacklist:canary -> nil
		SET blacklist:canary 1 -> -NOPERM the caller's role may not do this...
		AUTH wrong -> -WRONGPASS invalid username-password pair or user is disabled.
		GET blacklist:canary -> nil
		HELLO 2 AUTH anybody WRITER -> ["server"...
		SETEX blacklist:canary 10 1 -> -NOPERM this node knows several issuers...
		AUTH ADMIN -> +OK
		SETEX blacklist:canary 10 1 -> +OK
		GET blacklist:canary -> "1"
		RESET -> +RESET
		GET blacklist:canary -> -NOAUTH Authentication required.
	`))
	if lines := f.AuditOf("write"); len(lines) != 2 || lines[1]["outcome"] != "revoked" ||
		lines[1]["method"] != "redis" || !strings.HasPrefix(fmt.Sprint(lines[1]["from"]), "127.0.0.1:") {
		t.Errorf("the audited writes are %v, want two, the second a revocation over redis from 127.0.0.1", lines)
	}

	// A write by id applies only to the issuer in the writer's grant.
	granted := "{name: shop, sha256: $WRITER, role: writer, expires: 2026-12-01T00:00:00Z, grants: [{iss: https://other.example}]}"
	f.Server.Guard.SetCredentials(apitest.ParseCredentials(t,
		"tokens: ["+granted+", {name: all, sha256: $READER, role: reader, expires: 2026-11-02T13:00:00Z}]"))
	writer, reader := apitest.DialRedis(t, addr), apitest.DialRedis(t, addr)
	writer.Script("AUTH " + apitest.TokenOf("writer") +
		" -> +OK\nSETEX blacklist:canary-2 10 1 -> +OK\nEXISTS blacklist:canary-2 -> 1")
	reader.Script("AUTH " + apitest.TokenOf("reader") + " -> +OK\nEXISTS blacklist:canary-2 -> 1\nREVOKD.CHECK ID canary-2 ISSUER https://dev.revokd.test -> [\"verdict\" \"active\"...")

	// A write keeps its sender's rights, even if the connection logs in as somebody else before the reply.
	if _, err := io.WriteString(writer, "SETEX blacklist:canary-3 10 1\r\nAUTH "+apitest.TokenOf("reader")+"\r\n"); err != nil {
		t.Fatal(err)
	}
	if set, auth := writer.Answer(), writer.Answer(); set != "+OK" || auth != "+OK" {
		t.Errorf("SETEX = %s and AUTH = %s, want +OK for both", set, auth)
	}

	// Inside a transaction, a write after AUTH has the rights of the new login.
	writer.Script(strings.NewReplacer("READER", apitest.TokenOf("reader"), "WRITER", apitest.TokenOf("writer")).Replace(`
		AUTH WRITER -> +OK
		MULTI -> +OK
		AUTH READER -> +QUEUED
		SETEX blacklist:canary-4 10 1 -> +QUEUED
		EXEC -> [+OK -NOPERM the caller's role may not do this...
		AUTH WRITER -> +OK
	`))

	// An open connection loses its rights when its credential expires or is removed.
	apiClock.Advance(time.Hour)
	reader.Script("EXISTS blacklist:canary-2 -> -NOAUTH Authentication required.")
	writer.Script("EXISTS blacklist:canary-2 -> 1")
	f.Server.Guard.SetCredentials(apitest.ParseCredentials(t, "tokens: []"))
	writer.Script("EXISTS blacklist:canary-2 -> -NOAUTH Authentication required.")
}

// A client certificate gives its role without AUTH: a reader may GET, but not SET. The same port closes a connection
// without TLS.
func TestClientCertificateIsCredential(t *testing.T) {
	t.Parallel()
	s := apitest.StartTLS(t)
	addr := s.ServeRedis()
	c, err := tls.Dial("tcp", addr, s.Source(t, pki.RoleReader, "bare").ClientConfig("n1"))
	if err != nil {
		t.Fatal(err)
	}
	apitest.NewRedisConn(t, c).Script("GET blacklist:canary -> nil\nSET blacklist:canary 1 -> -NOPERM the caller's role may not do this...")
	if got := apitest.DialRedis(t, addr).Do("PING"); got != "closed" {
		t.Errorf("PING without TLS = %s, want the connection closed", got)
	}
}

// SET, EXISTS and REVOKD.CHECK agree on an id, whatever characters it has.
func TestWritesAndReadsAgreeOnUnusualIDs(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	c := apitest.DialRedis(t, f.ServeRedis())
	// An id may be stored or refused, as long as all three commands agree. 512 bytes is the length limit of an id.
	for _, id := range []string{"canary", "canary.7", "7.0", "canary,", "a canary", "“canary”", "canary/7+8=", "CANARY", "<canary@x.example>", strings.Repeat("c", 512), strings.Repeat("c", 513), "null", "canary\x00"} {
		set, exists := c.Do("SET", "blacklist:"+id, "1"), c.Do("EXISTS", "blacklist:"+id)
		stored := set == "+OK" && exists == "1"
		refused := strings.HasPrefix(set, "-REFUSED ") && exists != "1"
		if !stored && !refused {
			t.Errorf("id %q: SET = %s, EXISTS = %s, want +OK and 1, or -REFUSED and no key", id, set, exists)
		}
		check := c.Do("REVOKD.CHECK", "ID", id)
		if revoked := strings.HasPrefix(check, `["verdict" "revoked"`); revoked != (exists == "1") {
			t.Errorf("id %q: EXISTS = %s, REVOKD.CHECK = %s, want them to agree", id, exists, check)
		}
	}
}

// REVOKD.REVOKE and REVOKD.CHECK agree on an issuer, even one that is quoted, padded or empty.
func TestWritesAndReadsAgreeOnIssuerSpelling(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	c := apitest.DialRedis(t, f.ServeRedis())
	for _, iss := range []string{
		"https://dev.revokd.test", " https://dev.revokd.test/ ", `"https://dev.revokd.test"`, "",
	} {
		// Each spelling has another length, and so gets its own user. ISSUED is 800 s before the revocation.
		user := fmt.Sprintf("canary-%d", len(iss))
		revoke := c.Do("REVOKD.REVOKE", "USER", user, "ISSUER", iss)
		check := c.Do("REVOKD.CHECK", "USER", user, "ISSUER", iss, "ISSUED", "1793620000")
		if !strings.HasPrefix(revoke, `["outcome" "revoked"`) || !strings.HasPrefix(check, `["verdict" "revoked"`) {
			t.Errorf("issuer %q: REVOKD.REVOKE = %s, REVOKD.CHECK = %s, want revoked from both", iss, revoke, check)
		}
	}
}

// On a node with one issuer, a check without an issuer finds the revocations that name it.
func TestOnlyIssuerNeedNotBeNamed(t *testing.T) {
	t.Parallel()
	// The result is the same whether or not the node treats all issuers as one.
	for _, together := range []bool{false, true} {
		f := apitest.Start(t, func(s *apitest.Setup) { s.API.Dev, s.Tokens.Together = nil, together })
		// ISSUED is 800 s before the revocations. canary-2 and canary-joe are never revoked.
		apitest.DialRedis(t, f.ServeRedis()).Script(`
			REVOKD.REVOKE ID canary ISSUER https://dev.revokd.test -> ["outcome" "revoked"...
			REVOKD.REVOKE USER canary-ann ISSUER https://dev.revokd.test -> ["outcome" "revoked"...
			REVOKD.REVOKE USER canary-bob -> ["outcome" "revoked"...
			EXISTS blacklist:canary blacklist:canary-2 -> 1
			REVOKD.CHECK ID canary -> ["verdict" "revoked"...
			REVOKD.CHECK USER canary-ann ISSUED 1793620000 -> ["verdict" "revoked"...
			REVOKD.CHECK USER canary-bob ISSUED 1793620000 -> ["verdict" "revoked"...
			REVOKD.CHECK USER canary-joe ISSUED 1793620000 -> ["verdict" "active"...
		`)
	}
}

// EXISTS for an id that is not revoked allocates nothing.
func TestExistsDoesNotAllocate(t *testing.T) {
	f := apitest.Start(t)
	c := apitest.DialRedis(t, f.ServeRedis())
	// Use the raw protocol and fixed buffers, so that the test's own client allocates nothing.
	ask, answer := []byte("*2\r\n$6\r\nEXISTS\r\n$16\r\nblacklist:canary\r\n"), make([]byte, 4)
	if n := testing.AllocsPerRun(1000, func() {
		if _, err := c.Write(ask); err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadFull(c.Conn, answer); err != nil || string(answer) != ":0\r\n" {
			t.Fatalf("EXISTS = %q, %v, want :0", answer, err)
		}
	}); n > 0 {
		t.Errorf("EXISTS makes %v allocations, want 0", n)
	}
}

// A node that is not ready replies with errors, because a nil reply would mean that the token is not revoked.
func TestUnknownVerdictIsAnError(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(s *apitest.Setup) { s.NoRun = true })
	apitest.DialRedis(t, f.ServeRedis()).Script(`
		GET blacklist:canary -> -LOADING revokd cannot judge: not_ready
		MGET blacklist:canary -> -LOADING revokd cannot judge: not_ready
		EXISTS blacklist:canary -> -LOADING revokd cannot judge: not_ready
		TTL blacklist:canary -> -LOADING revokd cannot judge: not_ready
		REVOKD.CHECK ID canary -> -LOADING revokd cannot judge: not_ready
		SET blacklist:canary 1 -> -TRYAGAIN the node is not ready
	`)
}

// A web page can make a browser POST commands to the Redis port. The server closes the connection without running them.
func TestHTTPRequestClosesConnection(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	c := apitest.DialRedis(t, f.ServeRedis())
	if _, err := io.WriteString(c, "POST / HTTP/1.1\r\nHost: localhost\r\n\r\nREVOKD.REVOKE USER canary\r\n"); err != nil {
		t.Fatal(err)
	}
	if got := c.Answer(); got != "closed" || f.Node.Status().Table.Items != 0 {
		t.Errorf("an HTTP request gets %s and makes %d records, want closed and 0", got, recordCount(f))
	}
}

// If several clients set one key with NX or GET, exactly one finds it missing. Applications rely on that to accept a
// refresh token only once.
func TestConcurrentConditionalSetsHaveOneWinner(t *testing.T) {
	t.Parallel()
	addr := apitest.Start(t).ServeRedis()
	var clients [8]*apitest.RedisConn
	for i := range clients {
		clients[i] = apitest.DialRedis(t, addr)
	}

	for n, c := range []struct{ command, winner, losers string }{
		{command: "SET %s 1 NX EX 60", winner: "+OK", losers: "nil"},
		{command: "SETNX %s 1", winner: "1", losers: "0"},
		{command: "GETSET %s 1", winner: "nil", losers: `"1"`},
		{command: "SET %s 1 GET EX 60", winner: "nil", losers: `"1"`},
	} {
		// Repeat the race, each time with a new key. All clients send before any of them reads.
		for round := range 20 {
			for _, client := range clients {
				client.Send(strings.Fields(fmt.Sprintf(c.command, fmt.Sprintf("blacklist:canary-%d-%d", n, round)))...)
			}
			answers := map[string]int{}
			for _, client := range clients {
				answers[client.Answer()]++
			}
			if answers[c.winner] != 1 || answers[c.losers] != len(clients)-1 {
				t.Fatalf("%q gets the replies %v, want one %s and otherwise %s", c.command, answers, c.winner, c.losers)
			}
		}
	}
}

// An expired revocation stays in the table for a while. It must not hide a live revocation of the same id.
func TestExpiredRevocationDoesNotHideLiveOne(t *testing.T) {
	t.Parallel()
	const dev, other = "https://dev.revokd.test", "https://other.revokd.test"
	for _, issuers := range [][2]string{{dev, other}, {other, dev}, {dev, ""}, {"", dev}} {
		f := apitest.Start(t, func(s *apitest.Setup) { s.Others = []string{other} })
		// Revoke the id for 2 s under the first issuer, and for a minute under the second. "" means any issuer.
		for i, lasts := range []time.Duration{2 * time.Second, time.Minute} {
			values := map[string]revocation.Value{"jti": revocation.String("canary")}
			if issuers[i] != "" {
				values["iss"] = revocation.String(issuers[i])
			}
			m, err := revocation.NewMatch(values)
			if err != nil {
				t.Fatal(err)
			}
			results, _, err := f.Node.Write(t.Context(), []revocation.Request{{Match: m, ExpiresAt: apitest.Noon.Add(lasts).UnixMilli()}}, node.WriteOptions{})
			if err != nil || results[0].Err != nil {
				t.Fatalf("Write = %v, %v, want no error", results, err)
			}
		}

		// After 3 s only the first revocation has expired. A minute later both have.
		c := apitest.DialRedis(t, f.ServeRedis())
		f.Clock.Advance(3 * time.Second)
		c.Script("EXISTS blacklist:canary -> 1")
		f.Clock.Advance(time.Minute)
		c.Script("EXISTS blacklist:canary -> 0")
	}
}

// If a credential expires in the middle of a pipeline, the writes that were accepted before are still audited under
// that credential, and the later ones are refused.
func TestBatchedWritesKeepCallerWhenCredentialExpires(t *testing.T) {
	t.Parallel()
	var calls atomic.Int64
	f := apitest.Start(t, func(s *apitest.Setup) {
		s.API.Dev, s.API.Credentials = nil, apitest.Tokens(t)
		s.API.Now = func() time.Time { return apitest.Noon.Add(time.Duration(calls.Add(1)) * time.Minute) }
	})
	c := apitest.DialRedis(t, f.ServeRedis())
	c.Script("AUTH " + apitest.TokenOf("writer") + " -> +OK")

	// Each reading of the clock advances it by a minute, so the one-hour credential expires within n commands.
	const n = 100
	if _, err := io.WriteString(c, strings.Repeat("SETEX blacklist:canary 10 1\r\n", n)); err != nil {
		t.Fatal(err)
	}
	answers := map[string]int{}
	for range n {
		answers[c.Answer()]++
	}

	// An accepted write is audited as a "write" event, and a refused one as an "access" event.
	lines, refusals := f.AuditOf("write"), f.AuditOf("access")
	if len(answers) != 2 {
		t.Errorf("the replies to SETEX are %v, want +OK and one kind of refusal", answers)
	}
	if len(lines) != answers["+OK"] || len(refusals) != n-len(lines) {
		t.Errorf("the audit log has %d writes and %d refusals, want one for each of the replies %v",
			len(lines), len(refusals), answers)
	}
	for _, line := range lines {
		if line["role"] != "writer" {
			t.Fatalf("the audited write is %v, want the role writer", line)
		}
	}
}

// If the wall clock jumps ahead, a user's tokens do not count as expired.
func TestClockJumpDoesNotExpireTokens(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)

	// The token was issued 800 s before the jump. Tokens live for at most a day, so a node that trusted the jump of two
	// days would answer "expired".
	f.Clock.Jump(48 * time.Hour)
	apitest.DialRedis(t, f.ServeRedis()).Script(`REVOKD.CHECK USER canary ISSUED 1793620000 -> ["verdict" "active"...`)
}

// REVOKD.ROTATE rotates a refresh token once, allows a repetition within the grace period, and revokes it if it is
// reused later.
func TestRotateRevokesTokenReusedAfterGrace(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	redis := apitest.DialRedis(t, f.ServeRedis())
	r0 := f.Mint(devissuer.Params{Sub: "canary", Sid: "s1", TTL: time.Hour})
	// A successful reply has these claims for the next refresh token: the same session, in generation 1.
	next := fmt.Sprintf(`"reason" "" "sid" "s1" "gen" 1 "auth_time" %d "after" "`, apitest.Noon.Unix())

	// R0 stands for the refresh token. Each step first advances the clock.
	for _, step := range []struct {
		advance       time.Duration
		command, want string
	}{
		// Invalid arguments do not use the token up. GRACE is the grace period in whole seconds.
		{command: "R0 GRACE 0", want: "1 s to 400 days"},
		{command: "R0 GRACE 1.5", want: "1 s to 400 days"},
		{command: "R0 GRACE 34560001", want: "1 s to 400 days"},
		{command: "R0 GRACE 18446744104", want: "1 s to 400 days"}, // in nanoseconds, this would wrap around to 30 s
		{command: "R0 GRACE", want: "syntax error"},
		{command: "a.b.c", want: `"outcome" "invalid"`},
		// The first use succeeds, and so does a repetition within a grace period of 60 s.
		{command: "R0", want: `"outcome" "rotated" ` + next},
		{advance: time.Minute, command: "R0 grace 60", want: `"outcome" "repeated" ` + next},
		{command: "R0 GRACE 34560000", want: `"outcome" "repeated" ` + next},
		// The default grace period is shorter and has passed, so this is a reuse. The token then stays revoked until it
		// expires.
		{command: "R0", want: `"outcome" "reused" "reason" "token-reused" "sid" "" "gen" 0`},
		{command: "R0 GRACE 60", want: `"outcome" "revoked"`},
		{advance: 2 * time.Hour, command: "R0", want: `"outcome" "expired"`},
	} {
		f.Advance(step.advance)
		got := redis.Do(strings.Fields("REVOKD.ROTATE " + strings.Replace(step.command, "R0", r0, 1))...)
		if !strings.Contains(got, step.want) {
			t.Errorf("REVOKD.ROTATE %s = %s, want %s in it", step.command, got, step.want)
		}
	}
}
