package redis_test

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clock/clocktest"
	"github.com/revokd/revokd/internal/testkit/apitest"
)

const day = 24 * time.Hour

// sweepOften makes a node sweep and settle its records as soon as the fake clock allows.
func sweepOften(s *apitest.Setup) { s.Node.SweepEvery = 2 * time.Millisecond }

// settle lets time pass until the node has made its provisional keys endless. It sets one of its own to see when.
func settle(f *apitest.Fixture, c *apitest.RedisConn) {
	f.Helper()
	c.Script("SET bl:settled 1 -> +OK")
	apitest.Eventually(f, "the keys are endless", func() bool {
		f.Advance(revocation.ProvisionalFor / 4)
		return c.Do("EXPIRETIME", "bl:settled") == "-1" &&
			!strings.Contains(c.Do("REVOKD.CHECK", "ID", "settled"), fmt.Sprint(revocation.Provisional))
	})
}

// A key without a TTL, and a member of a set, stay for good with their values. A long TTL is kept exactly.
func TestKeyWithoutTTLStays(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, sweepOften)
	c := apitest.DialRedis(t, f.ServeRedis())

	// bl:again and bl:persisted lose their TTLs. Neither a SET with a TTL nor another revocation ends a key.
	c.Script(`
		MSET bl:shared true bl:own canary-ann revoked_before:7 1793620700 -> +OK
		SET bl:again true -> +OK
		EXPIRE bl:again 10 -> 1
		SET bl:again true -> +OK
		SETEX bl:persisted 10 mine -> +OK
		PERSIST bl:persisted -> 1
		PERSIST bl:persisted -> 0
		SET bl:rewritten true -> +OK
		SETEX bl:rewritten 10 other -> +OK
		REVOKD.REVOKE ID shared EX 10 -> ["outcome"...
		SET bl:own x NX -> nil
		SET bl:own canary-bob KEEPTTL -> +OK
		SADD blacklist member -> 1
		SETEX bl:years 157680000 true -> +OK
		TTL bl:years -> 157680000
		TTL bl:shared -> -1
		TTL revoked_before:7 -> -1`)
	settle(f, c)
	c.Script("EXPIRE bl:shared 100 -> -REFUSED a revocation cannot be shortened...")

	f.Advance(10 * revocation.Year)
	c.Script(`
		MGET bl:shared bl:own bl:again bl:persisted bl:rewritten -> ["true" "canary-bob" "true" "mine" "other"]
		GET revoked_before:7 -> "1793620700"
		SISMEMBER blacklist member -> 1
		TTL bl:own -> -1
		EXISTS bl:years -> 0`)
}

// SET and then EXPIRE give a key the TTL of the EXPIRE, however they are sent, and leave no record behind.
func TestSetAndExpireLeaveNothing(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, sweepOften)
	addr := f.ServeRedis()
	c, other := apitest.DialRedis(t, addr), apitest.DialRedis(t, addr)
	const uuid = "3f1c2b9e-8d4a-4f6b-9c1d-2e5a7b8c9d01"

	c.Script(`
		SET bl:` + uuid + ` true -> +OK
		SETNX bl:own canary-ann -> 1
		SET revoked_before:7 1793620700 -> +OK
		SET bl:twice true -> +OK
		EXPIRE bl:twice 50 NX -> 1
		SET bl:twice true -> +OK
		SET bl:past true -> +OK
		EXPIRE bl:past -5 -> 1
		MULTI -> +OK
		SET bl:multi true -> +QUEUED
		EXPIRE bl:multi 100 -> +QUEUED
		EXEC -> [+OK 1]`)
	if _, err := io.WriteString(c, "SET bl:piped true\r\nPEXPIRE bl:piped 100000\r\n"); err != nil {
		t.Fatal(err)
	}
	if set, expire := c.Answer(), c.Answer(); set != "+OK" || expire != "1" {
		t.Errorf("in a pipeline, SET = %s and PEXPIRE = %s, want +OK and 1", set, expire)
	}
	keys := []string{"bl:multi", "bl:piped", "bl:" + uuid, "bl:own", "revoked_before:7", "bl:twice"}
	for i, key := range keys {
		if i >= 2 {
			other.Script("EXPIRE " + key + " 100 -> 1")
		}
		other.Script("TTL " + key + " -> 100")
	}

	exists := "EXISTS bl:past " + strings.Join(keys, " ")
	f.Advance(99 * time.Second)
	c.Script(exists + ` -> 6
		GET bl:own -> "canary-ann"`)
	f.Advance(2 * time.Second)
	c.Script(exists + " -> 0")

	// Pass the time in steps, so that the node has occasions to make a record endless by mistake.
	for range 20 {
		f.Advance(revocation.ProvisionalFor)
		time.Sleep(5 * time.Millisecond) // for the node's goroutines to see the step
	}
	f.Advance(3 * day)
	apitest.Eventually(t, "all records are gone", func() bool { return recordCount(f) == 0 })
}

