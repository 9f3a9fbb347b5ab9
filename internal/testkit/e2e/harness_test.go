//go:build unix

package e2e_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"connectrpc.com/connect"
	"go.uber.org/goleak"

	"github.com/revokd/revokd/internal/testkit/e2e"
	"github.com/revokd/revokd/internal/testkit/history"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// patience bounds every wait of these tests.
const patience = 30 * time.Second

// issuer is that of a node started with --dev.
const issuer = "https://dev.revokd.test"

// programs are built once for each tree and list of flags.
var programs struct {
	mu   sync.Mutex
	dir  string
	path map[string]string
}

// atOnce is how many of these tests run at the same time, whatever the number of processors: they mostly wait.
const atOnce = 6

// TestMain runs the tests, and looks when everything that they have started must have ended, whether it has.
func TestMain(m *testing.M) {
	flag.Parse()
	if f := flag.Lookup("test.parallel"); f.Value.String() == f.DefValue {
		if err := f.Value.Set(strconv.Itoa(atOnce)); err != nil {
			panic(err) // a constant
		}
	}
	code := m.Run()
	http.DefaultTransport.(*http.Transport).CloseIdleConnections()
	err := os.RemoveAll(programs.dir)
	if code == 0 {
		err = errors.Join(err, goleak.Find())
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

// program builds the command with build tags and returns its path.
func program(t *testing.T, tags string) string {
	t.Helper()
	return build(t, filepath.Join("..", "..", ".."), "-tags", tags, "./cmd/revokd")
}

// build builds a command of a tree and returns its path. It is the last of the arguments for go build.
func build(t *testing.T, root string, args ...string) string {
	t.Helper()
	programs.mu.Lock()
	defer programs.mu.Unlock()
	key := fmt.Sprint(root, args)
	if path := programs.path[key]; path != "" {
		return path
	}
	if programs.dir == "" {
		dir, err := os.MkdirTemp("", "revokd-e2e")
		if err != nil {
			t.Fatal(err)
		}
		programs.dir, programs.path = dir, map[string]string{}
	}
	path := filepath.Join(programs.dir, fmt.Sprint("revokd-", len(programs.path)))
	cmd := exec.Command("go", append([]string{"build", "-o", path}, args...)...)
	cmd.Dir = root
	if slices.Contains(args, "-trimpath") { // as releases are built, so that all such builds share the build cache
		cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	programs.path[key] = path
	return path
}

// freeze stops a process, and returns when all of it stands still. Threads that wait for a processor may do some more work after the signal.
func freeze(t *testing.T, p *e2e.Process) {
	t.Helper()
	if err := p.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	for {
		var status syscall.WaitStatus
		_, err := syscall.Wait4(p.Pid(), &status, syscall.WUNTRACED, nil)
		if errors.Is(err, syscall.EINTR) {
			continue
		}
		if err != nil || !status.Stopped() {
			t.Fatalf("it does not stop: %v, status %#x", err, status)
		}
		return
	}
}

// node is an agent that can be started again on its data.
type node struct {
	program string
	home    string
	env     []string
}

func newNode(t *testing.T, tags string, env ...string) *node {
	t.Helper()
	n := &node{program: program(t, tags), home: t.TempDir()}
	n.env = append([]string{"HOME=" + n.home, "PATH=" + os.Getenv("PATH")}, env...)
	return n
}

// start starts the agent, waits until it is ready and returns a client. The test's end kills it.
func (n *node) start(t *testing.T) (*e2e.Process, revokdv1connect.RevocationServiceClient) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	p, err := e2e.Start(ctx, e2e.Config{Args: []string{n.program, "agent", "--dev", "--api-addr", "127.0.0.1:0"}, Env: n.env, Dir: n.home})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Kill)
	return p, client(t, p.URL)
}

// client speaks HTTP/2 without TLS.
func client(t *testing.T, url string) revokdv1connect.RevocationServiceClient {
	t.Helper()
	return revokdv1connect.NewRevocationServiceClient(h2c(t), url, connect.WithReadMaxBytes(16<<20))
}

func h2c(t *testing.T) *http.Client {
	t.Helper()
	protocols := new(http.Protocols)
	protocols.SetUnencryptedHTTP2(true)
	transport := &http.Transport{Protocols: protocols}
	t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport}
}

// saved adds a run to the totals of its lane.
func saved(t *testing.T, r history.Report) {
	t.Helper()
	r.Test = t.Name()
	if err := r.Save(); err != nil {
		t.Error(err)
	}
}

// waitFor waits for as long as patience, and for what the node waits for itself: that a connection
// is idle for two minutes is no attack, so tests close theirs.
func waitFor(t *testing.T, what string, ok func() error) {
	t.Helper()
	for deadline := time.Now().Add(patience); ; time.Sleep(50 * time.Millisecond) { // between polls: leaves the processor to the node
		err := ok()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Errorf("never: %s: %v", what, err)
			return
		}
	}
}
