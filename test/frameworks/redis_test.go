//go:build long && unix

package frameworks_test

import (
	"math"
	"net/http"
	"path/filepath"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/revokd/revokd/test/internal/harness"
)

// runRedisExamples runs the programs of the guide "PHP, Laravel and Ruby".
func runRedisExamples(t *testing.T, keyless bool) {
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}

	const storage = "RevokdStorage.php"
	for name, command := range map[string]func(file, port string) []string{
		"index.php": func(file, port string) []string { return []string{"/usr/bin/php", "-S", "127.0.0.1:" + port, file} },
		"app.rb": func(file, port string) []string {
			return []string{"/usr/bin/ruby", file, "-o", "127.0.0.1", "-p", port}
		},
		storage: func(file, port string) []string {
			caller := filepath.Join(root, "test/frameworks/testdata/storage.php")
			return []string{"/usr/bin/env", "APP=" + file, "/usr/bin/php", "-S", "127.0.0.1:" + port, caller}
		},
	} {
		// Only the storage names tokens by their ids. The others need a key by design: they verify nothing, and send
		// whole tokens over the Redis protocol.
		if keyless && name != storage {
			continue
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			port := freePort(t)
			a := &application{T: t, framework: framework{
				command: command, env: []string{"REVOKD_REDIS_PORT=" + port}, secrets: []string{"super-secret"},
				flags: []string{"--redis-addr", "127.0.0.1:" + port}, keyless: keyless,
			}}
			n, args := a.node()
			a.startAgent(n, args)
			a.startProgram(filepath.Join(root, "examples/redis-commands", name), a.agent.URL)

			login := func(user, jti string) string {
				a.claims = map[string]any{"sub": user, "jti": jti}
				return a.tokenOfBob(time.Now().Add(-time.Minute), time.Now().Add(time.Hour))
			}
			want := func(status int, method, path, token string) {
				t.Helper()
				if got := a.status(method, path, token); got != status {
					t.Errorf("%s %s: status %d, want %d", method, path, got, status)
				}
			}

			laptop, phone, tablet, other := login("bob", "j1"), login("bob", "j2"), login("bob", "j3"), login("ann", "j4")
			want(http.StatusOK, http.MethodGet, "/me", laptop)
			want(http.StatusOK, http.MethodPost, "/logout", laptop)
			want(http.StatusUnauthorized, http.MethodGet, "/me", laptop)
			want(http.StatusOK, http.MethodGet, "/me", phone)
			if name == storage {
				want(http.StatusOK, http.MethodPost, "/forever", phone)
				wantRevokedFor(t, port, "j1", 14*24*time.Hour) // as long as it can be renewed
				wantRevokedFor(t, port, "j2", math.MaxInt64)
			} else {
				want(http.StatusUnauthorized, http.MethodGet, "/me", "")
				want(http.StatusUnauthorized, http.MethodGet, "/me", phone+"x")
				want(http.StatusOK, http.MethodPost, "/logout-other-devices", phone)
				want(http.StatusUnauthorized, http.MethodGet, "/me", tablet)
				want(http.StatusOK, http.MethodPost, "/logout-everywhere", phone)
				want(http.StatusUnauthorized, http.MethodGet, "/me", phone)
			}

			// The program fails closed while the node is down, and the revocations survive the restart.
			a.agent.Kill()
			want(http.StatusServiceUnavailable, http.MethodGet, "/me", other)
			a.startAgent(n, args)
			want(http.StatusUnauthorized, http.MethodGet, "/me", phone)
			want(http.StatusOK, http.MethodGet, "/me", other)
		})
	}
}

// status sends a request without a body.
func (a *application) status(method, path, token string) int {
	a.Helper()
	req, err := http.NewRequestWithContext(a.Context(), method, a.url+path, nil)
	if err != nil {
		a.Fatal(err)
	}
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	res, err := (&http.Client{Timeout: harness.Patience}).Do(req)
	if err != nil {
		a.Fatal(err)
	}
	defer res.Body.Close()
	return res.StatusCode
}

// wantRevokedFor checks that the key of a jti has at least this TTL, or none.
func wantRevokedFor(t *testing.T, port, jti string, least time.Duration) {
	t.Helper()
	conn, err := redis.Dial("tcp", "127.0.0.1:"+port, redis.DialReadTimeout(harness.Patience))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	seconds, err := redis.Int(conn.Do("TTL", "blacklist:"+jti))
	if left := time.Duration(seconds) * time.Second; err != nil || seconds != -1 && left < least-time.Hour {
		t.Errorf("%s is revoked for %v, want %v; error %v", jti, left, least, err)
	}
}
