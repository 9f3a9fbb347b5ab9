package e2e_test

import (
	"context"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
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
	harness.Eventually(t, "the node is ready", func() bool { return pageStatus(t, url+"/readyz") == http.StatusOK })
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
