//go:build long

package redis_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"
	"github.com/google/uuid"

	"github.com/revokd/revokd/internal/testkit/wait"
	"github.com/revokd/revokd/test/interop/internal/programs"
)

func dialRedis(t *testing.T, addr string, options ...redis.DialOption) redis.Conn {
	t.Helper()
	c, err := redis.Dial("tcp", addr, options...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func do(t *testing.T, c redis.Conn, command string, args ...any) any {
	t.Helper()
	answer, err := c.Do(command, args...)
	if err != nil {
		t.Fatalf("Do(%q): %v", command, err)
	}
	return answer
}

// An application moves from Redis to revokd with revokd import. Every token that was logged out before stays revoked.
func TestRedisImport(t *testing.T) {
	const tokens = 20_000
	home := t.TempDir()
	node, port := startNode(t, home)
	old := realRedis(t, "--requirepass", "secret", "--unixsocket", filepath.Join(home, "redis.sock"))
	take := func(t *testing.T, address string, want string) {
		t.Helper()
		got := output(t, []string{"HOME=" + home, "REVOKD_ADDR=" + node.URL}, programs.Program(t), "import", address)
		if !strings.Contains(got, want) {
			t.Errorf("import %s: %s, want %q", address, got, want)
		}
	}

	// Redis has twice as many unrelated keys as revocations.
	c := dialRedis(t, "127.0.0.1:"+old, redis.DialPassword("secret"))
	keys, end := make([]string, tokens), time.Now().Add(time.Hour).Unix()
	for i := range keys {
		keys[i] = "blacklist:" + uuid.NewString()
		for _, command := range [][]any{{"SET", keys[i], "", "EXAT", end + int64(i)}, {"SET", fmt.Sprintf("session:%d", i), "x"}, {"HSET", fmt.Sprintf("cart:%d", i), "a", "b"}} {
			if err := c.Send(command[0].(string), command[1:]...); err != nil {
				t.Fatal(err)
			}
		}
	}
	do(t, c, "")
	do(t, c, "SET", "blacklist:for-ever", "")
	take(t, "redis://:secret@127.0.0.1:"+old, fmt.Sprintf("%d revoked, 0 covered, 0 already expired, 0 refused, %d skipped", tokens+1, 2*tokens))
	take(t, "redis://:secret@127.0.0.1:"+old, fmt.Sprintf("0 revoked, %d covered, 0 already expired, 0 refused, %d skipped", tokens+1, 2*tokens))

	// A revocation may expire later than in Redis, by the time that the import takes, but never earlier.
	now := dialRedis(t, "127.0.0.1:"+port)
	for _, key := range keys {
		if err := now.Send("EXPIRETIME", key); err != nil {
			t.Fatal(err)
		}
	}
	answers, err := redis.Int64s(now.Do(""))
	if err != nil || len(answers) != tokens {
		t.Fatalf("EXPIRETIME: %d answers, %v; want %d", len(answers), err, tokens)
	}
	for i, got := range answers {
		if late := got - end - int64(i); late < 0 || late > 30 {
			t.Fatalf("%s ends %d s later than in Redis, want 0 to 30", keys[i], late)
		}
	}

	if got := do(t, now, "TTL", "blacklist:for-ever"); got != int64(-1) {
		t.Errorf("TTL of a key that has none in Redis = %v, want -1", got)
	}

	t.Run("switch", func(t *testing.T) {
		app := func(port string) string {
			at := freePort(t)
			start(t, at, []string{"PORT=" + port}, "/usr/bin/python3", "-m", "flask", "--app", testdata(t, "app.py"), "run", "--port", at)
			return "http://127.0.0.1:" + at
		}
		open := realRedis(t) // as in the documentation, without a password
		before := app(open)
		out, in := ask(t, "POST", before+"/login", ""), ask(t, "POST", before+"/login", "")
		ask(t, "DELETE", before+"/logout", out)
		take(t, "redis://127.0.0.1:"+open, "1 revoked")

		after := app(port)
		check := func(url string) {
			t.Helper()
			if got := ask(t, "GET", url+"/protected", out); !strings.Contains(got, "revoked") {
				t.Errorf("GET /protected with a token that was logged out = %s, want revoked", got)
			}
			if got := ask(t, "GET", url+"/protected", in); got != "{}" {
				t.Errorf("GET /protected with an active token = %s, want {}", got)
			}
		}
		check(before)
		check(after)
		ask(t, "DELETE", after+"/logout", in)
		if got := ask(t, "GET", after+"/protected", in); !strings.Contains(got, "revoked") {
			t.Errorf("GET /protected after a logout at revokd = %s, want revoked", got)
		}
	})

	t.Run("socket", func(t *testing.T) {
		take(t, "unix://:secret@"+filepath.Join(home, "redis.sock"), fmt.Sprintf("%d keys: ", 3*tokens+1))
	})

	t.Run("set", func(t *testing.T) { // as the guide has it
		open := realRedis(t)
		do(t, dialRedis(t, "127.0.0.1:"+open), "SADD", "blacklist", "set-1", "set-2")
		take(t, "redis://127.0.0.1:"+open, "1 key: 2 revoked")

		do(t, dialRedis(t, "127.0.0.1:"+open), "RPUSH", "denylist", "list-1", "list-2")
		members := fmt.Sprintf("redis-cli -p %s --raw LRANGE denylist 0 -1 | %s revoke --from-file - --as jti",
			open, programs.Program(t))
		got := output(t, []string{"HOME=" + home, "REVOKD_ADDR=" + node.URL}, "/bin/sh", "-c", members)
		note, summary, _ := strings.Cut(got, "\n")
		if !strings.Contains(note, "has seen no token yet") || !strings.HasPrefix(summary, "2 lines: 2 revoked") {
			t.Errorf("revoke --from-file printed %q, want the note that no token was seen, and 2 revoked", got)
		}
	})

	t.Run("TLS", func(t *testing.T) {
		cert, key := selfSigned(t)
		pair, err := tls.LoadX509KeyPair(cert, key)
		if err != nil {
			t.Fatal(err)
		}
		port := freePort(t)
		start(t, port, nil, "redis-server", "--port", "0", "--tls-port", port, "--bind", "127.0.0.1", "--save", "", "--tls-cert-file", cert, "--tls-key-file", key, "--tls-ca-cert-file", cert)
		do(t, dialRedis(t, "127.0.0.1:"+port, redis.DialUseTLS(true), redis.DialTLSConfig(&tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{pair}})), "SETEX", "bl_1", 60, 1)
		take(t, fmt.Sprintf("rediss://127.0.0.1:%s?ssl_ca_certs=%s&ssl_certfile=%[2]s&ssl_keyfile=%s", port, cert, key), "1 key: 1 revoked")
	})

	t.Run("cluster", func(t *testing.T) {
		var ports, buses []string
		for i, slots := range []string{"0 8191", "8192 16383"} {
			bus := freePort(t)
			port := realRedis(t, "--cluster-enabled", "yes", "--cluster-port", bus)
			c := dialRedis(t, "127.0.0.1:"+port)
			from, to, _ := strings.Cut(slots, " ")
			do(t, c, "CLUSTER", "ADDSLOTSRANGE", from, to)
			do(t, c, "CLUSTER", "SET-CONFIG-EPOCH", i+1)
			ports, buses = append(ports, port), append(buses, bus)
		}

		one, two := dialRedis(t, "127.0.0.1:"+ports[0]), dialRedis(t, "127.0.0.1:"+ports[1])
		do(t, two, "CLUSTER", "MEET", "127.0.0.1", ports[0], buses[0])
		for _, c := range []redis.Conn{one, two} {
			err := wait.Poll(programs.Patience, 50*time.Millisecond, func() error {
				info, err := redis.String(c.Do("CLUSTER", "INFO"))
				if err != nil {
					return err
				}
				if !strings.Contains(info, "cluster_state:ok") || !strings.Contains(info, "cluster_slots_ok:16384") {
					return errors.New(info)
				}
				return nil
			})
			if err != nil {
				t.Fatalf("CLUSTER INFO: %v; want a working cluster with all slots", err)
			}
		}

		written := 0
		for i := range 100 { // each server accepts only the keys of its slots
			for _, c := range []redis.Conn{one, two} {
				if _, err := c.Do("SETEX", fmt.Sprintf("revoked:cluster-%d", i), 600, 1); err == nil {
					written++
				}
			}
		}
		if written != 100 {
			t.Fatalf("SETEX succeeded %d times, want 100", written)
		}
		take(t, "redis://127.0.0.1:"+ports[1], "100 keys: 100 revoked")
	})
}

func testdata(t *testing.T, file string) string {
	t.Helper()
	path, err := filepath.Abs(filepath.Join("testdata", file))
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// ask returns what an application answers to a request with a token.
func ask(t *testing.T, method, url, token string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), programs.Patience)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, method, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	if token != "" {
		r.Header.Set("Authorization", "Bearer "+token)
	}

	res, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	if err != nil || res.StatusCode >= 500 {
		t.Fatalf("%s %s: %s %s, %v; want a status below 500", method, url, res.Status, b, err)
	}
	return strings.TrimSpace(string(b))
}

// selfSigned writes a certificate for loopback that is its own authority.
func selfSigned(t *testing.T) (cert, key string) {
	t.Helper()
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageDigitalSignature | x509.KeyUsageCertSign,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, private.Public(), private)
	if err != nil {
		t.Fatal(err)
	}
	pkcs, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		t.Fatal(err)
	}

	dir := t.TempDir()
	cert, key = filepath.Join(dir, "redis.crt"), filepath.Join(dir, "redis.key")
	for path, block := range map[string]*pem.Block{cert: {Type: "CERTIFICATE", Bytes: der}, key: {Type: "PRIVATE KEY", Bytes: pkcs}} {
		if err := os.WriteFile(path, pem.EncodeToMemory(block), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return cert, key
}
