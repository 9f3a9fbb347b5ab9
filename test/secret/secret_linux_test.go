//go:build long

package secret_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"connectrpc.com/connect"
	redigo "github.com/gomodule/redigo/redis"

	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/shared/transport"
	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/internal/testkit/wait"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
	"github.com/revokd/revokd/test/internal/applab"
	"github.com/revokd/revokd/test/internal/faultlab"
	"github.com/revokd/revokd/test/internal/harness"
	"github.com/revokd/revokd/test/internal/netlab"
)

// TestClusterSecret: three nodes start with one command. Under the load of a Go client, the secret changes, an
// application is removed, a disk is replaced, and certificates renew every few seconds. No request fails, no revocation
// is lost, and whoever has no current secret gets nothing.
func TestClusterSecret(t *testing.T) { liveWithSecret(t, nil, true) }

// secretLab is a network of machines, each with its own directory, and applications. home is the operator's directory.
type secretLab struct {
	*testing.T
	program, home string
	lab           *netlab.Lab
	nodes         []*machine
	office        *netlab.Host // of the operator and the applications
	list          string       // the addresses of the nodes, with commas
	hangUp        bool         // send SIGHUP after a change of the secret file, rather than wait for the node to notice
	apps          []*urlApp
}

type machine struct {
	*netlab.Host
	name, dir, program string
	proc               *agentproc.Process
}

// certificateLifetime is short enough for certificates to expire during a test, unless they are renewed.
const certificateLifetime = 9 * time.Second

func newSecretLab(t *testing.T) *secretLab {
	t.Helper()
	l := &secretLab{T: t, program: harness.Program(t, "faults"), home: t.TempDir(), lab: netlab.New(t), hangUp: true}
	var addrs []string
	for range 3 {
		m := l.addMachine()
		l.nodes, addrs = append(l.nodes, m), append(addrs, m.Addr.String())
	}
	l.office, l.list = l.lab.Add(), strings.Join(addrs, ",")
	l.write(l.home, "jwt.txt", applab.AppSecret)
	return l
}

func (l *secretLab) addMachine() *machine {
	m := &machine{Host: l.lab.Add(), dir: l.TempDir(), program: l.program}
	m.name = fmt.Sprint("n", len(l.lab.Hosts))
	l.write(m.dir, "jwt.txt", applab.AppSecret)
	l.write(m.dir, "faults", "certificate="+certificateLifetime.String())
	return m
}

func (l *secretLab) write(dir, name, text string) {
	l.Helper()
	if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
		l.Fatal(err)
	}
}

// try runs a command in the operator's directory, with the network of a host. The line is split at blanks.
func (l *secretLab) try(h *netlab.Host, line string, env ...string) (string, error) {
	args := slices.Concat(h.Command(), []string{l.program}, strings.Fields(line))
	cmd := exec.CommandContext(l.Context(), args[0], args[1:]...)
	cmd.Dir, cmd.Env = l.home, append(env, "HOME="+l.home, "PATH="+os.Getenv("PATH"))
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%w: %s", err, &stderr)
	}
	return string(out), err
}

const asAdmin = "REVOKD_CLUSTER_SECRET_FILE=cluster.secret"

// must runs a command as the owner of the cluster secret.
func (l *secretLab) must(line string) string {
	l.Helper()
	out, err := l.try(l.office, line, asAdmin)
	if err != nil {
		l.Fatalf("revokd %s: %v", line, err)
	}
	return out
}

func (l *secretLab) until(what string, ok func() error) {
	l.Helper()
	if err := wait.Poll(harness.Patience, 50*time.Millisecond, ok); err != nil {
		l.Fatalf("timed out waiting until %s: %v", what, err)
	}
}

