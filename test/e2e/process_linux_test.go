package e2e_test

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/revokd/revokd/internal/testkit/logtest"
	"github.com/revokd/revokd/internal/testkit/wait"
	"github.com/revokd/revokd/test/internal/harness"
)

// startWithLogPipe starts a node that logs to a pipe of 4 KiB, and returns the pipe's read end.
func startWithLogPipe(t *testing.T, args ...string) (cmd *exec.Cmd, url string, log *os.File) {
	t.Helper()
	n := harness.NewNode(t, "")
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := unix.FcntlInt(w.Fd(), unix.F_SETPIPE_SZ, 4096); err != nil {
		t.Fatal(err)
	}

	// A dev node moves to another port if the given one is taken, so only its banner tells the address.
	var banner logtest.Buffer
	cmd = exec.Command(n.Program, append([]string{"agent", "--dev", "--api-addr", "127.0.0.1:0"}, args...)...)
	cmd.Env, cmd.Dir, cmd.Stdout, cmd.Stderr = n.Env, n.Home, &banner, w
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

	wait.ForSuccess(t, harness.Patience, "the node is ready", func() error {
		m := regexp.MustCompile(`  API +(http://\S+)\n`).FindStringSubmatch(banner.String())
		if m == nil {
			return fmt.Errorf("the node printed %q, want its address", banner.String())
		}
		url = m[1]
		if status := pageStatus(t, url+"/readyz"); status != http.StatusOK {
			return fmt.Errorf("GET /readyz = %d, want 200", status)
		}
		return nil
	})
	return cmd, url, r
}

// pageStatus returns the status of a GET, or 0 if there is no response.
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

// expectCleanStop sends SIGTERM, and checks that the node exits with code 0 within Docker's grace period.
func expectCleanStop(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	select {
	case err := <-ended:
		if err != nil {
			t.Errorf("Wait after SIGTERM = %v, want nil", err)
		}
	case <-time.After(harness.StopTime):
		t.Errorf("the node still runs %s after SIGTERM", harness.StopTime)
		_ = cmd.Process.Kill()
		<-ended
	}
}

// A node stays ready, and stops on SIGTERM, when the reader of its log has closed the pipe or does not read.
func TestLogWithoutReader(t *testing.T) {
	t.Parallel()
	for name, leave := range map[string]func(*os.File) error{
		"ended": (*os.File).Close,
		"hangs": func(*os.File) error { return nil },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cmd, url, log := startWithLogPipe(t, "--log-level", "trace")
			if err := leave(log); err != nil {
				t.Fatal(err)
			}

			for range 200 { // each SIGHUP logs at least one line, so together they overfill the pipe
				if err := cmd.Process.Signal(syscall.SIGHUP); err != nil {
					t.Fatalf("sending SIGHUP: %v", err)
				}
				time.Sleep(time.Millisecond) // two signals at once would be one
			}

			if got := pageStatus(t, url+"/readyz"); got != http.StatusOK {
				t.Errorf("GET /readyz = %d, want 200", got)
			}
			expectCleanStop(t, cmd)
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
			cmd, url, log := startWithLogPipe(t)
			var logged logtest.Buffer
			go func() { _, _ = log.WriteTo(&logged) }()
			defer func() {
				if t.Failed() {
					t.Logf("the node's log:\n%s", logged.String())
				}
			}()

			c, err := net.Dial("tcp", strings.TrimPrefix(url, "http://"))
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			if _, err := c.Write([]byte(half)); err != nil {
				t.Fatal(err)
			}

			wait.ForSuccess(t, harness.Patience, "the node has read the request", func() error {
				return peerHasRead(c)
			})
			expectCleanStop(t, cmd)
		})
	}
}

// peerHasRead returns nil if the kernel shows that the server has accepted c, an IPv4 connection on loopback, and has
// read all that was written to it.
func peerHasRead(c net.Conn) error {
	port := func(a net.Addr) string { return fmt.Sprintf("%04X", a.(*net.TCPAddr).Port) }
	client, server := port(c.LocalAddr()), port(c.RemoteAddr())

	// The client's end comes first: once it has nothing left to send, the server's end has received everything.
	for _, ports := range [][2]string{{client, server}, {server, client}} {
		table, err := os.ReadFile("/proc/net/tcp")
		if err != nil {
			return err
		}

		// The socket is established (01), both queues are empty, and it has an inode, which it gets from accept.
		idle := fmt.Sprintf(`:%s \w+:%s 01 0+:0+( +\S+){4} +[1-9]`, ports[0], ports[1])
		if !regexp.MustCompile(idle).Match(table) {
			return fmt.Errorf("no line of /proc/net/tcp matches %q", idle)
		}
	}
	return nil
}
