//go:build long

package privileged_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/shared/transport/exchange"
	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
	"github.com/revokd/revokd/test/internal/harness"
)

const otherUser, nobody = 12346, 65534

// accounts is a machine whose users all may run revokd.
type accounts struct{ site }

func newAccounts(t *testing.T) accounts {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("only root can act as other users")
	}
	m := accounts{site{t, harness.NewNode(t, "")}}
	m.check(os.Chmod(filepath.Dir(m.Home), 0o755), os.Chmod(m.Home, 0o755))
	program := harness.ReadFile(t, m.Program)
	m.Program = m.path("revokd")
	m.check(os.WriteFile(m.Program, []byte(program), 0o755), os.Chmod(m.Program, 0o755))
	return m
}

func as(uid int) *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(uid), Gid: serviceGroup, NoSetGroups: true}}
}

// asPrivateUser is like as, in a user namespace that maps only root and the user, like PrivateUsers of systemd.
func asPrivateUser(uid int) *syscall.SysProcAttr {
	sys := as(uid)
	sys.Cloneflags = syscall.CLONE_NEWUSER
	sys.UidMappings = []syscall.SysProcIDMap{{Size: 1}, {ContainerID: uid, HostID: uid, Size: 1}}
	sys.GidMappings = []syscall.SysProcIDMap{{ContainerID: serviceGroup, HostID: serviceGroup, Size: 1}}
	return sys
}

// start starts the node name, and waits until it listens.
func (m accounts) start(sys *syscall.SysProcAttr, name string, flags ...string) *agentproc.Process {
	m.Helper()
	m.give(name, int(sys.Credential.Uid), fs.ModeDir|0o700)
	flags = append([]string{"--api-addr", "127.0.0.1:0", "--data-dir", name, "--node-name", name}, flags...)
	return harness.StartAgent(m.T, m.Node, sys, flags...)
}

func (m accounts) awaitReady(p *agentproc.Process) {
	m.Helper()
	harness.WaitFor(m.T, "the node is ready", func() error {
		if !p.Ready(m.Context()) {
			return fmt.Errorf("its log:\n%s", p.Stderr())
		}
		return nil
	})
}

// run runs a command as a user, and expects that it succeeds, or that it is refused with the remedy.
func (m accounts) run(uid int, p *agentproc.Process, allowed bool, command string) string {
	m.Helper()
	cmd := exec.Command(m.Program, append(strings.Fields(command), "--addr", p.URL)...)
	cmd.Env, cmd.Dir, cmd.SysProcAttr = m.Env, m.Home, as(uid)
	out, err := cmd.CombinedOutput()
	if allowed != (err == nil) || !allowed && !strings.Contains(string(out), "admin.token") {
		m.Errorf("revokd %s as user %d: %v, want allowed = %t\n%s", command, uid, err, allowed, out)
	}
	return string(out)
}

// dialAs returns a dial function whose sockets belong to a user. They get the file system id of the calling thread.
func dialAs(uid int) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		syscall.RawSyscall(syscall.SYS_SETFSUID, uintptr(uid), 0, 0)
		defer syscall.RawSyscall(syscall.SYS_SETFSUID, 0, 0, 0)
		return new(net.Dialer).DialContext(ctx, network, addr)
	}
}

func (m accounts) expect(c *http.Client, want int, method, url, body string, header ...string) {
	m.Helper()
	req, err := http.NewRequest(method, url, strings.NewReader(body))
	m.check(err)
	req.Header.Set("Content-Type", "application/json")
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	res, err := c.Do(req)
	m.check(err)
	defer res.Body.Close()
	if res.StatusCode != want {
		m.Errorf("%s %s with %s = %s, want %d", method, url, res.Proto, res.Status, want)
	}
	if res.StatusCode != http.StatusSwitchingProtocols {
		io.Copy(io.Discard, res.Body) // so that the next request has the same connection
	}
}

// The node's account and root are admins. Other accounts are applications, unless they have the admins' token.
func TestOtherAccountsAreNoAdmins(t *testing.T) {
	for name, c := range map[string]struct {
		sys   *syscall.SysProcAttr
		flags string
	}{
		"plain":         {as(serviceUser), "--no-issuer"},
		"IPv6":          {as(serviceUser), "--no-issuer --api-addr [::1]:0"},
		"dev":           {as(serviceUser), "--dev"},
		"private users": {asPrivateUser(serviceUser), "--no-issuer"},
	} {
		t.Run(name, func(t *testing.T) {
			m := newAccounts(t)
			p := m.start(c.sys, "n1", strings.Fields(c.flags)...)
			m.awaitReady(p)
			m.give("other", otherUser, fs.ModeDir|0o700)

			for _, command := range []string{"status", "health", "logout --user bob", "block --user eve"} {
				m.run(otherUser, p, true, command)
			}
			for i, admin := range []int{0, serviceUser} {
				m.run(admin, p, true, "block --user ann")
				for _, command := range []string{"unblock --user ann --yes", "revoke --kid k", "backup other/b"} {
					m.run(otherUser, p, false, command)
				}
				m.run(admin, p, true, "unblock --user ann --yes")
				m.run(admin, p, true, fmt.Sprint("backup n1/backup", i))
			}

			m.check(os.WriteFile(m.path("token"), []byte(harness.ReadFile(t, m.path("n1/n1/admin.token"))), 0o600))
			m.give("token", otherUser, 0o600)
			m.run(otherUser, p, true, "backup other/b --token-file token")
			m.run(otherUser, p, true, "unblock --user eve --yes --token-file token")
		})
	}
}