// start starts a node. The machines share a host name, so the node gets its name from the environment.
func (l *secretLab) start(m *machine, flags string) {
	l.Helper()
	ctx, cancel := context.WithTimeout(l.Context(), harness.Patience)
	defer cancel()
	p, err := agentproc.Start(ctx, agentproc.Config{
		Args: slices.Concat(m.Command(), []string{m.program, "agent"}, strings.Fields(flags)),
		Dir:  m.dir, Unready: true,
		Env: []string{
			"HOME=" + m.dir, "PATH=" + os.Getenv("PATH"), "REVOKD_NODE_NAME=" + m.name, "REVOKD_FAULTS=faults",
		},
	})
	if err != nil {
		l.Fatalf("start of %s: %v", m.name, err)
	}
	m.proc = p
	l.Cleanup(func() {
		p.Kill()
		if l.Failed() {
			l.Logf("%s:\n%s", m.name, harness.Tail(p.Stderr()))
		}
	})
}

func (m *machine) data() string { return filepath.Join(m.dir, ".local", "state", "revokd", m.name) }

// awaitHealthy waits until all nodes are ready, vote, see each other by gossip, and replicate.
func (l *secretLab) awaitHealthy(flags string) {
	l.Helper()
	for _, m := range l.nodes {
		l.until(m.name+" has its place", func() error {
			var all string
			for _, command := range []string{"status", "members"} {
				out, err := l.try(l.office, command+" --addr "+m.Addr.String()+" "+flags, asAdmin)
				if err != nil {
					return err
				}
				all += strings.Join(strings.Fields(out), " ")
			}
			if strings.Count(all, "alive ready yes") != 3 || !strings.Contains(all, "this node votes") ||
				!strings.Contains(all, "connected 2 nodes") {
				return errors.New(all)
			}
			return nil
		})
	}
}

// copySecret gives the operator and all nodes a secret file, and waits until the running nodes use it.
func (l *secretLab) copySecret(text string, running bool) {
	l.Helper()
	l.write(l.home, "cluster.secret", text)
	said := func(m *machine) int { return strings.Count(m.proc.Stderr(), "secret file is in use") }
	before := map[*machine]int{}
	for _, m := range l.nodes {
		if running {
			before[m] = said(m)
		}
		l.write(m.dir, "cluster.secret", text)
		if running && l.hangUp {
			if err := m.proc.Signal(syscall.SIGHUP); err != nil {
				l.Fatal(err)
			}
		}
	}

	for m, n := range before {
		l.until(m.name+" uses the file", func() error {
			if said(m) == n {
				return errors.New("nothing is logged")
			}
			return nil
		})
	}
	l.awaitProgress()
}

// adminTLS returns an admin's TLS configuration. It presents the first secret in text, and trusts all of them.
func adminTLS(t *testing.T, text string) *tls.Config {
	t.Helper()
	return faultlab.DerivedSource(t, text, pki.RoleAdmin).ClientConfig("")
}

// connect opens a TLS connection to a port of a node.
func (l *secretLab) connect(m *machine, port uint16, cfg *tls.Config) *tls.Conn {
	l.Helper()
	raw, err := l.office.Dial(l.Context(), "tcp", m.At(port))
	if err != nil {
		l.Fatal(err)
	}
	l.Cleanup(func() { raw.Close() })
	c := tls.Client(raw, cfg)
	if err := errors.Join(c.SetDeadline(time.Now().Add(5*time.Minute)), c.HandshakeContext(l.Context())); err != nil {
		l.Fatal(err)
	}
	return c
}

// redis connects to the Redis protocol of a node, with a password or else with the certificate in cfg.
func (l *secretLab) redis(m *machine, cfg *tls.Config, password string) redigo.Conn {
	l.Helper()
	c := redigo.NewConn(l.connect(m, 6379, cfg), harness.Patience, harness.Patience)
	args := []any{"AUTH", strings.TrimSpace(password)}
	if password == "" {
		args = []any{"EXISTS", "blacklist:none"}
	}
	if _, err := c.Do(args[0].(string), args[1:]...); err != nil {
		l.Fatal(err)
	}
	return c
}

// expectClosed fails the test unless the node closes an idle Redis connection.
func (l *secretLab) expectClosed(what string, c redigo.Conn) {
	l.Helper()
	_, err := c.Receive()
	if timeout, ok := errors.AsType[net.Error](err); err == nil || ok && timeout.Timeout() {
		l.Errorf("Receive on %s: %v, want it closed", what, err)
	}
}

