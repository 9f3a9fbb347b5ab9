//go:build long

package redis_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"
	"github.com/google/uuid"

	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/internal/testkit/wait"
	"github.com/revokd/revokd/test/interop/internal/programs"
)

// denylistCluster is three nodes for clients of Redis.
type denylistCluster struct {
	home         string
	nodes        [3]*agentproc.Process
	ports, peers [3]string
	apis         [3]string
}

func startDenylistCluster(t *testing.T) *denylistCluster {
	t.Helper()
	c := &denylistCluster{home: t.TempDir()}
	for name, text := range map[string]string{"secret": "super-secret", "key": "000102030405060708090a0b0c0d0e0f"} {
		if err := os.WriteFile(filepath.Join(c.home, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for i := range c.nodes {
		c.ports[i], c.peers[i], c.apis[i] = freePort(t), programs.FreeAddress(t), programs.FreeAddress(t)
		c.start(t, i)
	}
	c.awaitSync(t, 0)
	return c
}

func (c *denylistCluster) start(t *testing.T, i int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	p, err := agentproc.Start(ctx, agentproc.Config{Dir: c.home, Env: []string{"HOME=" + c.home}, Unready: true, Args: []string{
		programs.Program(t), "agent", "--node-name", fmt.Sprint("n", i), "--data-dir", "data",
		"--jwt-secret-file", "secret",
		"--key-file", "key", "--bootstrap-expect", "3", "--join", c.peers[0], "--gossip-addr", c.peers[i],
		"--api-addr", c.apis[i], "--redis-addr", "127.0.0.1:" + c.ports[i], "--max-staleness", "1m",
	}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Kill)
	c.nodes[i] = p
}

// until waits for a condition.
func until(t *testing.T, what string, ok func() bool) {
	t.Helper()
	wait.ForSuccess(t, time.Minute, what, func() error {
		if !ok() {
			return errors.New("the condition is still false")
		}
		return nil
	})
}

// once sends a command on a connection of its own.
func once(port, command string, args ...any) (any, error) {
	c, err := redis.Dial("tcp", "127.0.0.1:"+port)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return c.Do(command, args...)
}

// awaitSync writes a key at the node from, and waits until all nodes have it and answer for other keys too.
func (c *denylistCluster) awaitSync(t *testing.T, from int) {
	t.Helper()
	key := "blacklist:" + uuid.NewString()
	until(t, "a node writes", func() bool { _, err := once(c.ports[from], "SETEX", key, 600, 1); return err == nil })
	for _, port := range c.ports {
		until(t, "a node has the write", func() bool {
			n, _ := redis.Int(once(port, "EXISTS", key, "blacklist:none"))
			return n == 1
		})
	}
}

// store is a program that keeps a denylist with a library. It answers two kinds of lines:
//
//	PORT LIST ID                  with the value, or none
//	PORT LIST ID SECONDS VALUE    with done
type store struct {
	name string
	in   io.Writer
	out  *bufio.Reader
}

func startStore(t *testing.T, name string, env []string, args ...string) *store {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Env, cmd.Stderr = slices.Concat(debian, env), os.Stderr
	in, _ := cmd.StdinPipe() // Start has the errors
	out, _ := cmd.StdoutPipe()
	t.Cleanup(func() {
		cancel()
		_ = cmd.Wait() // it was killed
	})
	if err := cmd.Start(); err != nil {
		t.Fatalf("%v; .ci/redis installs what is needed", err)
	}
	return &store{name, in, bufio.NewReader(out)}
}

func (s *store) ask(t *testing.T, words ...any) string {
	t.Helper()
	fmt.Fprintln(s.in, words...)
	line, err := s.out.ReadString('\n')
	if err != nil {
		t.Fatalf("%s has ended: %v", s.name, err)
	}
	return strings.TrimSpace(line)
}

// compareStores writes revocations of tokens and of users through each store, lets one expire, and restarts a node.
// Each store must then read the same from Redis, from every node, and from a node that has imported the keys of Redis.
func compareStores(t *testing.T, stores ...*store) {
	c, old := startDenylistCluster(t), realRedis(t)
	type people struct{ ann, bob, cat, dan, eve string }
	all, now := make([]people, len(stores)), time.Now().Unix()
	for i, s := range stores {
		p := people{uuid.NewString(), uuid.NewString(), uuid.NewString(), strconv.Itoa(42 + i), uuid.NewString()}
		all[i] = p
		for n, write := range [][]any{
			{"blacklist", p.ann, 3600, true},
			{"blacklist", p.bob, 1, true},
			{"revoked_before", p.cat, 3600, now - 600},
			{"revoked_before", p.dan, 3600, now - 5},
		} {
			s.ask(t, append([]any{old}, write...)...)
			s.ask(t, append([]any{c.ports[n%3]}, write...)...)
		}
	}

	for i := range c.nodes {
		c.awaitSync(t, i)
	}
	c.nodes[1].Kill()
	c.start(t, 1)
	c.awaitSync(t, 1)

	home := t.TempDir()
	imported, port := startNode(t, home)
	output(t, []string{"HOME=" + home, "REVOKD_ADDR=" + imported.URL},
		programs.Program(t), "import", "redis://127.0.0.1:"+old)

	for i, s := range stores {
		p := all[i]
		for _, port := range append(c.ports[:], old, port) {
			until(t, s.name+": the short entry ends", func() bool { return s.ask(t, port, "blacklist", p.bob) == "none" })
			got := []string{
				s.ask(t, port, "blacklist", p.ann), s.ask(t, port, "blacklist", p.eve), s.ask(t, port, "revoked_before", p.cat),
				s.ask(t, port, "revoked_before", p.dan), s.ask(t, port, "revoked_before", p.eve),
			}
			if want := []string{"true", "none", fmt.Sprint(now - 600), fmt.Sprint(now - 5), "none"}; !slices.Equal(got, want) {
				t.Errorf("%s at %s (Redis is at %s): %q, want %q", s.name, port, old, got, want)
			}
			if port == old {
				continue
			}
			for issued, want := range map[int64]string{now - 601: "revoked", now - 600: "active"} {
				answer, err := redis.Values(once(port, "REVOKD.CHECK", "USER", p.cat, "ISSUED", issued))
				if err != nil || fmt.Sprintf("%s", answer[1]) != want {
					t.Errorf("%s: a token of the user is %s, want %s: %v", s.name, answer, want, err)
				}
			}
		}

		// The library also sees a revocation that it has not written.
		s.ask(t, c.ports[0], "blacklist", uuid.NewString(), 3600, true)
		if _, err := once(c.ports[0], "REVOKD.REVOKE", "ID", p.eve); err != nil {
			t.Fatal(err)
		}
		if got := s.ask(t, c.ports[0], "blacklist", p.eve); got != "true" {
			t.Errorf("%s: a token that was revoked by its id has the value %s, want true", s.name, got)
		}
	}

	for _, p := range c.nodes {
		for line := range strings.Lines(p.Stderr()) {
			// awaitSync causes refusals of the kind "node" while a node starts.
			if strings.Contains(line, "of Redis were refused") && !strings.Contains(line, "(node: ") {
				t.Errorf("a node has refused a command of a store: %s", line)
			}
		}
	}
}

// The cache libraries of Node.js, Rails, Django and Symfony read the same denylist from revokd as from Redis.
func TestRedisStores(t *testing.T) {
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(testdata(t, "stores"))); err != nil {
		t.Fatal(err)
	}
	npm := exec.CommandContext(t.Context(), "npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund",
		"--no-update-notifier", "--prefer-offline")
	npm.Dir = dir
	if out, err := npm.CombinedOutput(); err != nil {
		t.Fatalf("%v; .ci/redis installs what is needed\n%s", err, out)
	}

	in := func(file string) string { return filepath.Join(dir, file) }
	compareStores(t,
		startStore(t, "Keyv", nil, "node", in("store.js"), "keyv"),
		startStore(t, "cache-manager", nil, "node", in("store.js"), "cache-manager"),
		startStore(t, "Rails", nil, "/usr/bin/ruby", in("store.rb")),
		startStore(t, "django-redis", nil, "/usr/bin/python3", in("store.py")),
		startStore(t, "Symfony", nil, "/usr/bin/php", in("store.php"), "serialize"),
		startStore(t, "Symfony with igbinary", nil, "/usr/bin/php", in("store.php"), "igbinary"))
}

// Random pipelines get the same replies from Redis and from each node in turn. They avoid the differences that the
// guide lists: expiry times only grow, and nothing is deleted.
func TestRedisRandom(t *testing.T) {
	c, old := startDenylistCluster(t), dialWire(t, realRedis(t))
	rng, began, step := rand.New(rand.NewPCG(36, 0)), time.Now().Unix(), int64(0)
	pick := func(list ...string) string { return list[rng.IntN(len(list))] }
	for round := range 12 {
		key := func() string { // half of the keys stay for the next round
			n := 5*round + rng.IntN(10)
			return fmt.Sprintf(pick("blacklist:one-%d", ":1:revoked:long-id-%d", "blacklist:user:%d", "revoked_before:u%d"), n)
		}
		pair := func() []string {
			k := key()
			step++
			if strings.Contains(k, "user") || strings.Contains(k, "before") {
				return []string{k, fmt.Sprintf(pick("%d", "%d000", "%d.0", `{"value":%d}`), began-80_000+step)}
			}
			return []string{k, pick("1", "true", "true", "revoked", "", "ann", "ann", k, fmt.Sprintf(`{"n":%d}`, step),
				strings.Repeat("\x00\xff\r\n", rng.IntN(200)))}
		}
		end := func() string { step++; return fmt.Sprint(began + 390*86_400 + step) } // beyond the life of tokens
		member := func() string { return fmt.Sprint("member-", 5*round+rng.IntN(10)) }

		commands := []func() []string{
			func() []string { return slices.Concat([]string{"SET"}, pair(), []string{"EXAT", end()}) },
			func() []string {
				return slices.Concat([]string{"SET"}, pair(), []string{pick("NX", "XX", "GET", "KEEPTTL")})
			},
			func() []string { return append([]string{pick("SET", "SETNX", "GETSET")}, pair()...) },
			func() []string { return slices.Concat([]string{"MSET"}, pair(), pair(), pair()) },
			func() []string { return []string{pick("GET", "GET", "STRLEN", "TYPE", "GETEX"), key()} },
			func() []string { return []string{pick("MGET", "MGET", "EXISTS"), key(), key(), key()} },
			func() []string { return []string{"EXPIREAT", key(), end()} },
			func() []string { return []string{"GETEX", key(), "EXAT", end()} },
			func() []string { return []string{pick("SADD", "SMISMEMBER"), "revoked_tokens", member(), member()} },
			func() []string { return []string{"SISMEMBER", "revoked_tokens", member()} },
		}

		node := dialWire(t, c.ports[round%3])
		for range 30 {
			var pipeline [][]string
			for range 1 + rng.IntN(8) {
				pipeline = append(pipeline, commands[rng.IntN(len(commands))]())
			}
			if rng.IntN(4) == 0 {
				pipeline = slices.Concat([][]string{{"MULTI"}}, pipeline, [][]string{{"EXEC"}})
			}

			var b []byte
			for _, args := range pipeline {
				b = fmt.Appendf(b, "*%d\r\n", len(args))
				for _, a := range args {
					b = fmt.Appendf(b, "$%d\r\n%s\r\n", len(a), a)
				}
			}
			for _, w := range []*wire{old, node} {
				if _, err := w.Write(b); err != nil {
					t.Fatal(err)
				}
			}
			for _, args := range pipeline {
				if want, got := old.answer(), node.answer(); got != want {
					t.Fatalf("round %d: %q in %.50q =\n%.200q, want as from Redis:\n%.200q",
						round, args[0], pipeline, got, want)
				}
			}
		}
		c.awaitSync(t, round%3)
	}
}

// The command revokd import --check --watch reports which of an application's commands will work. It prints no ids,
// and ignores other databases.
func TestRedisCheck(t *testing.T) {
	port := realRedis(t)
	c := dialRedis(t, "127.0.0.1:"+port)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var out strings.Builder
	check := exec.CommandContext(ctx, programs.Program(t),
		"import", "--check", "--watch", "2s", "redis://127.0.0.1:"+port)
	check.Env, check.Stdout = []string{"HOME=" + t.TempDir()}, &out
	progress, _ := check.StderrPipe() // Start has the error
	do(t, c, "SETEX", "blacklist:canary", 600, 1)
	if err := check.Start(); err != nil {
		t.Fatal(err)
	}
	if line, err := bufio.NewReader(progress).ReadString('\n'); !strings.HasPrefix(line, "watching") {
		t.Fatalf("first line of import --check = %q, %v; want watching", line, err)
	}

	for _, command := range [][]any{
		{"GET", "blacklist:canary"},
		{"SETEX", "app7:" + uuid.NewString(), 600, "true"},
		{"KEYS", "logout_*"},
		{"INCR", "token_version:canary"},
		{"SET", "session:canary", "\x00\"\xff\n"},
		{"SELECT", 1},
		{"HSET", "revoked", 1, 2},
	} {
		if err := c.Send(command[0].(string), command[1:]...); err != nil {
			t.Fatal(err)
		}
	}
	do(t, c, "")

	_ = check.Wait() // the exit code is compared
	for _, want := range []string{
		"will work: blacklist:* (1 key, 1 command)", "--redis-key 'app7:{jti}'", "will not work: KEYS logout_* (1 command)",
		"will not work: INCR token_version:* (1 command)", "stays in Redis: session:* (1 command)",
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the report lacks %q", want)
		}
	}
	if got := out.String(); t.Failed() || check.ProcessState.ExitCode() != 1 || strings.Contains(got, "canary") ||
		strings.Contains(got, "HSET") {
		t.Errorf("import --check: exit code %d, want 1 and a full report without canary and HSET:\n%s",
			check.ProcessState.ExitCode(), got)
	}
}
