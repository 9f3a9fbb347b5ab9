package redis_test

import (
	"bytes"
	"cmp"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/denylist"
	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/internal/testkit/sweep"
)

// redisModel imitates Redis for the commands of TestTrialAgreesWithNode, with a stopped clock. It shares no code with
// package denylist. It stores a member of a set under the key "SET MEMBER".
type redisModel map[string]modelKey

type modelKey struct {
	value string
	ttl   int // seconds; 0: none
}

func (m redisModel) do(a []string) {
	has := func(option string) bool { return a[len(a)-1] == option }
	was, exists := m[a[1]]

	switch a[0] {
	case "SET", "SETNX", "GETSET":
		k := modelKey{value: a[2]}
		if len(a) > 4 {
			k.ttl, _ = strconv.Atoi(a[4])
		} else if has("KEEPTTL") {
			k.ttl = was.ttl
		}
		if nx := has("NX") || a[0] == "SETNX"; !(nx && exists) && !(has("XX") && !exists) {
			m[a[1]] = k
		}
	case "SETEX":
		ttl, _ := strconv.Atoi(a[2])
		m[a[1]] = modelKey{a[3], ttl}
	case "MSET":
		m[a[1]] = modelKey{value: a[2]}
		m[a[3]] = modelKey{value: a[4]}
	case "EXPIRE", "GETEX":
		ttl, _ := strconv.Atoi(a[map[string]int{"EXPIRE": 2, "GETEX": len(a) - 1}[a[0]]])
		switch {
		case !exists, has("GT") && (was.ttl == 0 || ttl <= was.ttl), has("NX") && was.ttl != 0:
		case ttl <= 0 && !has("PERSIST"):
			delete(m, a[1])
		default:
			m[a[1]] = modelKey{was.value, ttl}
		}
	case "PERSIST":
		if exists {
			m[a[1]] = modelKey{value: was.value}
		}
	case "DEL", "UNLINK":
		delete(m, a[1])
	case "SADD":
		m[a[1]+" "+a[2]] = modelKey{}
	case "SREM":
		delete(m, a[1]+" "+a[2])
	}
}

// A denylist.Trial predicts whether commands will work on revokd. For random sequences of commands, the node accepts
// what the trial accepts, and its keys then read as in a model of Redis. It stores no SET that the trial refuses.
func TestTrialAgreesWithNode(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	c, now := apitest.DialRedis(t, f.ServeRedis()), apitest.Noon.Unix()

	// In these commands, K stands for a key, V for a value, T for a TTL, S for a set, and I for an id.
	forms := strings.Split("SET K V,SET K V EX T,SET K V EX T,SET K V EX T NX,SET K V XX,SET K V KEEPTTL,SETEX K T V,"+
		"SETEX K T V,SETNX K V,GETSET K V,MSET K V K V,EXPIRE K T,EXPIRE K T GT,EXPIRE K T NX,"+
		"GETEX K EX T,GETEX K PERSIST,"+
		"PERSIST K,DEL K,UNLINK K,GET K,MGET K K,EXISTS K,SADD S I,SREM S I,SISMEMBER S I,SET K V PXAT 1793624401,"+
		"SET K V EX,MSET K V K,INCR K,HSET K V V", ",")
	worked := 0
	for seed := range uint64(sweep.Size(t, 600, 20_000)) {
		rng := rand.New(rand.NewPCG(seed, 48))
		// pick prefers its first choices, which are valid, so that most sequences run for several commands.
		pick := func(from ...string) string { return from[min(rng.IntN(len(from)), rng.IntN(len(from)))] }
		id := fmt.Sprint("canary", seed)
		ids := []string{id, id + "b", "undefined", id + "\x01"}
		keys := []string{"bl:" + id, "revoked_before:" + id, "revoked:" + id, "bl:" + pick(ids...), "cart:" + id}
		if seed%8 == 0 { // one sequence in eight also has keys with a whole JWT
			raw := f.Mint(devissuer.Params{Sub: id + "user", Alg: "ES256", Claims: map[string]any{"jti": id}})
			keys[0], keys[3] = "bl:"+raw, "token:"+raw
		}

		trial, redis := denylist.NewTrial(new(denylist.Keys)), redisModel{}
		var history []string
		// try returns the node's answer, and whether the trial says that the command works.
		try := func(args ...string) (answer string, works bool) {
			history = append(history, strings.Join(args, " "))
			r := trial.Try(bytes.Fields([]byte(strings.Join(args, " "))), f.Clock.Now().UnixMilli())
			answer = c.Do(args...)
			refused := strings.HasPrefix(answer, "-") && answer != "-1" && answer != "-2" // those are replies of TTL
			// Only two outcomes count as disagreement: an unpredicted refusal, and a SET that succeeds despite a
			// predicted one. The node may accept other invalid commands if they turn out to change nothing.
			wrote := strings.HasPrefix(args[0], "SET") && (answer == "+OK" || answer == "1")
			unexpectedRefusal, unexpectedWrite := r.Err == nil && refused, r.Err != nil && wrote
			if unexpectedRefusal || unexpectedWrite {
				t.Fatalf("seed %d, %q: Try = %v and the node replies %s, want them to agree",
					seed, history, r.Err, answer)
			}
			return answer, r.Err == nil && r.Difference == ""
		}

		// Run up to five random commands, for as long as the trial says that they work.
		for range 5 {
			args, key := strings.Fields(forms[rng.IntN(len(forms))]), ""
			for i, a := range args {
				switch a {
				case "K":
					key = pick(keys...)
					args[i] = key
				case "V":
					args[i] = pick("revoked", "true", "ann", `{"value":"ann"}`, "false")
					if strings.HasPrefix(key, "revoked_before") {
						args[i] = pick(fmt.Sprint(now), fmt.Sprint(now-60), fmt.Sprint(now+60), "1")
					}
				case "T":
					args[i] = pick("7200", "600", "30000", "0", "x")
				case "S":
					args[i] = pick("blacklist", "revoked_tokens", "cart")
				case "I":
					args[i] = pick(ids...)
				}
			}
			if _, works := try(args...); !works {
				break
			}
			worked++
			redis.do(args)

			// Compare the keys on the node with those in the model.
			agree := func(want string, args ...string) {
				if got, works := try(args...); works && got != want {
					t.Fatalf("seed %d, %q: the node replies %s, want %s as from Redis", seed, history, got, want)
				}
				history = history[:len(history)-1]
			}
			for _, key := range keys[:3] {
				k, exists := redis[key]
				if !exists {
					agree("nil", "GET", key)
					continue
				}
				agree(strconv.Quote(k.value), "GET", key)
				agree(strconv.Itoa(cmp.Or(k.ttl, -1)), "TTL", key)
			}
			_, member := redis["blacklist "+id]
			agree(map[bool]string{false: "0", true: "1"}[member], "SISMEMBER", "blacklist", id)
		}
	}

	if worked < 300 {
		t.Errorf("the trial accepted %d commands, want at least 300 for a meaningful test", worked)
	}
}