// expectNothingLost stops the applications, and asks each node about every token that they have logged out.
func (l *secretLab) expectNothingLost(more ...string) {
	l.Helper()
	l.restartApps("")
	for _, a := range l.apps {
		l.Logf("%s: %d logouts and %d checks", a.name, len(a.revoked), 3*len(a.revoked))
		more = append(more, a.revoked...)
	}

	conn := transport.New(adminTLS(l.T, harness.ReadFile(l.T, filepath.Join(l.home, "cluster.secret"))), l.office.Dial)
	defer conn.Close()
	for _, m := range l.nodes {
		api := revokdv1connect.NewRevocationServiceClient(&http.Client{Transport: conn}, "https://"+m.At(7950))
		for _, jwt := range more {
			l.until(m.name+" refuses a revoked token", func() error {
				req := &revokdv1.CheckRequest{Subject: &revokdv1.CheckRequest_Token{Token: jwt}}
				res, err := api.Check(l.Context(), connect.NewRequest(req))
				if err == nil && res.Msg.GetVerdict() != revokdv1.Verdict_VERDICT_REVOKED {
					err = fmt.Errorf("%v", res.Msg)
				}
				return err
			})
		}
	}
}

var refusedCaller = regexp.MustCompile(`bearer token|does not use the secret|does not accept the certificate|too many`)

// expectRefused fails the test if a caller can check or revoke at any node.
func (l *secretLab) expectRefused(who, flags string, env ...string) {
	l.Helper()
	for _, m := range l.nodes {
		for _, command := range []string{"check", "logout"} {
			line := fmt.Sprint(command, " ", signedToken("good"), " --addr ", m.Addr, " ", flags)
			_, err := l.try(l.office, line, env...)
			if err == nil || !refusedCaller.MatchString(err.Error()) {
				l.Errorf("%s: %s at %s: %v, want the credentials refused", who, command, m.name, err)
			}
		}
	}
}