// Every protocol knows the account, also on a connection that has been used before.
func TestOtherAccountInEachProtocol(t *testing.T) {
	m := newAccounts(t)
	redisAddr, err := agentproc.FreeAddr()
	m.check(err)
	p := m.start(as(serviceUser), "n1", "--no-issuer", "--redis-addr", redisAddr)
	m.awaitReady(p)

	const ann = `{"who":{"user":"ann"}}`
	api := p.URL + "/revokd.v1.RevocationService/"
	http1, http2 := &http.Client{Transport: new(http.Transport)}, harness.H2C(t)
	defer http1.CloseIdleConnections()
	for _, c := range []*http.Client{http1, http2} {
		c.Transport.(*http.Transport).DialContext = dialAs(otherUser)
		for range 3 { // HTTP/1.1 moves to the fast path, and back
			m.expect(c, http.StatusOK, "POST", api+"Check", `{"claims":{"sub":"bob"}}`)
			m.expect(c, http.StatusOK, "POST", api+"Revoke", ann)
			m.expect(c, http.StatusForbidden, "POST", api+"Revoke", `{"match":{}}`)
			m.expect(c, http.StatusForbidden, "POST", api+"Unblock", ann)
			m.expect(c, http.StatusForbidden, "POST", api+"Withdraw", ann)
		}
		for _, path := range []string{"/readyz", "/conditions", "/metrics", "/filter"} {
			m.expect(c, http.StatusOK, "GET", p.URL+path, "")
		}
		m.expect(c, http.StatusOK, "POST", p.URL+"/revokd.v1.ClusterService/Identity", "{}")
		m.expect(c, http.StatusForbidden, "POST", p.URL+"/revokd.v1.ClusterService/Audit", "{}")
		m.expect(c, http.StatusUnauthorized, "GET", p.URL+"/console/", "")
	}

	// It may hold a replica, but not replicate as a node.
	url := p.URL + revokdv1connect.ReplicationServiceExchangeProcedure
	m.expect(http1, http.StatusSwitchingProtocols, "POST", url, "",
		"Connection", "Upgrade", "Upgrade", exchange.Protocol, "Revokd-Client", "app")
	stream := revokdv1connect.NewReplicationServiceClient(http2, p.URL, connect.WithGRPC()).Exchange(t.Context())
	stream.RequestHeader().Set("Revokd-Node", "n2")
	stream.CloseRequest()
	if _, err := stream.Receive(); connect.CodeOf(err) != connect.CodePermissionDenied {
		t.Errorf("Exchange as a node = %v, want permission_denied", err)
	}
	stream.CloseResponse()

	redis, err := dialAs(otherUser)(t.Context(), "tcp", redisAddr)
	m.check(err)
	defer redis.Close()
	fmt.Fprint(redis, "SET blacklist:b 1 EX 60\r\n")
	if reply, err := bufio.NewReader(redis).ReadString('\n'); reply != "+OK\r\n" {
		t.Errorf("SET = %q, %v, want +OK", reply, err)
	}
	logs, _ := filepath.Glob(m.path("n1/n1/audit/*.jsonl"))
	log := harness.ReadFile(t, logs[0])
	write := regexp.MustCompile(`.*"method":"redis".*`).FindString(log)
	if !strings.Contains(write, "local:uid-12346") {
		t.Errorf("the audit log lacks a Redis write of local:uid-12346:\n%s", log)
	}
}

// A user namespace shows all the users that it does not map as nobody. They are not the account of a node of that user.
func TestUnmappedAccountsAreNotNobody(t *testing.T) {
	m := newAccounts(t)
	private := m.start(asPrivateUser(nobody), "n1", "--no-issuer")
	m.awaitReady(private)
	m.run(otherUser, private, false, "unblock --user ann --yes")
	m.run(0, private, true, "unblock --user ann --yes")

	plain := m.start(as(nobody), "n2", "--no-issuer")
	m.awaitReady(plain)
	m.run(nobody, plain, true, "unblock --user ann --yes")
}

// Gossip without a key lets any account announce a member. A node replicates only with those of its own account.
func TestNoReplicationWithOtherAccounts(t *testing.T) {
	m := newAccounts(t)
	seed, err := agentproc.FreeAddr()
	m.check(err)
	start := func(uid int, name string, flags ...string) *agentproc.Process {
		m.check(os.WriteFile(m.path(name+".key"), []byte("000102030405060708090a0b0c0d0e0f"), 0o600))
		m.give(name+".key", uid, 0o600)
		return m.start(as(uid), name, append(flags, "--no-issuer", "--key-file", name+".key")...)
	}
	first := start(0, "n1", "--gossip-addr", seed, "--bootstrap-expect", "1")
	m.awaitReady(first)
	m.awaitReady(start(0, "n2", "--gossip-addr", "127.0.0.1:0", "--join", seed))

	// This node would take a session from root's, and asks for one itself.
	other := start(otherUser, "n3", "--gossip-addr", "127.0.0.1:0", "--join", seed)
	harness.WaitFor(t, "the first node says why it does not replicate", func() error {
		if !strings.Contains(first.Stderr(), "run all nodes under one account") {
			return fmt.Errorf("its log:\n%s\nthe other's:\n%s", first.Stderr(), other.Stderr())
		}
		return nil
	})
	if other.Ready(t.Context()) {
		t.Error("the node of another account is ready, want it to have no session")
	}
}
