package docs

import (
	"bufio"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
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

// moreRoutes is compiled with the program too. It runs the page's other calls, with a client of its own. The route
// /admin runs the line that calls the method in the form.
const moreRoutes = `package main

import (
	"context"
	"net/http"

	"github.com/revokd/revokd/client"
)

func init() {
	revoked, err := client.Open(context.Background(), client.Config{})
	if err != nil {
		panic(err)
	}
	http.HandleFunc("POST /admin", func(w http.ResponseWriter, r *http.Request) {
		ctx, id := r.Context(), "ann"
		save := func() error { return savePassword(id, "reset") }
		var err error
		switch r.PostFormValue("call") {
		%s
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	})
	http.HandleFunc("POST /logout-idle", func(w http.ResponseWriter, r *http.Request) {
		ctx, refresh := r.Context(), r.PostFormValue("refresh")
		if _, err := %s; err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	})
}
`

// slowHash takes the place of the program's function matches. After POST /hold, its next call waits for POST /release.
// POST /held responds when that call has begun.
const slowHash = `package main

import (
	"net/http"
	"sync/atomic"
)

var (
	hold          atomic.Bool
	held, release = make(chan bool), make(chan bool)
)

func matches(stored any, password string) bool {
	if hold.Swap(false) {
		held <- true
		<-release
	}
	return matchesAtOnce(stored, password)
}

func init() {
	http.HandleFunc("POST /hold", func(http.ResponseWriter, *http.Request) { hold.Store(true) })
	http.HandleFunc("POST /held", func(http.ResponseWriter, *http.Request) { <-held })
	http.HandleFunc("POST /release", func(http.ResponseWriter, *http.Request) { release <- true })
}
`

// fencedBlock returns the first block of a page in this language that contains the text.
func fencedBlock(t *testing.T, page, language, text string) string {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(gobuild.Root(t), page))
	if err != nil {
		t.Fatal(err)
	}
	fenced := regexp.MustCompile("(?s)```" + language + "\n(.*?)```")
	for _, block := range fenced.FindAllStringSubmatch(string(content), -1) {
		if strings.Contains(block[1], text) {
			return block[1]
		}
	}
	t.Fatalf("%s has no %s block with %s", page, language, text)
	return ""
}

