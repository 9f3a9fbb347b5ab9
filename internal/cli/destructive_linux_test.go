package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"connectrpc.com/connect"
	"golang.org/x/sys/unix"

	"github.com/revokd/revokd/internal/cli/cmdutil"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// terminalWithInput returns a pseudo-terminal on which the user has typed input.
func terminalWithInput(t *testing.T, input string) *os.File {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	keyboard, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	check(err)
	t.Cleanup(func() { keyboard.Close() })
	check(unix.IoctlSetPointerInt(int(keyboard.Fd()), unix.TIOCSPTLCK, 0))
	n, err := unix.IoctlGetInt(int(keyboard.Fd()), unix.TIOCGPTN)
	check(err)
	tty, err := os.OpenFile(fmt.Sprintf("/dev/pts/%d", n), os.O_RDWR|unix.O_NOCTTY, 0)
	check(err)
	t.Cleanup(func() { tty.Close() })
	_, err = keyboard.WriteString(input)
	check(err)
	return tty
}

// At a terminal, a destructive command runs only after "yes" or with --yes. In a script it does not ask.
func TestDestructiveCommandsAskAtTerminal(t *testing.T) {
	// The node refuses every call, so a command that is carried out exits with 1.
	var calls atomic.Int64
	node := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		calls.Add(1)
		w.WriteHeader(http.StatusForbidden)
	}))
	node.Config.Protocols = new(http.Protocols)
	node.Config.Protocols.SetUnencryptedHTTP2(true)
	node.Start()
	defer node.Close()

	home := t.TempDir()
	type result struct {
		code   int
		stderr string
		called bool
	}
	run := func(line string, stdin io.Reader) result {
		var errs strings.Builder
		calls.Store(0)
		env := []string{"REVOKD_ADDR=" + node.URL, "HOME=" + home}
		code := Run(strings.Fields(line), &cmdutil.Env{Stdin: stdin, Stdout: io.Discard, Stderr: &errs, Environ: env})
		return result{code, errs.String(), calls.Load() > 0}
	}

	const prompt, id = "Type yes to do it: ", " 9b1c0d2e3f405162"
	// A key id has 16 hex digits and a block id has 32, so "blocks lift" gets id twice.
	for _, line := range []string{
		"leave", "leave --json", "unblock --user 1 --idempotency-key k",
		"blocks lift" + id + id[1:], "members forget n1", "voters remove n1",
		"keys remove" + id, "keys fingerprint drop" + id, "journal repair", "restore " + home,
	} {
		// Without a terminal, the command runs unasked.
		script := run(line, strings.NewReader("no\n"))
		if script.code != cmdutil.ExitError || strings.Contains(script.stderr, prompt) {
			t.Errorf("revokd %s without a terminal = %+v, want exit code 1 and no prompt", line, script)
		}

		// At a terminal it does the same with --yes, or after the answer "yes".
		if got := run(line+" --yes", terminalWithInput(t, "no\n")); got != script {
			t.Errorf("revokd %s --yes: %+v, want %+v", line, got, script)
		}
		got := run(line, terminalWithInput(t, "yes\n"))
		_, got.stderr, _ = strings.Cut(got.stderr, prompt)
		if got != script {
			t.Errorf("revokd %s, confirmed: %+v, want %+v", line, got, script)
		}

		// Any other answer stops it.
		got = run(line, terminalWithInput(t, "\n"))
		if got.code != cmdutil.ExitError || got.called || !strings.Contains(got.stderr, "not confirmed") {
			t.Errorf("revokd %s, declined = %+v, want exit code 1, no call and \"not confirmed\"", line, got)
		}
	}

	// Ctrl-D declines, and a dry run needs no confirmation.
	if got := run("leave", terminalWithInput(t, "\x04")); got.code == cmdutil.ExitOK || got.called {
		t.Errorf("revokd leave with Ctrl-D = %+v, want a failure and no call", got)
	}
	if got := run("unblock --user 1 --dry-run", terminalWithInput(t, "no\n")); !got.called {
		t.Errorf("revokd unblock --dry-run = %+v, want a call to the node", got)
	}

	// Ctrl-C ends the wait for an answer.
	ctx, interrupt := context.WithCancel(t.Context())
	interrupt()
	root := NewRoot(&cmdutil.Env{Stdin: terminalWithInput(t, ""), Stdout: io.Discard, Stderr: io.Discard})
	root.SetArgs([]string{"leave", "--addr", node.URL})
	if err := root.ExecuteContext(ctx); err == nil || !strings.Contains(err.Error(), "not confirmed") {
		t.Errorf("revokd leave with Ctrl-C = %v, want \"not confirmed\"", err)
	}
}

// askingNode answers every revocation with a request for a confirmation, unless it carries the code.
type askingNode struct {
	revokdv1connect.UnimplementedRevocationServiceHandler
	confirmed atomic.Bool
}

func (n *askingNode) Revoke(
	_ context.Context, req *connect.Request[revokdv1.RevokeRequest],
) (*connect.Response[revokdv1.RevokeResponse], error) {
	if req.Msg.GetOptions().GetConfirmation() == "CODE" {
		n.confirmed.Store(true)
		return connect.NewResponse(new(revokdv1.RevokeResponse)), nil
	}
	err := connect.NewError(connect.CodeFailedPrecondition, errors.New("confirm it"))
	detail, _ := connect.NewErrorDetail(&revokdv1.Confirmation{Code: "CODE"})
	err.AddDetail(detail)
	return nil, err
}

// promptWatcher is a stderr that calls itself when a question is printed.
type promptWatcher func()

func (asked promptWatcher) Write(b []byte) (int, error) {
	if strings.Contains(string(b), "Type yes") {
		asked()
	}
	return len(b), nil
}

// Only "yes" answers a question that the node asks. Ctrl-C and Ctrl-D end it like any other answer.
func TestQuestionOfNodeEndsOnInterrupt(t *testing.T) {
	handler := new(askingNode)
	_, h := revokdv1connect.NewRevocationServiceHandler(handler)
	node := httptest.NewUnstartedServer(h)
	node.Config.Protocols = new(http.Protocols)
	node.Config.Protocols.SetUnencryptedHTTP2(true)
	node.Start()
	defer node.Close()

	const ctrlC = "" // the terminal turns it into a signal, so nothing can be read
	for _, typed := range []string{ctrlC, "\x04", "no\n", "yes\n"} {
		ctx, interrupt := context.WithCancel(t.Context())
		defer interrupt()
		stderr := promptWatcher(func() {
			if typed == ctrlC {
				interrupt()
			}
		})
		root := NewRoot(&cmdutil.Env{Stdin: terminalWithInput(t, typed), Stdout: io.Discard, Stderr: stderr})
		root.SetArgs([]string{"revoke", "--everything", "--addr", node.URL})

		want := "not confirmed: nothing was done"
		if typed == "yes\n" {
			want = "<nil>"
		}
		if err := root.ExecuteContext(ctx); fmt.Sprint(err) != want || handler.confirmed.Load() != (err == nil) {
			t.Errorf("revokd revoke --everything with the answer %q = %v, confirmed: %t; want %s",
				typed, err, handler.confirmed.Load(), want)
		}
	}
}
