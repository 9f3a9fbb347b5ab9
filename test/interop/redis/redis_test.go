//go:build long

package redis_test

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"
	"github.com/google/uuid"
	goredis "github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"

	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/internal/testkit/wait"
	"github.com/revokd/revokd/test/interop/internal/programs"
)

// debian is the environment of programs from Debian's packages, which .ci/redis installs.
var debian = []string{"PATH=/usr/bin:/bin", "PYTHONDONTWRITEBYTECODE=1", "NODE_PATH=/usr/share/nodejs"}

func freePort(t *testing.T) string {
	t.Helper()
	_, port, _ := net.SplitHostPort(programs.FreeAddress(t))
	return port
}

// start runs a program until the test ends, and waits until it listens.
func start(t *testing.T, port string, env []string, args ...string) {
	t.Helper()
	var output bytes.Buffer
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = t.TempDir(), &output, &output
	cmd.Env = slices.Concat(debian, []string{"HOME=" + cmd.Dir}, env)
	if err := cmd.Start(); err != nil {
		t.Fatalf("%v; .ci/redis installs what is needed", err)
	}

	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_ = cmd.Wait() // the test ends it
	}()
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // it may have ended
		<-ended
		if t.Failed() {
			t.Logf("%s\n%s", strings.Join(args, " "), output.String())
		}
	})

	err := wait.Poll(programs.Patience, 20*time.Millisecond, func() error {
		conn, err := net.Dial("tcp", "127.0.0.1:"+port)
		if err == nil {
			conn.Close()
			return nil
		}
		select {
		case <-ended:
			t.Fatalf("%s has ended", args[0])
		default:
		}
		return err
	})
	if err != nil {
		t.Fatalf("%s does not listen: %v", args[0], err)
	}
}

// realRedis starts a Redis and returns its port.
func realRedis(t *testing.T, flags ...string) string {
	t.Helper()
	port := freePort(t)
	start(t, port, nil, append([]string{"redis-server", "--port", port, "--bind", "127.0.0.1", "--save", ""}, flags...)...)
	return port
}

var redisLine = regexp.MustCompile(`(?m)^  Redis +127\.0\.0\.1:(\d+)$`)

