package e2e_test

import (
	"context"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/test/internal/harness"
)

// logged starts a node whose log goes into a pipe, and returns the end to read.
func logged(t *testing.T, args ...string) (cmd *exec.Cmd, url string, log *os.File) {
	t.Helper()
	n := harness.NewNode(t, "")
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := unix.FcntlInt(w.Fd(), unix.F_SETPIPE_SZ, 4096); err != nil {
		t.Fatal(err)
	}
	addr := freeAddr(t)
	cmd = exec.Command(n.Program, append([]string{"agent", "--dev", "--api-addr", addr}, args...)...)
	cmd.Env, cmd.Dir, cmd.Stderr = n.Env, n.Home, w
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // it may have ended
		_ = r.Close()
	})
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	url = "http://" + addr
	eventually(t, "the node is ready", func() bool { return pageStatus(t, url+"/readyz") == http.StatusOK })
	return cmd, url, r
}

func freeAddr(t *testing.T) string {
	t.Helper()
	addr, err := agentproc.FreeAddr()
	if err != nil {
		t.Fatal(err)
	}
	return addr
}

// pageStatus asks for a page; 0: there is no answer.
func pageStatus(t *testing.T, url string) int {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Close = true
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0
	}
	_ = res.Body.Close()
	return res.StatusCode
}

func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for deadline := time.Now().Add(harness.Patience); !ok(); time.Sleep(20 * time.Millisecond) { // between polls
		if time.Now().After(deadline) {
			t.Fatalf("never: %s", what)
		}
	}
}

// stops ends a node with SIGTERM, as Docker does.
func stops(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	select {
	case err := <-ended:
		if err != nil {
			t.Errorf("after SIGTERM: %v", err)
		}
	case <-time.After(harness.StopTime):
		t.Errorf("SIGTERM does not stop it in %s", harness.StopTime)
		_ = cmd.Process.Kill()
		<-ended
	}
}

// A node goes on when the reader of its log has ended, and when nobody reads it, and ends when it is told to.
func TestLogWithoutReader(t *testing.T) {
	t.Parallel()
	for name, leave := range map[string]func(*os.File) error{
		"ended": (*os.File).Close,
		"hangs": func(*os.File) error { return nil },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cmd, url, log := logged(t, "--log-level", "trace")
			if err := leave(log); err != nil {
				t.Fatal(err)
			}
			for range 200 { // each has a line logged or more, of which the pipe takes 4 KiB
				if err := cmd.Process.Signal(syscall.SIGHUP); err != nil {
					t.Fatalf("it is gone: %v", err)
				}
				time.Sleep(time.Millisecond) // two signals at once would be one
			}
			if got := pageStatus(t, url+"/readyz"); got != http.StatusOK {
				t.Errorf("readyz: %d", got)
			}
			stops(t, cmd)
		})
	}
}

// Clients with half a request do not keep a node from ending in time.
func TestStopBesideHalfRequests(t *testing.T) {
	t.Parallel()
	for name, half := range map[string]string{
		"nothing": "", "header": "POST /revokd.v1.RevocationService/Check HTTP/1.1\r\nHost: localhost\r\n",
		"body": "POST /revokd.v1.RevocationService/Check HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: 100\r\n\r\n{",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cmd, url, log := logged(t)
			go func() { _, _ = log.WriteTo(new(strings.Builder)) }()
			c, err := net.Dial("tcp", strings.TrimPrefix(url, "http://"))
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			if _, err := c.Write([]byte(half)); err != nil {
				t.Fatal(err)
			}
			time.Sleep(100 * time.Millisecond) // it has arrived
			stops(t, cmd)
		})
	}
}

// A node gossips on all interfaces and finds out which address others are told; without any it says which flag to give.
func TestGossipOnAllAddresses(t *testing.T) {
	t.Parallel()
	if out, err := exec.Command("unshare", "-n", "true").CombinedOutput(); err != nil {
		t.Fatalf("unshare: %v: %s", err, out)
	}
	for _, c := range []struct{ of, network, gossip, want string }{
		{"IPv4 and IPv6", "ip addr add 10.9.8.7/24 dev net0; ip route add default dev net0", "[::]", "ready:"},
		{"IPv6 only", "ip addr add fd00::7/64 dev net0 nodad; ip -6 route add default dev net0", "[::]", "ready:"},
		{"a public address", "ip addr add 203.0.113.7/24 dev net0; ip route add default dev net0", "0.0.0.0", "ready:"},
		{"no address", "true", "[::]", "--gossip-advertise: missing"},
		{"no address, IPv4", "true", "0.0.0.0", "--gossip-advertise: missing"},
	} {
		t.Run(c.of, func(t *testing.T) {
			t.Parallel()
			n := harness.NewNode(t, "")
			for file, text := range map[string]string{"secret": "a secret of an application of 32 bytes", "fp": "000102030405060708090a0b0c0d0e0f", "gossip": "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8="} {
				if err := os.WriteFile(filepath.Join(n.Home, file), []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			cmd := exec.Command("unshare", "-n", "sh", "-c", "ip link set lo up; ip link add name net0 type veth peer name net1 && ip link set net0 up && ip link set net1 up; "+c.network+`; exec "$@"`, "sh",
				n.Program, "agent", "--node-name", "n1", "--data-dir", "data", "--jwt-secret-file", "secret", "--key-file", "fp", "--gossip-key-file", "gossip", "--bootstrap-expect", "1",
				"--gossip-addr", c.gossip+":7956")
			log := new(lockedLog)
			cmd.Env, cmd.Dir, cmd.Stderr = n.Env, n.Home, log
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}
			defer func() {
				_ = cmd.Process.Kill() // it may have ended
				_ = cmd.Wait()
				if strings.Contains(log.String(), "panic") || strings.Contains(log.String(), "cannot be reached") {
					t.Errorf("%s", log)
				}
			}()
			defer func() {
				if t.Failed() {
					t.Log(log)
				}
			}()
			eventually(t, c.want, func() bool { return strings.Contains(log.String(), c.want) })
			time.Sleep(200 * time.Millisecond) // the announcement after it, which ended the process
		})
	}
}

type lockedLog struct {
	mu sync.Mutex
	b  strings.Builder
}

func (l *lockedLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *lockedLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}
