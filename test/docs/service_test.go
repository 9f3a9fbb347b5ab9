package docs

import (
	"bufio"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/gobuild"
)

var goBlock = regexp.MustCompile("(?s)\n```go\n(package main\n.*?\n)```\n")

// freePort is compiled with a page's program, which has a fixed port. It prints the address that it listens on.
const freePort = `package main

import (
	"fmt"
	"net"
	"net/http"
)

func listenAndServe(_ string, h http.Handler) error {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	fmt.Println(l.Addr())
	return http.Serve(l, h)
}
`

// buildService builds the Go program of a page with nothing changed but its address, and returns its path.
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

	const fixed = "http.ListenAndServe("
	if strings.Count(blocks[0][1], fixed) != 1 {
		t.Fatalf("the program of %s does not have %s exactly once", page, fixed)
	}
	program := strings.Replace(blocks[0][1], fixed, "listenAndServe(", 1)

	var files []string
	for name, source := range map[string]string{"main.go": program, "port.go": freePort} {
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

// startService starts a node without a key, and the Go program of a page. app is the program's URL.
func startService(t *testing.T, page string) (term *terminal, app string, call request) {
	t.Helper()
	program := buildService(t, page)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	term = &terminal{t: t, dir: t.TempDir(), env: docsEnv(t, t.TempDir())}
	term.run(ctx, "revokd agent --no-issuer")

	cmd := exec.CommandContext(ctx, program)
	cmd.Dir, cmd.Stderr = term.dir, t.Output()
	cmd.Env = append(slices.Clone(term.env), "REVOKD_URL="+term.url, "SECRET="+rand.Text())
	stdout, err := cmd.StdoutPipe()
	term.check(err)
	term.check(cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // the end of the context has killed it
	addr, err := bufio.NewReader(stdout).ReadString('\n')
	term.check(err)
	app = "http://" + strings.TrimSpace(addr)

	return term, app, func(status int, method, path, bearer, form string) string {
		t.Helper()
		req, err := http.NewRequestWithContext(ctx, method, app+path, strings.NewReader(form))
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

// The program that opens the Go guide works beside a node without a key: each of its three logouts ends the right
// sessions, a new login works at once, and the doctor finds no problem.
func TestGoGuide(t *testing.T) {
	t.Parallel()
	term, app, want := startService(t, "docs/guide/go.md")
	login := func(password string) string { return want(200, "POST", "/login", "", "user=ann&password="+password) }

	want(401, "POST", "/login", "", "user=ann&password=wrong")
	want(401, "POST", "/login", "", "user=nobody&password=")
	phone, laptop, tablet := login("demo"), login("demo"), login("demo")
	want(401, "GET", "/me", "", "")
	want(401, "GET", "/me", phone+"x", "")
	if user := want(200, "GET", "/me", phone, ""); user != "ann" {
		t.Errorf("GET /me = %q, want ann", user)
	}

	// A logout ends one session, whose token can then end no other.
	want(204, "POST", "/logout", phone, "")
	want(401, "GET", "/me", phone, "")
	want(401, "POST", "/logout-everywhere", phone, "")
	want(200, "GET", "/me", laptop, "")

	// A password change ends the other sessions, but only with the current password.
	want(403, "POST", "/password", laptop, "current=wrong&new=tulip")
	want(200, "GET", "/me", tablet, "")
	want(200, "POST", "/password", laptop, "current=demo&new=tulip")
	want(401, "GET", "/me", tablet, "")
	want(200, "GET", "/me", laptop, "")
	want(401, "POST", "/login", "", "user=ann&password=demo")

	// A logout everywhere ends all of them.
	phone = login("tulip")
	want(204, "POST", "/logout-everywhere", phone, "")
	want(401, "GET", "/me", phone, "")
	want(401, "GET", "/me", laptop, "")
	want(200, "GET", "/me", login("tulip"), "")

	const doctor = "revokd doctor %s %s --url %s/me --logout-url %[3]s/logout"
	if code, out := term.run(t.Context(), fmt.Sprintf(doctor, login("tulip"), login("tulip"), app)); code != 0 {
		t.Errorf("revokd doctor: exit code %d, want 0:\n%s", code, out)
	}
}
