//go:build unix

package e2e_test

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/test/internal/harness"
)

// keylessCluster is a cluster with a secret, whose nodes can restart with and without the application's key.
type keylessCluster struct{ *harness.Machines }

var keylessNodes = []string{"n1", "n2", "n3"}

// launch starts a node or a sidecar, and does not wait until it is ready.
func (c keylessCluster) launch(env []string, args ...string) *agentproc.Process {
	c.Helper()
	ctx, cancel := context.WithTimeout(c.Context(), harness.Patience)
	defer cancel()
	p, err := agentproc.Start(ctx, agentproc.Config{
		Args: append([]string{c.Program}, args...), Env: c.Env(env...), Dir: c.Home, Unready: true,
	})
	if err != nil {
		c.Fatal(err)
	}
	c.Cleanup(p.Kill)
	return p
}

// restart stops a node if it runs, and starts it with a flag that says who verifies tokens.
func (c keylessCluster) restart(name, flag string) {
	c.Helper()
	if p := c.Procs[name]; p != nil {
		_ = p.Signal(syscall.SIGTERM) // Wait reports a process that goes on
		if _, err := p.Wait(c.Context()); err != nil {
			c.Fatal(err)
		}
	}
	c.Procs[name] = c.launch(nil, "agent", flag, "--node-name", name, "--data-dir", c.Path(name),
		"--cluster-secret-file", "cluster.secret", "--join", strings.Join(c.Join, ","),
		"--api-addr", c.APIAddr(name), "--gossip-addr", c.GossipAddr(name))
}

// at returns the arguments of a command for a node.
func (c keylessCluster) at(name string, args ...string) []string {
	return append(args, "--addr", c.APIAddr(name), "--cluster-secret-file", "cluster.secret")
}

// await repeats a command until its output begins with want.
func (c keylessCluster) await(want string, args ...string) {
	c.Helper()
	c.Until("revokd "+args[0]+" prints "+want, func() error {
		if out, _ := c.Try(args...); !strings.HasPrefix(out, want) {
			return fmt.Errorf("it prints %s", out)
		}
		return nil
	})
}

// expect runs a command once. Its output must contain want.
func (c keylessCluster) expect(want string, args ...string) {
	c.Helper()
	if out, _ := c.Try(args...); !strings.Contains(out, want) {
		c.Errorf("revokd %s prints %s, want %q", args[0], out, want)
	}
}

func (c keylessCluster) write(name, text string) {
	c.Helper()
	if err := os.WriteFile(c.Path(name), []byte(text), 0o600); err != nil {
		c.Fatal(err)
	}
}

// loginOf returns a new access or refresh token of the user's only session.
func loginOf(user, typ string) string {
	now := time.Now().Unix()
	return harness.SignHS256(harness.ShopSecret, fmt.Sprintf(
		`{"sub":%q,"sid":"%x","jti":%q,"token_type":%q,"iat":%d,"exp":%d}`,
		user, sha256.Sum224([]byte(user)), rand.Text(), typ, now-1, now+3600))
}

// logOutAsAdapter logs a token out as the libraries' adapters do.
func logOutAsAdapter(t *testing.T, base, token string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, base+"/revokd.v1.RevocationService/Logout",
		strings.NewReader(`{"token":"`+token+`"}`))
	if err != nil {
		t.Fatal(err)
	}
	r.Header = http.Header{"Content-Type": {"application/json"}, "Revokd-Verified-If-Keyless": {"token"}}

	res, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if body, _ := harness.ReadBody(res); res.StatusCode != http.StatusOK {
		t.Errorf("Logout with the adapters' header = %s, %s; want 200", res.Status, body)
	}
}

