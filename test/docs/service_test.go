package docs

import (
	"bufio"
	"context"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/gobuild"
	"github.com/revokd/revokd/token"
)

var goBlock = regexp.MustCompile("(?s)\n```go\n(package main\n.*?\n)```\n")

// freePorts is compiled with a page's program, which has fixed ports. It prints the address that it listens on.
const freePorts = `package main

import (
	"fmt"
	"net"
	"net/http"
	"os"
)

var nodeURL = os.Args[1]

func listenAndServe(_ string, h http.Handler) error {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	fmt.Println(l.Addr())
	return http.Serve(l, h)
}
`

// buildService builds the Go program of a page with nothing changed but its two addresses, and returns its path.
func buildService(t *testing.T, page string) string {
	t.Helper()
	root, dir := gobuild.Root(t), t.TempDir()
	text, err := os.ReadFile(filepath.Join(root, page))
	if err != nil {
		t.Fatal(err)
	}
	blocks := goBlock.FindAllStringSubmatch(string(text), -1)
	if len(blocks) != 1 {
		t.Fatalf("%s has %d Go programs, want 1", page, len(blocks))
	}

	program := blocks[0][1]
	for fixed, free := range map[string]string{
		`"http://127.0.0.1:7950"`: "nodeURL", "http.ListenAndServe(": "listenAndServe(",
	} {
		if strings.Count(program, fixed) != 1 {
			t.Fatalf("the program of %s does not have %s exactly once", page, fixed)
		}
		program = strings.Replace(program, fixed, free, 1)
	}

	var files []string
	for name, source := range map[string]string{"main.go": program, "ports.go": freePorts} {
		files = append(files, filepath.Join(dir, name))
		if err := os.WriteFile(filepath.Join(dir, name), []byte(source), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	out := filepath.Join(dir, "service")
	gobuild.Build(t, out, root, files...)
	return out
}

// request calls a service, fails the test unless the response has this status, and returns its body.
type request func(status int, method, path, bearer, form string) string

// startService starts the README's node, and the Go program of a page.
func startService(t *testing.T, page string) (*terminal, request) {
	t.Helper()
	program := buildService(t, page)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	term := &terminal{t: t, dir: t.TempDir(), env: append(docsEnv(t, t.TempDir()), "SECRET=super-secret")}
	term.run(ctx, "echo super-secret >secret.txt")
	term.run(ctx, "revokd agent --jwt-secret-file secret.txt")

	cmd := exec.CommandContext(ctx, program, term.url)
	cmd.Dir, cmd.Env, cmd.Stderr = term.dir, term.env, t.Output()
	stdout, err := cmd.StdoutPipe()
	term.check(err)
	term.check(cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // the end of the context has killed it
	addr, err := bufio.NewReader(stdout).ReadString('\n')
	term.check(err)

	return term, func(status int, method, path, bearer, form string) string {
		t.Helper()
		url := "http://" + strings.TrimSpace(addr) + path
		req, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(form))
		term.check(err)
		req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		if bearer != "" {
			req.Header.Set("Authorization", "Bearer "+bearer)
		}
		res, err := http.DefaultClient.Do(req)
		term.check(err)
		defer res.Body.Close()
		body, err := io.ReadAll(res.Body)
		term.check(err)
		if res.StatusCode != status {
			t.Fatalf("%s %s: status %d %s, want %d", method, path, res.StatusCode, body, status)
		}
		return string(body)
	}
}

// The program that opens the Go guide verifies tokens itself, and its logout ends one session.
func TestGoGuide(t *testing.T) {
	t.Parallel()
	term, want := startService(t, "docs/guide/go.md")
	login := func(sid string) string {
		_, raw := term.run(t.Context(), "revokd dev token --jwt-secret-file secret.txt --sub ann --sid "+sid)
		return strings.TrimSpace(raw)
	}
	phone, laptop := login("9f2c41d7b06e83a5"), login("5be807c3a19d64f2")

	want(401, "GET", "/me", phone+"x", "")
	if user := want(200, "GET", "/me", phone, ""); user != "ann" {
		t.Errorf("GET /me = %q, want ann", user)
	}
	want(204, "POST", "/logout", phone, "")
	want(401, "GET", "/me", phone, "")
	want(200, "GET", "/me", laptop, "")
}

// The README's Go program compiles, and works with the README's node: its login refuses a wrong password and issues
// tokens with sid and iat, and its logout ends one session.
func TestGoService(t *testing.T) {
	t.Parallel()
	term, want := startService(t, "README.md")

	want(401, "POST", "/login", "", "user=ann&password=wrong")
	want(401, "GET", "/me", "", "")
	const login = "user=ann&password=demo"
	phone, laptop := want(200, "POST", "/login", "", login), want(200, "POST", "/login", "", login)
	claims, err := token.ParseUnverified(phone)
	term.check(err)
	sid, _ := claims.Lookup("sid").AsString()
	if _, dated := claims.IssuedAt(); !dated || sid == "" {
		t.Errorf("the login's token has iat: %v, and the sid %q; want both", dated, sid)
	}

	if user := want(200, "GET", "/me", phone, ""); user != "ann" {
		t.Errorf("GET /me = %q, want ann", user)
	}
	want(204, "POST", "/logout", phone, "")
	want(401, "GET", "/me", phone, "")
	want(200, "GET", "/me", laptop, "")
}