// The EXPIRE after a SET does not shorten the other revocations of the id, whether they came before or after it.
func TestExpireKeepsOtherRevocations(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	c := apitest.DialRedis(t, f.ServeRedis())
	c.Script(`
		REVOKD.REVOKE ID early EX 3600 -> ["outcome"...
		MSET bl:early 1 bl:between 1 bl:late 1 -> +OK
		REVOKD.REVOKE ID between EX 3600 -> ["outcome"...
		EXPIRE bl:early 10 -> 1
		EXPIRE bl:between 10 -> 1
		EXPIRE bl:late 10 -> 1
		REVOKD.REVOKE ID late EX 3600 -> ["outcome"...
		TTL bl:early -> 3600
		TTL bl:between -> 3600
		TTL bl:late -> 3600`)
}

// After a restart, an EXPIRE can still follow its SET. A key that gets none survives any downtime.
func TestKeyWithoutTTLSurvivesRestart(t *testing.T) {
	t.Parallel()
	disk := apitest.OnDisk(t.TempDir())
	run := func(after, advance time.Duration, script string) {
		t.Run(after.String(), func(t *testing.T) { // the subtest stops the node
			clock := clocktest.New(apitest.Noon.Add(after))
			f := apitest.Start(t, disk, sweepOften, func(s *apitest.Setup) { s.Node.Clock = clock })
			f.Clock = clock
			f.Advance(advance)
			apitest.DialRedis(t, f.ServeRedis()).Script(script)
		})
	}

	run(0, 0, "MSET bl:kept canary-ann bl:shared true bl:timed true -> +OK")
	run(3*time.Second, 0, "EXPIRE bl:timed 100 -> 1\nTTL bl:timed -> 100\nTTL bl:kept -> -1")
	// A node believes its clock an hour after the start. The write waits for the journal.
	const want = `MGET bl:kept bl:shared bl:timed -> ["canary-ann" "true" nil]` + "\nSETEX bl:x 10 1 -> +OK"
	run(200*day, time.Hour, want)
	run(900*day, time.Hour, want)
}

// A key with a whole token lasts until the token's exp, whatever TTL it is given.
func TestKeyWithWholeTokenAcceptsAnyTTL(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	raw := f.Mint(devissuer.Params{Sub: "canary"})
	expired := f.Mint(devissuer.Params{Sub: "canary", IssuedAt: apitest.Noon.Add(-2 * time.Hour), TTL: time.Hour})
	apitest.DialRedis(t, f.ServeRedis()).Script(strings.NewReplacer("RAW", raw, "OLD", expired).Replace(`
		EXPIRE bl:RAW 100 -> 0
		SET bl:RAW 1 -> +OK
		EXPIRE bl:RAW 100 -> 1
		TTL bl:RAW -> 3599
		EXPIRE bl:RAW 0 -> -REFUSED a revocation cannot be shortened...
		SET bl:OLD 1 -> +OK
		EXPIRE bl:OLD -3600 -> 1
		DEL bl:OLD -> 0`))
}

