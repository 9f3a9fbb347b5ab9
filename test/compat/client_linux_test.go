//go:build long

package compat_test

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/testkit/gobuild"
	"github.com/revokd/revokd/test/internal/harness"
)

// service is a running program that is built with the Go client of the promised release.
type service struct {
	t       *testing.T
	in      io.Writer
	answers *bufio.Scanner
}

// startService starts a service that follows one node, and waits until it is ready. It must end cleanly with the test.
func startService(t *testing.T, m *harness.Member) *service {
	t.Helper()
	tree := harness.TreeOf(t, harness.PromisedCommit(t))
	main := filepath.Join(tree, "cmd", "service", "main.go")
	source := []byte(harness.ReadFile(t, "../clients/testdata/service/main.go"))
	if err := errors.Join(os.MkdirAll(filepath.Dir(main), 0o700), os.WriteFile(main, source, 0o600)); err != nil {
		t.Fatal(err)
	}

	cmd := exec.Command(gobuild.Shared(t, tree, "-trimpath", "./cmd/service"), harness.Addrs(m)...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := cmp.Or(inErr, outErr, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := errors.Join(in.Close(), cmd.Wait()); err != nil {
			t.Errorf("the service ends with %v, want a clean exit\n%s", err, &stderr)
		}
	})

	s := &service{t, in, bufio.NewScanner(out)}
	if got := s.answer(); got != "ready" {
		t.Fatalf("the service's first line = %q, want ready", got)
	}
	return s
}

func (s *service) answer() string {
	s.t.Helper()
	if !s.answers.Scan() {
		s.t.Fatal("the service has ended")
	}
	return s.answers.Text()
}

func (s *service) ask(what, token string) string {
	s.t.Helper()
	if _, err := fmt.Fprintln(s.in, what, token); err != nil {
		s.t.Fatal(err)
	}
	return s.answer()
}

// awaitOutcomes waits until the service rejects the denied token of each outcome, and accepts the spared one.
func (s *service) awaitOutcomes(all []outcome) {
	s.t.Helper()
	for _, o := range all {
		for token, want := range map[string]string{o.denied: "revoked", o.spared: "active"} {
			harness.WaitFor(s.t, "the service knows of "+o.name, func() error {
				if got := s.ask("check", token); got != want {
					return fmt.Errorf("%s, want %s", got, want)
				}
				return nil
			})
		}
	}
}

// TestPromisedClient: a service with the Go client of the promised release runs through a rolling upgrade of the nodes.
// After each step it sees what the upgraded node revokes, and revokes a token itself.
func TestPromisedClient(t *testing.T) {
	old := harness.PromisedProgram(t, "")
	f, cli := harness.NewFleetOf(t, []string{old, old, old}), harness.NewNode(t, "")
	s := startService(t, f.Nodes[1]) // so its node is an old one after the first step, and today's after the others

	var all []outcome
	for _, m := range f.Nodes {
		f.Kill(m)
		m.Program = ""
		f.Start(m)
		all = append(all, applyEvents(t, allEvents(), cli, m.Proc.URL, "today's command on "+m.Name)...)
		s.awaitOutcomes(all)

		login := func() string { return strings.TrimSpace(cli.Must(t, "dev", "token", "--addr", m.Proc.URL)) }
		own := outcome{"the service's revocation", login(), login()}
		if got, want := s.ask("revoke", own.denied), "revoked <nil>"; got != want {
			t.Errorf("revoke by the service after the upgrade of %s = %q, want %q", m.Name, got, want)
		}
		awaitOutcomes(t, m.API, []outcome{own})
	}
}