func liveWithSecret(t *testing.T, libraries []string, hangUp bool) {
	l := newSecretLab(t)
	l.hangUp = hangUp
	n1, n3 := l.nodes[0], l.nodes[2]
	old, callers, _ := strings.Cut(l.must("secret new"), "\n")
	old += "\n"
	l.write(l.home, "cluster.secret", old+callers)
	callers += l.must("secret add prometheus --role reader") + l.must("secret add ann --role admin")
	shop := l.must("secret add shop")
	l.copySecret(old+callers+shop, false)

	command := "--cluster-secret-file cluster.secret --join " + l.list + " --jwt-secret-file jwt.txt --redis-addr :6379"
	for _, m := range l.nodes {
		l.start(m, command)
	}
	l.awaitHealthy("")
	if _, err := l.try(n1.Host, "health", asAdmin); err != nil {
		t.Errorf("a command on the machine of a node, without an address: %v", err)
	}

	oldURL := l.must("url --nodes " + l.list)
	l.startApps(l.office, libraries)
	l.restartApps(oldURL)
	l.must("logout " + signedToken("early") + " --addr " + n1.Addr.String())
	if out := l.must("backup old.backup --addr " + n1.Addr.String()); !strings.Contains(out, "cluster.secret") {
		t.Errorf("the backup does not name the secret:\n%s", out)
	}

	t.Log("tokens have their roles")
	l.write(l.home, "ca.crt", l.must("secret ca"))
	mayRevoke := map[string][]bool{"prometheus": {false, false}, "app": {true, false}, "ann": {true, true}}
	for name, allowed := range mayRevoke {
		l.write(l.home, "token", l.must("secret token "+name))
		for i, command := range []string{"status", "revoke --user nobody", "revoke --tenant nobody"} {
			_, err := l.try(l.office, command+" --tls-ca ca.crt --token-file token --addr "+n1.Addr.String())
			if want := i == 0 || allowed[i-1]; (err == nil) != want {
				t.Errorf("revokd %s as %s: %v, want success: %t", command, name, err, want)
			}
		}
	}
	if _, err := l.try(l.office, "keys install --addr "+n1.Addr.String(), asAdmin); err == nil {
		t.Error("a gossip key can be installed beside the secret")
	}

	t.Log("an application is removed")
	shopURL, removed := l.must("url shop --nodes "+l.list), &goApp{t: t, host: l.office}
	if err := removed.open(shopURL); err != nil {
		t.Fatal(err)
	}
	defer removed.close()
	shopRedis := l.redis(n1, adminTLS(t, old), l.must("secret token shop"))
	l.copySecret(old+callers, true)
	l.expectClosed("the Redis connection of the removed application", shopRedis)
	l.expectRefused("the removed application", "", "REVOKD_URL="+shopURL)
	l.must("logout " + signedToken("unseen") + " --ack all --addr " + n1.Addr.String())
	l.awaitProgress()
	if verdict, _ := removed.check(signedToken("unseen")); verdict == "revoked" {
		t.Error("the replica of the removed application still gets revocations")
	}

	t.Log("the secret changes")
	oldAdmin, next := l.redis(n1, adminTLS(t, old), ""), l.must("secret next")
	l.copySecret(old+next+callers, true)
	l.restartApps(l.must("url --nodes " + l.list))
	behind := l.addMachine() // a member that misses the last two steps
	l.write(behind.dir, "cluster.secret", old+next+callers)
	l.start(behind, command)
	l.until("it has joined", func() error { _, err := l.try(behind.Host, "health", asAdmin); return err })
	l.write(l.home, "behind.secret", old)
	l.copySecret(next+old+callers, true)
	l.copySecret(next+callers, true)
	l.expectClosed("the Redis connection of an admin with the old secret", oldAdmin)
	l.awaitHealthy("") // also: no node has a session with the member that is behind
	l.must("logout " + signedToken("later") + " --ack all --addr " + n1.Addr.String())
	l.awaitProgress()
	out, _ := l.try(behind.Host, "check "+signedToken("later")+" --cluster-secret-file behind.secret")
	if !strings.HasPrefix(out, "active") && !strings.HasPrefix(out, "unknown") {
		t.Errorf("a member with the old secret still gets revocations: %s", out)
	}
	behind.proc.Kill()

	t.Log("others get nothing")
	other := l.must("secret new")
	l.write(l.home, "ca.crt", l.must("secret ca"))
	l.expectRefused("no credential", "--tls-ca ca.crt")
	l.expectRefused("the old URL", "--tls-ca ca.crt", "REVOKD_URL="+oldURL)
	var outsiders []*machine
	for name, text := range map[string]string{"old.secret": old, "other.secret": other} {
		l.write(l.home, name, text)
		l.expectRefused(name, "--tls-ca ca.crt --cluster-secret-file "+name)
		m := l.addMachine()
		l.write(m.dir, "cluster.secret", text)
		l.start(m, command)
		outsiders = append(outsiders, m)
	}
	for _, m := range outsiders {
		l.until(m.name+" gives up", func() error {
			if !strings.Contains(m.proc.Stderr(), "no other node has let this one join") {
				return errors.New("nothing is logged")
			}
			return nil
		})
		if out := l.must("members --addr " + n1.Addr.String()); strings.Contains(out, m.name+" ") {
			t.Errorf("a node without the secret is a member:\n%s", out)
		}
		m.proc.Kill()
	}

	t.Log("a disk is replaced, and an old backup restored")
	n3.proc.Kill()
	if err := os.RemoveAll(n3.data()); err != nil {
		t.Fatal(err)
	}
	l.awaitProgress()
	l.start(n3, command)
	l.awaitHealthy("")
	if out := l.must("restore old.backup --node-name n1 --data-dir restored"); strings.Contains(out, " 0 records") {
		t.Errorf("restore: %s, want some records", out)
	}

	t.Log("certificates renew")
	serials := map[string]bool{}
	l.until("n1 has shown three certificates", func() error {
		c := l.connect(n1, 7950, adminTLS(t, next))
		serials[c.ConnectionState().PeerCertificates[0].SerialNumber.String()] = true
		if err := c.Close(); err != nil || len(serials) < 3 {
			return fmt.Errorf("%d so far: %v", len(serials), err)
		}
		return nil
	})
	l.expectNothingLost(signedToken("early"))
}
