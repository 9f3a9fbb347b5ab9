//go:build unix

package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/cli/bulk"
	"github.com/revokd/revokd/internal/cli/cmdutil"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// fakeNode acknowledges streamed revocations. If stopAfter is set, then after that many revocations it calls onStop and
// stops responding.
type fakeNode struct {
	revokdv1connect.UnimplementedRevocationServiceHandler

	mu        sync.Mutex
	items     map[string]bool
	stopAfter int
	onStop    func()
}

func (n *fakeNode) Status(context.Context, *connect.Request[revokdv1.StatusRequest]) (*connect.Response[revokdv1.StatusResponse], error) {
	return connect.NewResponse(&revokdv1.StatusResponse{}), nil
}

func (n *fakeNode) RevokeStream(ctx context.Context, s *connect.BidiStream[revokdv1.RevokeStreamRequest, revokdv1.RevokeStreamResponse]) error {
	var out revokdv1.RevokeStreamResponse
	for {
		in, err := s.Receive()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}

		n.mu.Lock()
		for _, item := range in.GetItems() {
			n.items[item.GetMatch().GetClaims()["jti"]] = true
			out.Acknowledged++
			out.Revoked++
		}
		stopped := n.stopAfter > 0 && len(n.items) >= n.stopAfter
		n.mu.Unlock()

		if stopped {
			n.onStop()
			<-ctx.Done()
			return ctx.Err()
		}
		if err := s.Send(&out); err != nil {
			return err
		}
	}
}

func (n *fakeNode) start(t *testing.T) (url string) {
	t.Helper()
	n.items = map[string]bool{}
	mux := http.NewServeMux()
	mux.Handle(revokdv1connect.NewRevocationServiceHandler(n))
	srv := httptest.NewUnstartedServer(mux)
	srv.Config.Protocols = new(http.Protocols)
	srv.Config.Protocols.SetUnencryptedHTTP2(true)
	srv.Start()
	t.Cleanup(srv.CloseClientConnections)
	t.Cleanup(srv.Close)
	return srv.URL
}

// runLine runs a command line in this process, with an empty environment.
func runLine(args ...string) (code int, stdout, stderr string) {
	var out, errOut bytes.Buffer
	code = Run(args, &cmdutil.Env{Stdin: strings.NewReader(""), Stdout: &out, Stderr: &errOut})
	return code, out.String(), errOut.String()
}

// SIGINT during revoke --from-file leaves a resume file. The same command then sends the rest, and removes that file.
func TestRevokeFileResumesAfterInterrupt(t *testing.T) {
	// Write a list with one malformed line before the interruption, and one after it.
	const lines = 20_000
	dir := t.TempDir()
	path := filepath.Join(dir, "ids.ndjson")
	var text bytes.Buffer
	for i := range lines {
		if i == 10 || i == 15_000 {
			text.WriteString("{\n")
			continue
		}
		fmt.Fprintf(&text, `{"jti":"%d","iss":"https://id.example","exp":4000000000}`+"\n", i)
	}
	if err := os.WriteFile(path, text.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}

	// The node interrupts this process after 12 000 revocations.
	n := &fakeNode{stopAfter: 12_000, onStop: func() {
		if err := syscall.Kill(os.Getpid(), syscall.SIGINT); err != nil {
			t.Error(err)
		}
	}}
	url := n.start(t)
	command := []string{"revoke", "--addr", url, "--from-file", path, "--errors", filepath.Join(dir, "refused")}

	// The first run saves its progress.
	code, stdout, stderr := runLine(command...)
	if code != cmdutil.ExitError || stdout != "" || !strings.Contains(stderr, "revokd: interrupted; ") || !strings.Contains(stderr, "run the same command again") {
		t.Fatalf("first run: exit code %d, stdout %q, stderr %q; want 1 and the advice to run it again",
			code, stdout, stderr)
	}
	b, err := os.ReadFile(path + ".revokd-progress")
	if err != nil {
		t.Fatal(err)
	}
	// Progress is saved per chunk of up to 6000 lines, so it may lag the interruption by about one chunk. It cannot be
	// past the 12 000 revocations plus the malformed lines.
	var state bulk.Progress
	if err := json.Unmarshal(b, &state); err != nil || state.Line < 5000 || state.Line > 12_002 || state.Refused != 1 {
		t.Fatalf("resume file = %s, %v; want a line from 5000 to 12002, and 1 refused", b, err)
	}
	if got := bytes.Count(text.Bytes()[:state.Offset], []byte("\n")); got != int(state.Line) {
		t.Errorf("the saved offset %d is the end of line %d, want line %d", state.Offset, got, state.Line)
	}

	// The second run continues there, and reports the totals of both. It exits with 1 because of the malformed lines.
	n.mu.Lock()
	n.stopAfter = 0
	n.mu.Unlock()
	code, stdout, stderr = runLine(command...)
	if code != cmdutil.ExitError || !strings.HasPrefix(stdout, "20000 lines: 19998 revoked, 0 covered, 0 already expired, 2 refused") {
		t.Errorf("second run: exit code %d, stdout %q, stderr %q; want 1, 19998 revoked and 2 refused",
			code, stdout, stderr)
	}
	if !strings.Contains(stderr, fmt.Sprintf("continuing after line %d,", state.Line)) || !strings.Contains(stderr, ":15001: line: malformed") {
		t.Errorf("second run: stderr %q, want it to continue after line %d and refuse line 15001", stderr, state.Line)
	}

	// In the end the node has every valid line, --errors lists both malformed ones, and the resume file is gone.
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.items) != lines-2 {
		t.Errorf("the node has %d revocations, want %d", len(n.items), lines-2)
	}
	refused, err := os.ReadFile(filepath.Join(dir, "refused"))
	if err != nil || strings.Count(string(refused), "\n") != 2 {
		t.Errorf("the file of --errors = %q, %v; want 2 lines", refused, err)
	}
	if _, err := os.Stat(path + ".revokd-progress"); !os.IsNotExist(err) {
		t.Errorf("Stat(resume file) = %v, want it removed", err)
	}
}

// An error in the list would recur, so the advice is to correct the list.
func TestRevokeFileDoesNotAdviseToRepeatAnError(t *testing.T) {
	url := new(fakeNode).start(t)
	for _, text := range []string{`["a",]`, "\xff\xfea\x00\n\x00\x00\xd8\n\x00", "jti,note\na,\"x\nb,y\n"} {
		path := filepath.Join(t.TempDir(), "list")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		code, _, stderr := runLine("revoke", "--addr", url, "--from-file", path, "--as", "jti")
		if code != cmdutil.ExitError || !strings.Contains(stderr, "--restart") ||
			strings.Contains(stderr, "same command") {
			t.Errorf("list %q: exit code %d, stderr %q; want 1 and the advice --restart", text, code, stderr)
		}
	}
}