// A cluster and a sidecar work without a key. The nodes then get the key and lose it again, one by one, and keep all
// revocations.
func TestClusterWithoutKey(t *testing.T) {
	c := keylessCluster{harness.NewMachinesOnFreePorts(t)}
	c.write("cluster.secret", c.Must("secret", "new"))
	c.write("jwt.key", harness.ShopSecret)
	for _, name := range keylessNodes {
		c.restart(name, "--no-issuer")
	}
	url := c.Must("url", "--cluster-secret-file", "cluster.secret", "--nodes", c.APIAddr("n1")+","+c.APIAddr("n2"))
	sidecar := c.launch([]string{"REVOKD_URL=" + strings.TrimSpace(url)},
		"sidecar", "--no-issuer", "--api-addr", "127.0.0.1:0")
	local := "--addr=" + sidecar.URL

	good := loginOf("good", "access")
	c.await("active", "check", good, "--verified", "--freshness=now", local)
	c.await("active", "check", good, "--verified", local) // a fresh read passes while a new sidecar is still stale
	c.expect("signing keys   none", c.at("n1", "status")...)
	for _, name := range keylessNodes {
		if out := c.Must(c.at(name, "health")...); strings.Contains(out, "key") || strings.Contains(out, "settings") {
			t.Errorf("revokd health at %s prints %s, want nothing about keys or settings", name, out)
		}
	}

	// The sidecar forwards statements, and says what a call without one needs.
	ann := loginOf("ann", "access")
	for _, command := range []string{"check", "logout", "revoke", "rotate"} {
		c.expect("--verified", command, ann, local)
	}
	c.Must("logout", ann, "--verified", "--refresh-token", loginOf("ann", "refresh"), local)
	c.expect("revoked", "check", ann, "--verified", "--freshness=now", local)
	c.expect("rotated", "rotate", loginOf("good", "refresh"), "--verified", local)
	signed := ann[:strings.LastIndex(ann, ".")]
	res, err := http.Post(sidecar.URL+"/v1/sync", "application/json",
		strings.NewReader(`{"tokens":[{"signed":"`+signed+`"}]}`))
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if body, _ := harness.ReadBody(res); !strings.Contains(body, `"verdict":"revoked"`) {
		t.Errorf("POST /v1/sync = %s, want the verdict revoked", body)
	}

	cleo := loginOf("cleo", "access")
	logOutAsAdapter(t, sidecar.URL, cleo)
	c.expect("revoked", "check", cleo, "--verified", local)

	c.expect("confirm", c.at("n1", "withdraw", ann)...) // it needs no statement, and only asks here

	// The doctor tests an application, which alone verifies the signature.
	bob := loginOf("bob", "access")
	app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, body := callAPI(t, sidecar.URL, "Check", `{"verified":true,"token":"`+bob+`"}`, "")
		if r.Header.Get("Authorization") != "Bearer "+bob || !strings.Contains(body, "VERDICT_ACTIVE") {
			w.WriteHeader(http.StatusUnauthorized)
		}
	}))
	defer app.Close()
	out := c.Must("doctor", bob, "--refresh-token", loginOf("bob", "refresh"), "--url", app.URL, local)
	if !strings.Contains(out, "no signature was checked") || strings.Contains(out, "which the node cannot check") {
		t.Errorf("revokd doctor prints %s, want the note no_key, and a refresh token that was tested", out)
	}

	// Each restarted node revokes one more token, in the way that it has now.
	revoked := []string{ann, bob}
	for _, step := range [][2]string{{"--jwt-secret-file=jwt.key", "--verified=false"}, {"--no-issuer", "--verified"}} {
		flag, stated := step[0], step[1]
		for _, name := range keylessNodes {
			c.restart(name, flag)
			c.await("active", c.at(name, "check", good, stated, "--freshness=now")...)
			next := loginOf(fmt.Sprint("user", len(revoked)), "access")
			c.Must(c.at(name, "revoke", next, stated, "--scope=session")...)
			revoked = append(revoked, next)
			for _, raw := range revoked {
				c.expect("revoked  ", c.at(name, "check", raw, stated)...)
			}
		}
	}
	for _, raw := range revoked {
		c.await("revoked", "check", raw, "--verified", local)
	}
}

// Stale tokens page the operator only until an application's logout has worked at any node, also across restarts. A
// logout by a command shows nothing about the application.
func TestStrangersPageNobodyWithoutKey(t *testing.T) {
	c := keylessCluster{harness.NewMachinesOnFreePorts(t)}
	c.write("cluster.secret", c.Must("secret", "new"))
	for _, name := range keylessNodes {
		c.restart(name, "--no-issuer")
	}
	url := c.Must("url", "--cluster-secret-file", "cluster.secret", "--nodes", c.APIAddr("n1"))
	sidecar := c.launch([]string{"REVOKD_URL=" + strings.TrimSpace(url)},
		"sidecar", "--no-issuer", "--api-addr", "127.0.0.1:0")
	local := "--addr=" + sidecar.URL

	ready := func(at ...string) {
		check := []string{"check", loginOf("good", "access"), "--verified", "--freshness=now"}
		c.await("active", append(check, at...)...)
	}
	const paged, noted = "logouts fail: the last logouts were refused", "the last logouts had tokens that were rejected"
	afterStrangers := func(name, want string) {
		t.Helper()
		for range 5 {
			c.expect("no key", c.at(name, "logout", loginOf("stranger", "access"))...)
		}
		c.Until(name+" reports that "+want, func() error {
			out, _ := c.Try(c.at(name, "status")...)
			if !strings.Contains(out, want) || strings.Contains(out, paged) && strings.Contains(out, noted) {
				return fmt.Errorf("its status is %s", out)
			}
			return nil
		})
	}

	ready(local)
	c.Must("logout", loginOf("ann", "access"), "--verified", local)
	c.restart("n1", "--no-issuer")
	ready(c.at("n1")...)
	afterStrangers("n1", paged)

	ready(local)
	logOutAsAdapter(t, sidecar.URL, loginOf("bob", "access"))
	afterStrangers("n2", noted)

	// Alone, n1 can know it only from its disk.
	c.Procs["n2"].Kill()
	c.Procs["n3"].Kill()
	c.restart("n1", "--no-issuer")
	afterStrangers("n1", noted)
}

// A gateway without a key starts only for a proxy that verifies tokens itself.
func TestGatewayNeedsKey(t *testing.T) {
	c := keylessCluster{harness.NewMachinesOnFreePorts(t)}
	args := []string{"gateway", "--no-issuer", "--follow", c.APIAddr("n1"), "--api-addr", "127.0.0.1:0"}
	c.expect("would reject every token", args...)
	c.launch(nil, append(args, "--gateway-verified")...)

	// A key of its own wins over the variable of a node that shares its environment.
	c.write("jwt.key", harness.ShopSecret)
	c.launch([]string{"REVOKD_NO_ISSUER=true"},
		"gateway", "--jwt-secret-file", "jwt.key", "--follow", c.APIAddr("n1"), "--api-addr", "127.0.0.1:0")
}