// startNode starts a node with the JWT secret of testdata/app.py, and returns it and its Redis port.
func startNode(t *testing.T, home string, flags ...string) (p *agentproc.Process, port string) {
	t.Helper()
	secret := filepath.Join(home, "secret.txt")
	if err := os.WriteFile(secret, []byte("super-secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	flags = append([]string{"--jwt-secret-file", secret, "--redis-addr", "127.0.0.1:0"}, flags...)
	p = programs.Agent(t, home, flags...)
	m := redisLine.FindStringSubmatch(p.Stdout())
	if m == nil {
		t.Fatalf("the node does not say where it answers clients of Redis:\n%s", p.Stdout())
	}
	return p, m[1]
}

// output runs a program that must succeed, and returns what it prints.
func output(t *testing.T, env []string, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), programs.Patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Env = slices.Concat(debian, env)
	b, err := cmd.CombinedOutput()
	if err != nil {
		t.Errorf("running %s: %v\n%s", strings.Join(args, " "), err, b)
	}
	return string(b)
}

// The usual denylist operations of each client library work with both Redis and revokd.
func TestRedisClients(t *testing.T) {
	home := t.TempDir()
	node, port := startNode(t, home)
	old := realRedis(t)
	token := func(t *testing.T, user string) string {
		return strings.TrimSpace(output(t, []string{"HOME=" + home},
			programs.Program(t), "dev", "token", "--jwt-secret-file", filepath.Join(home, "secret.txt"), "--sub", user))
	}

	for file, with := range map[string]string{"client.py": "/usr/bin/python3", "client.js": "/usr/bin/node", "client.php": "/usr/bin/php", "client.rb": "/usr/bin/ruby", "cache.py": "/usr/bin/python3"} {
		t.Run(file, func(t *testing.T) {
			if got := output(t, []string{"PORT=" + old}, with, "testdata/"+file); got != "done\n" {
				t.Errorf("output with Redis = %s, want done", got)
			}
			env := []string{"PORT=" + port, "TOKEN=" + token(t, file), "USER_ID=" + file}
			if got := output(t, env, with, "testdata/"+file); got != "done\n" {
				t.Errorf("output with revokd = %s, want done", got)
			}
		})
	}

	for name, client := range map[string]func(*testing.T, string){"go-redis": withGoRedis, "rueidis": withRueidis, "redigo": withRedigo} {
		t.Run(name, func(t *testing.T) {
			client(t, "127.0.0.1:"+old)
			client(t, "127.0.0.1:"+port)
		})
	}

	t.Run("redis-cli", func(t *testing.T) {
		for _, version := range []string{"-2", "-3"} {
			key := "blacklist:" + uuid.NewString()
			for _, step := range []struct{ command, want string }{
				{"GET " + key, "\n"},
				{"SETEX " + key + " 60 revoked", "OK\n"},
				{"GET " + key, "revoked\n"},
				{"EXISTS " + key, "1\n"},
				{"REVOKD.CHECK ID " + key[len("blacklist:"):], "verdict\nrevoked\n"},
			} {
				if got := output(t, nil, slices.Concat([]string{"redis-cli", version, "-p", port}, strings.Fields(step.command))...); !strings.HasPrefix(strings.ReplaceAll(got, " ", "\n"), step.want) {
					t.Errorf("redis-cli %s %s = %q, want %q", version, step.command, got, step.want)
				}
			}
		}
	})

	// The programs in testdata send 7 commands for a session, one HGETALL and two DELs on purpose. Handshakes add
	// nothing.
	status := output(t, []string{"HOME=" + home}, programs.Program(t), "status", "--addr", node.URL)
	if strings.Count(status, "clients of Redis were refused") != 3 || !strings.Contains(status, "(deletion: 2,") ||
		!strings.Contains(status, "(key: 7,") || !strings.Contains(status, "(hash: 1,") {
		t.Errorf("status = %s\nwant only the refusals key: 7, hash: 1 and deletion: 2", status)
	}

	t.Run("redis-benchmark", func(t *testing.T) {
		for _, command := range []string{"SETEX blacklist:__rand_int__ 3600 revoked", "EXISTS blacklist:__rand_int__", "GET blacklist:__rand_int__"} {
			got := output(t, nil, slices.Concat([]string{"redis-benchmark", "-p", port, "-n", "20000", "-r", "100000", "-c", "20", "-P", "16", "--csv"}, strings.Fields(command))...)
			if !strings.Contains(got, command) || strings.Contains(got, "rror") {
				t.Errorf("redis-benchmark %s = %s, want a result without errors", command, got)
			}
		}
	})
}

func withGoRedis(t *testing.T, addr string) {
	ctx := t.Context()
	c := goredis.NewClient(&goredis.Options{Addr: addr})
	defer c.Close()
	one, two := "revoked:"+uuid.NewString(), "revoked:"+uuid.NewString()
	if err := c.Get(ctx, one).Err(); err != goredis.Nil {
		t.Errorf("GET of a token that is not revoked: %v, want a nil reply", err)
	}

	_, err := c.Pipelined(ctx, func(p goredis.Pipeliner) error {
		p.Set(ctx, one, "1", time.Hour)
		p.SetNX(ctx, two, "1", 90*time.Second)
		return nil
	})
	n, existsErr := c.Exists(ctx, one, two, "revoked:"+uuid.NewString()).Result()
	if err != nil || existsErr != nil || n != 2 {
		t.Errorf("pipeline = %v, then EXISTS = %d, %v; want 2 and no errors", err, n, existsErr)
	}

	var seen *goredis.StringCmd
	if _, err := c.TxPipelined(ctx, func(p goredis.Pipeliner) error {
		p.ExpireAt(ctx, one, time.Now().Add(2*time.Hour))
		seen = p.Get(ctx, one)
		return nil
	}); err != nil || seen.Val() != "1" {
		t.Errorf("GET in a transaction = %q, %v; want 1", seen.Val(), err)
	}
	if left := c.TTL(ctx, one).Val(); left <= time.Hour || left > 2*time.Hour {
		t.Errorf("TTL = %v, want between 1h and 2h", left)
	}
}

func withRueidis(t *testing.T, addr string) {
	c, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{addr}, DisableCache: true})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	keys := make([]string, 50)
	var sets rueidis.Commands
	for i := range keys {
		keys[i] = "revoked:" + uuid.NewString()
		sets = append(sets, c.B().Set().Key(keys[i]).Value("1").ExSeconds(60).Build())
	}
	for _, answer := range c.DoMulti(t.Context(), sets...) {
		if err := answer.Error(); err != nil {
			t.Error(err)
		}
	}

	if n, err := c.Do(t.Context(), c.B().Exists().Key(keys...).Build()).AsInt64(); err != nil || n != int64(len(keys)) {
		t.Errorf("EXISTS = %d, %v; want %d", n, err, len(keys))
	}
	if err := c.Do(t.Context(), c.B().Get().Key("revoked:"+uuid.NewString()).Build()).Error(); !rueidis.IsRedisNil(err) {
		t.Errorf("GET of a token that is not revoked: %v, want a nil reply", err)
	}
}

func withRedigo(t *testing.T, addr string) {
	c, err := redis.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	key := "revoked:" + uuid.NewString()
	if _, err := redis.String(c.Do("GET", key)); err != redis.ErrNil {
		t.Errorf("GET of a token that is not revoked: %v, want a nil reply", err)
	}

	for _, command := range [][]any{{"MULTI"}, {"SETEX", key, 60, "1"}, {"GET", key}} {
		if err := c.Send(command[0].(string), command[1:]...); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := redis.Strings(c.Do("EXEC")); err != nil || fmt.Sprint(got) != "[OK 1]" {
		t.Errorf("EXEC = %v, %v; want [OK 1]", got, err)
	}
}