// A key that may be a session is refused, and never exists unless somebody has set it. If it is a revocation after all,
// it counts even for an application that ignores the error.
func TestPossibleSessionIsRefused(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	mint := func(user string) string {
		return f.Mint(devissuer.Params{Sub: "canary-" + user, IssuedAt: apitest.Noon.Add(-time.Minute)})
	}
	ann, bob, eve := mint("ann"), mint("bob"), mint("eve")
	expired := f.Mint(devissuer.Params{Sub: "canary", IssuedAt: apitest.Noon.Add(-2 * time.Hour), TTL: time.Hour})
	names := strings.NewReplacer("ANN", ann, "BOB", bob, "EVE", eve, "JOE", mint("joe"), "OLD", expired,
		"FORGED", eve[:len(eve)-8]+"AAAAAAAA",
		"SESSION", "-REFUSED revokd keeps revoked tokens, and this key does not say...")

	apitest.DialRedis(t, f.ServeRedis()).Script(names.Replace(`
		SETEX token:ANN 900 1 -> SESSION
		MSET token:BOB 42 bl:7 1 -> SESSION
		MGET token:ANN token:BOB bl:7 token:EVE -> ["1" "42" "1" nil]
		GET token:FORGED -> SESSION
		EXISTS token:OLD -> SESSION
		SET blacklist:EVE 1 -> +OK
		GET token:EVE -> SESSION

		SET JOE revoked -> +OK
		MGET JOE OLD FORGED -> ["revoked" "revoked" "revoked"]`))
	notes := f.Post("Status", "{}").Field("notes")
	if !strings.Contains(notes, "(session: 5,") {
		t.Errorf("the status notes are %s, want five refusals of the kind session", notes)
	}

	// The layout that the error asks for makes the keys a denylist.
	f = apitest.Start(t, func(s *apitest.Setup) { s.API.Redis.Keys = []string{"token:{jti}", "{jti}"} })
	apitest.DialRedis(t, f.ServeRedis()).Script(names.Replace(`
		MSET token:ANN 1 BOB 42 -> +OK
		EXISTS token:ANN BOB token:OLD token:EVE -> 3`))
}

// Of several transactions that watch a key and then set it, exactly one is carried out.
func TestConcurrentWatchesHaveOneWinner(t *testing.T) {
	t.Parallel()
	addr := apitest.Start(t, apitest.OnDisk(t.TempDir())).ServeRedis()
	var clients [8]*apitest.RedisConn
	for i := range clients {
		clients[i] = apitest.DialRedis(t, addr)
	}

	for round := range 50 {
		key := fmt.Sprint("bl:", round)
		for _, c := range clients {
			c.Script("WATCH " + key + " -> +OK\nMULTI -> +OK\nSETEX " + key + " 60 1 -> +QUEUED")
		}
		for _, c := range clients {
			c.Send("EXEC")
		}
		answers := map[string]int{}
		for _, c := range clients {
			answers[c.Answer()]++
		}
		if answers["[+OK]"] != 1 || answers["nil"] != len(clients)-1 {
			t.Fatalf("EXEC gets the replies %v, want one [+OK] and otherwise nil", answers)
		}
	}
}

// Keyv deletes a key once the expiry in its value has passed. The node rounds up, so it may still have that key.
func TestDeletionOfExpiringKeyIsNoError(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	c := apitest.DialRedis(t, f.ServeRedis())
	c.Script(`
		SET bl:ann 1 PX 10100 -> +OK
		UNLINK bl:ann -> -REFUSED a revocation cannot be taken back...`)
	f.Advance(10101 * time.Millisecond)
	c.Script(`UNLINK bl:ann -> 0`)
}
