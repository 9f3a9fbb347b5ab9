package redis_test

import (
	"bytes"
	"cmp"
	"encoding/base64"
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

// model is Redis for the commands of TestTrialAgreesWithNode, at a time that stands still. It shares no code with
// package denylist. A member of a set is the key "set member".
type model map[string]modelKey

type modelKey struct {
	value string
	ttl   int // seconds; 0: none
}

func (m model) do(a []string) {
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

// Random stories go to a trial, a node and a model of Redis. While the trial says that all commands work, the node
// refuses none, and every key reads as in Redis. What the trial says is refused, the node refuses.
func TestTrialAgreesWithNode(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	c, now := apitest.DialRedis(t, f.ServeRedis()), apitest.Noon.Unix()
	forms := strings.Split("SET K V,SET K V EX T,SET K V EX T,SET K V EX T NX,SET K V XX,SET K V KEEPTTL,SETEX K T V,"+
		"SETEX K T V,SETNX K V,GETSET K V,MSET K V K V,EXPIRE K T,EXPIRE K T GT,EXPIRE K T NX,"+
		"GETEX K EX T,GETEX K PERSIST,"+
		"PERSIST K,DEL K,UNLINK K,GET K,MGET K K,EXISTS K,SADD S I,SREM S I,SISMEMBER S I,SET K V PXAT 1793624401,"+
		"SET K V EX,MSET K V K,INCR K,HSET K V V", ",")
	worked := 0
	for seed := range uint64(sweep.Size(t, 600, 20_000)) {
		rng := rand.New(rand.NewPCG(seed, 48))
		// pick prefers the first of its choices, so that most stories get far.
		pick := func(from ...string) string { return from[min(rng.IntN(len(from)), rng.IntN(len(from)))] }
		id := fmt.Sprint("canary", seed)
		ids := []string{id, id + "b", "undefined", id + "\x01"}
		keys := []string{"bl:" + id, "revoked_before:" + id, "revoked:" + id, "bl:" + pick(ids...), "cart:" + id}
		if seed%8 == 0 {
			raw := f.Mint(devissuer.Params{Sub: id + "user", Alg: "ES256", Claims: map[string]any{"jti": id}})
			keys[0], keys[3] = "bl:"+raw, "token:"+raw
		}
		trial, redis := denylist.NewTrial(new(denylist.Keys)), model{}
		var story []string
		// try returns the node's answer, and whether the trial says that the command works.
		try := func(args ...string) (answer string, works bool) {
			story = append(story, strings.Join(args, " "))
			r := trial.Try(bytes.Fields([]byte(strings.Join(args, " "))), f.Clock.Now().UnixMilli())
			answer = c.Do(args...)
			refused := strings.HasPrefix(answer, "-") && answer != "-1" && answer != "-2"
			// The node notices some faults only if it has to write, and refuses a deletion only if the key exists.
			wrote := strings.HasPrefix(args[0], "SET") && (answer == "+OK" || answer == "1")
			if r.Err == nil && refused || r.Err != nil && wrote {
				t.Fatalf("seed %d, %q: the trial says %v, the node %s", seed, story, r.Err, answer)
			}
			return answer, r.Err == nil && r.Hazard == ""
		}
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
			agree := func(want string, args ...string) {
				if got, works := try(args...); works && got != want {
					t.Fatalf("seed %d, %q: the node says %s, Redis %s", seed, story, got, want)
				}
				story = story[:len(story)-1]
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
		t.Errorf("the trial says of only %d commands that they work", worked)
	}
}

// The status names what the node accepts and Redis would do otherwise, also if another node has taken the write.
func TestRedisHazardsAreSeen(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	c := apitest.DialRedis(t, f.ServeRedis())
	mint := func(user string) string {
		return f.Mint(devissuer.Params{Sub: "canary-" + user, IssuedAt: apitest.Noon.Add(-time.Minute)})
	}
	ann, bob, eve := mint("ann"), mint("bob"), mint("eve")
	forged := eve[:len(eve)-8] + "AAAAAAAA"
	// elsewhere stores a key as it arrives from an import or another node, past this node's Redis protocol.
	elsewhere := func(token, key, value string) {
		e, _ := new(denylist.Keys).Entry([]byte(key), []byte(value))
		body := fmt.Sprintf(`{"token":%q,"attachment":{"name":%q,"value":%q}}`, token,
			base64Of(e.Attachment.Name), base64Of(e.Attachment.Value))
		if r := f.Post("Revoke", body); r.Code != "ok" {
			t.Fatal(r)
		}
	}
	elsewhere(ann, "token:"+ann, "42")
	elsewhere(bob, "bl:"+bob, `{"value":"bob"}`)
	c.Script("SET out_" + bob + " revoked -> +OK\nEXISTS out_" + bob + " -> 1")
	c.Script("DEL bl:7 -> 0\nGET bl:" + eve + " -> nil")
	c.Do("REVOKD.REVOKE", "USER", "canary-eve")
	for _, step := range [][2]string{
		{"EXISTS token:" + ann, "user 1"},
		{"GET bl:" + eve, "--redis-value"},
		{"EXISTS bl:" + forged, "second secret"},
		{"DEL bl:" + bob, "ignores a deletion"},
	} {
		before := f.Post("Status", "{}").Field("notes")
		c.Do(strings.Fields(step[0])...)
		after := f.Post("Status", "{}").Field("notes")
		if strings.Contains(before, step[1]) || !strings.Contains(after, step[1]) {
			t.Errorf("%.12s: the status was %s, and is %s", step[0], before, after)
		}
		f.NoSecrets("the status", after)
	}
	if notes := f.Post("Status", "{}").Field("notes"); strings.Count(notes, "redis_differs") != 3 {
		t.Error(notes)
	}
}

func base64Of(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) }

// What libraries send when they connect raises no alarm, before the login or after it. A missing login does.
func TestRedisHandshakes(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(s *apitest.Setup) {
		s.API.Credentials, s.API.Dev, s.API.Now = apitest.Tokens(t), nil, func() time.Time { return apitest.Noon }
	})
	f.UseToken(apitest.TokenOf("admin"))
	addr := f.ServeRedis()
	alarmed := func() bool { return strings.Contains(f.Post("Status", "{}").Field("notes"), "redis_") }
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
		t.Errorf("connecting raises an alarm:\n%s", f.Logs)
	}
	apitest.DialRedis(t, addr).Script("INFO -> -NOAUTH ...\nQUIT -> +OK")
	apitest.Eventually(t, "a client that gives up without a login is reported", alarmed)
}