// The commands that client libraries send when they connect cause no warning, even if they fail. A client that leaves
// without logging in does.
func TestHandshakesRaiseNoWarning(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(s *apitest.Setup) {
		s.API.Credentials, s.API.Dev, s.API.Now = apitest.Tokens(t), nil, func() time.Time { return apitest.Noon }
	})
	f.UseToken(apitest.TokenOf("admin"))
	addr := f.ServeRedis()
	alarmed := func() bool { return strings.Contains(f.Post("Status", "{}").Field("notes"), "redis_") }

	// This client probes the server before and after its login, as libraries do. StackExchange.Redis uses the
	// __Booksleeve names.
	apitest.DialRedis(t, addr).Script(`
		HELLO 3 -> -NOAUTH ...
		CLIENT SETINFO LIB-NAME x -> -NOAUTH ...
		COMMAND DOCS -> -NOAUTH ...
		AUTH ` + apitest.TokenOf("reader") + ` -> +OK
		CLIENT SETNAME shop -> +OK
		CLIENT MAINT_NOTIFICATIONS ON -> -ERR ...
		CONFIG GET databases -> ["databases" "16"]
		SENTINEL MASTERS -> -ERR unknown command...
		CLUSTER NODES -> -ERR ...
		ROLE -> -ERR ...
		MODULE LIST -> -ERR ...
		GET __Booksleeve_TieBreak -> nil
		SUBSCRIBE shop:__Booksleeve_MasterChanged -> -REFUSED ...
		QUIT -> +OK
		PING -> closed`)
	if alarmed() || len(f.Node.Health().List()) > 0 {
		t.Errorf("the status has a warning after a handshake, want none; the log is:\n%s", f.Logs)
	}

	// This client is asked to log in, and leaves instead.
	apitest.DialRedis(t, addr).Script("INFO -> -NOAUTH ...\nQUIT -> +OK")
	apitest.Eventually(t, "a client that gives up without a login is reported", alarmed)
}

// The script that Redisson tries at each start raises no warning. Any other script may be a logout, and does.
func TestOnlyRedissonsFirstScriptRaisesNoWarning(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	c := apitest.DialRedis(t, f.ServeRedis())
	for i, script := range []string{
		"redis.call('get', KEYS[1]) redis.call('get', KEYS[2])",
		"redis.call('get', KEYS[1]) redis.call('set', KEYS[2], 1)",
	} {
		if got := c.Do("EVAL", script, "2", "test1", "test2"); !strings.HasPrefix(got, "-REFUSED") {
			t.Errorf("EVAL %q = %s, want -REFUSED", script, got)
		}
		if got := f.Node.Health().List(); len(got) != i {
			t.Errorf("conditions after EVAL %q = %v, want %d", script, got, i)
		}
	}
}
