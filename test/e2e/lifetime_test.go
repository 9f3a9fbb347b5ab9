//go:build unix

package e2e_test

import (
	"bufio"
	"crypto/rand"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/test/internal/harness"
)

// The commands warn of a token that outlives --token-lifetime. With unlimited, tokens are valid until they are revoked.
func TestUntilRevoked(t *testing.T) {
	t.Parallel()
	const secret, day = "a-signing-secret-of-32-bytes-or-more", 86400
	cli, now := harness.NewNode(t, ""), time.Now()
	if err := os.WriteFile(filepath.Join(cli.Home, "secret"), []byte(secret), 0o600); err != nil {
		t.Fatal(err)
	}
	var p *agentproc.Process
	start := func(flags ...string) {
		if p != nil {
			p.Kill()
		}
		args := []string{cli.Program, "agent", "--data-dir=d", "--api-addr=127.0.0.1:0", "--jwt-secret-file=secret"}
		var err error
		args = append(args, flags...)
		p, err = agentproc.Start(t.Context(), agentproc.Config{Args: args, Env: cli.Env, Dir: cli.Home})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(p.Kill)
	}
	says := func(want string, args ...string) {
		t.Helper()
		if _, out := cli.Try(t, append(args, "--addr", p.URL)...); !strings.Contains(out, want) {
			t.Errorf("%s lacks %q:\n%s", args[0], want, out)
		}
	}
	sign := func(format string, a ...any) string { return harness.SignHS256(secret, fmt.Sprintf(format, a...)) }
	key := func(age int64) string {
		return sign(`{"role":"service","iat":%d,"exp":%d}`, now.Unix()-age*day, now.Unix()+3650*day)
	}
	in := func(days int) string { return now.UTC().AddDate(0, 0, days).Format(time.DateOnly) }
	ann, bob := sign(`{"sub":"ann"}`), sign(`{"sub":"bob","jti":%q}`, rand.Text())

	// The default lifetime refuses a service key at once. Under a stated one of 90 days, it works for that long.
	start("--data-dir=default")
	says("or --token-lifetime", "check", key(0))
	start("--token-lifetime=90d")
	says("active", "check", key(89))
	says("raise --token-lifetime", "status")
	says("raise --token-lifetime", "check", key(91))
	says("to unlimited", "check", ann)
	req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, p.URL+"/gateway/check", nil)
	req.Header.Set("Authorization", "Bearer "+key(91))
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	res.Body.Close()
	why := res.Header.Get("WWW-Authenticate")
	if res.StatusCode != http.StatusUnauthorized || !strings.Contains(why, "--token-lifetime") {
		t.Errorf("GET /gateway/check = %d, %q; want 401 and a mention of --token-lifetime", res.StatusCode, why)
	}

	start("--token-lifetime=10y", "--data-dir=years")
	says("have no iat", "logout", "--everywhere", sign(`{"sub":"eve","exp":%d}`, now.Unix()+3650*day))
	start("--data-dir=years") // without the flag, the stored lifetime stays
	says("active", "check", key(91))

	start("--token-lifetime=unlimited")
	says("active", "check", key(91))
	says("expires "+in(3650), "revoke", key(91))
	says("never", "doctor", bob)
	says("rule deny", "logout", bob)
	says("the next login may get the same one", "logout", ann)
	says("active", "check", ann)
	says("have no iat", "logout", "--user", "ann") // although the service key has iat
	says("rule issued_before", "revoke", "--user", "ann", "--issued-before", time.Now().Format(time.RFC3339))
	says("revoked  rule issued_before", "check", ann)
	_, prompt := cli.Try(t, "withdraw", "--user", "ann", "--addr", p.URL)
	_, code, _ := strings.Cut(prompt, "--confirm ")
	says("withdrawn", "withdraw", "--user", "ann", "--confirm", strings.TrimSpace(code))
	says("active", "check", ann)
	says("rule block", "block", "--user", "ann")

	// The revocations survive a restart, and a Redis key can last for years too.
	redis, err := agentproc.FreeAddr()
	if err != nil {
		t.Fatal(err)
	}
	start("--token-lifetime=unlimited", "--redis-addr", redis)
	for _, raw := range []string{key(91), ann, bob} {
		says("revoked  rule", "check", raw)
	}
	says("unblocked", "unblock", "--user", "ann")
	says("active", "check", ann)
	conn, err := net.Dial("tcp", redis)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	fmt.Fprintf(conn, "SET blacklist:j7 1 EXAT %d\r\n", now.Unix()+3000*day)
	if reply, err := bufio.NewReader(conn).ReadString('\n'); reply != "+OK\r\n" {
		t.Fatalf("SET = %q, %v; want +OK", reply, err)
	}
	says("expires "+in(3000), "check", sign(`{"jti":"j7"}`))

	// Lowering the lifetime can be undone.
	start("--token-lifetime=1h")
	says("going back restores", "check", key(92))
	start("--token-lifetime=unlimited")
	says("active", "check", key(92))

	// Raise the lifetime on a node that already has a revocation.
	start("--data-dir=raised")
	says("rule issued_before", "revoke", "--user", "eve")
	start("--token-lifetime=unlimited", "--data-dir=raised")
	says("repeat it", "status")
	says("issue them again after", "check", key(92))
	says("active", "check", ann)
	says("rule deny", "revoke", ann)
	says("revoked  rule", "check", ann)
	says("revoked  rule", "check", "--claims", `{"sub":"ann"}`)
	says("active", "check", sign(`{"sub":"ann","key":2}`))
}