// buildService builds the Go program of a page with another address, moreRoutes and slowHash, and returns its path.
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
	edits := map[string]string{"http.ListenAndServe(": "listenAndServe(", "func matches(": "func matchesAtOnce("}
	for from, to := range edits {
		if strings.Count(program, from) != 1 {
			t.Fatalf("the program of %s does not have %s exactly once", page, from)
		}
		program = strings.Replace(program, from, to, 1)
	}

	cases := regexp.MustCompile(`(?m)^_, err = revoked\.(\w+)`).
		ReplaceAllString(fencedBlock(t, page, "go", "BlockWho"), `case "$1": $0`)
	more := fmt.Sprintf(moreRoutes, cases, regexp.MustCompile("revoked\\.Logout\\([^`]*").Find(text))

	var files []string
	sources := map[string]string{"main.go": program, "port.go": freePort, "more.go": more, "hash.go": slowHash}
	for name, source := range sources {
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

// startService starts an instance of a program, beside the terminal's node. app is the instance's URL.
func startService(term *terminal, program, secret string) (app string, call request) {
	t := term.t
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)

	cmd := exec.CommandContext(ctx, program)
	cmd.Dir, cmd.Stderr = term.dir, t.Output()
	cmd.Env = append(slices.Clone(term.env), "REVOKD_URL="+term.url, "SECRET="+secret)
	stdout, err := cmd.StdoutPipe()
	term.check(err)
	term.check(cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // the end of the context has killed it
	addr, err := bufio.NewReader(stdout).ReadString('\n')
	term.check(err)
	app = "http://" + strings.TrimSpace(addr)

	return app, func(status int, method, path, bearer, form string) string {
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

// The program that opens the Go guide works beside a node without a key: each logout, refresh and ban ends the right
// sessions, also at a second instance, a new login works at once, and the guide's doctor finds no problem.
func TestGoGuide(t *testing.T) {
	t.Parallel()
	const page = "docs/guide/go.md"
	program, secret := buildService(t, page), rand.Text()
	term := &terminal{t: t, dir: t.TempDir(), env: docsEnv(t, t.TempDir())}
	term.run(t.Context(), "revokd agent --no-issuer")
	app, want := startService(term, program, secret)
	second, wantThere := startService(term, program, secret)

	type tokens struct{ Access, Refresh string }
	post := func(path, form string) (issued tokens) {
		t.Helper()
		term.check(json.Unmarshal([]byte(want(200, "POST", path, "", form)), &issued))
		return issued
	}
	login := func(password string) tokens { return post("/login", "user=ann&password="+password) }
	refresh := func(old tokens) tokens { return post("/refresh", "refresh="+old.Refresh) }
	accepted := func(device tokens) { t.Helper(); wantThere(200, "GET", "/me", device.Access, "") }
	rejected := func(device tokens) {
		t.Helper()
		wantThere(401, "GET", "/me", device.Access, "")
		wantThere(401, "POST", "/refresh", "", "refresh="+device.Refresh)
	}

	first := login("demo")
	term.vars = map[string]string{"LAPTOP": first.Access, "REFRESH": first.Refresh, "PHONE": login("demo").Access}
	script := strings.NewReplacer("http://127.0.0.1:8080", app, "\\\n", "").
		Replace(fencedBlock(t, page, "sh", "revokd doctor"))
	setApp, line, _ := strings.Cut(script, "\n")
	term.run(t.Context(), setApp)
	words := term.split(line + " --second-url " + second + "/me")
	doctor := exec.CommandContext(t.Context(), words[0], words[1:]...)
	doctor.Env = append(slices.Clone(term.env), "REVOKD_URL="+term.url)
	if out, err := doctor.CombinedOutput(); err != nil {
		t.Errorf("revokd doctor: %v:\n%s", err, out)
	}

	want(401, "POST", "/login", "", "user=ann&password=wrong")
	want(401, "POST", "/login", "", "user=nobody&password=")
	phone, laptop, tablet := login("demo"), login("demo"), login("demo")
	want(401, "GET", "/me", "", "")
	want(401, "GET", "/me", phone.Access+"x", "")
	want(401, "GET", "/me", phone.Refresh, "")
	want(401, "POST", "/refresh", "", "refresh="+phone.Access)
	if user := want(200, "GET", "/me", phone.Access, ""); user != "ann" {
		t.Errorf("GET /me = %q, want ann", user)
	}

	// A logout ends one session, whose token can then end no other.
	want(204, "POST", "/logout", phone.Access, "")
	rejected(phone)
	want(401, "POST", "/logout-everywhere", phone.Access, "")
	accepted(laptop)

	// So does a logout by refresh token.
	phone = login("demo")
	accepted(phone)
	want(200, "POST", "/logout-idle", "", "refresh="+phone.Refresh)
	rejected(phone)

	// A used refresh token ends its session, even within the rotation's grace if its successor is used too.
	stolen := login("demo")
	phone = refresh(refresh(stolen))
	accepted(phone)
	want(401, "POST", "/refresh", "", "refresh="+stolen.Refresh)
	rejected(phone)

	// A password change ends the other sessions, but only with the current password.
	want(403, "POST", "/password", laptop.Access, "current=wrong&new=tulip")
	accepted(tablet)
	want(200, "POST", "/password", laptop.Access, "current=demo&new=tulip")
	rejected(tablet)
	accepted(laptop)
	laptop = refresh(laptop)
	accepted(laptop)
	want(401, "POST", "/login", "", "user=ann&password=demo")

	// A logout everywhere ends all of them.
	phone = login("tulip")
	want(204, "POST", "/logout-everywhere", phone.Access, "")
	rejected(phone)
	rejected(laptop)

	// A ban rejects later logins too, and only while it lasts.
	phone = login("tulip")
	accepted(phone)
	want(200, "POST", "/admin", "", "call=BlockWho")
	rejected(phone)
	rejected(login("tulip"))
	want(200, "POST", "/admin", "", "call=UnblockWho")
	accepted(phone)
	phone = refresh(phone)

	want(200, "POST", "/admin", "", "call=ResetPassword")
	rejected(phone)
	laptop = login("reset")
	accepted(laptop)

	// A login that has read the old password fails, also if it is too slow for the change's second logout.
	want(200, "POST", "/hold", "", "")
	slow := make(chan string, 1)
	go func() {
		res, err := http.PostForm(app+"/login", url.Values{"user": {"ann"}, "password": {"reset"}})
		if err != nil {
			slow <- err.Error()
			return
		}
		defer res.Body.Close()
		body, _ := io.ReadAll(res.Body) // a part of it fails the test too
		slow <- res.Status + string(body)
	}()
	want(200, "POST", "/held", "", "")
	longEnough := time.After(2100 * time.Millisecond)
	want(200, "POST", "/password", laptop.Access, "current=reset&new=rose")
	<-longEnough
	want(200, "POST", "/release", "", "")
	if got := <-slow; got != "401 Unauthorized" {
		t.Errorf("POST /login across a password change = %q, want 401 without tokens", got)
	}
}
