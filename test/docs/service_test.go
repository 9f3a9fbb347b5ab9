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

var goBlock = regexp.MustCompile("(?s)\n```go\n(.*?\n)```\n")

// freePorts is compiled with the README's program, which has fixed ports. It prints the address that it listens on.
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

// buildService builds the README's Go program with nothing changed but its two addresses, and returns its path.
func buildService(t *testing.T) string {
	t.Helper()
	root, dir := gobuild.Root(t), t.TempDir()
	text, err := os.ReadFile(filepath.Join(root, "README.md"))
	if err != nil {
		t.Fatal(err)
	}
	blocks := goBlock.FindAllStringSubmatch(string(text), -1)
	if len(blocks) != 1 {
		t.Fatalf("README.md has %d blocks of Go, want 1", len(blocks))
	}

	program := blocks[0][1]
	for fixed, free := range map[string]string{
		`"http://127.0.0.1:7950"`: "nodeURL", "http.ListenAndServe(": "listenAndServe(",
	} {
		if strings.Count(program, fixed) != 1 {
			t.Fatalf("the README's program does not have %s exactly once", fixed)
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

// The README's Go program compiles, and works with the README's node: its login refuses a wrong password and issues
// tokens with sid and iat, and its logout ends one session.
func TestGoService(t *testing.T) {
	t.Parallel()
	program := buildService(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	term := &terminal{t: t, dir: t.TempDir(), env: docsEnv(t, t.TempDir())}
	term.run(ctx, "echo super-secret >secret.txt")
	term.run(ctx, "revokd agent --jwt-secret-file secret.txt")

	cmd := exec.CommandContext(ctx, program, term.url)
	cmd.Dir, cmd.Env, cmd.Stderr = term.dir, term.env, t.Output()
	stdout, err := cmd.StdoutPipe()
	term.check(err)
	term.check(cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // cancel has killed it
	addr, err := bufio.NewReader(stdout).ReadString('\n')
	term.check(err)

	want := func(status int, method, path, bearer, form string) string {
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
			t.Fatalf("%s %s: %d %s, want %d", method, path, res.StatusCode, body, status)
		}
		return string(body)
	}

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
