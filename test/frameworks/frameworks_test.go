//go:build long && unix

package frameworks_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/internal/testkit/wait"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
	"github.com/revokd/revokd/test/internal/harness"
)

// framework is a program of examples/, run on the framework from Debian's packages.
// .ci/frameworks installs them.
type framework struct {
	name    string                           // of the file
	command func(file, port string) []string // what starts it
	env     []string
	secrets []string       // each is a --jwt-secret-file, unless the node is keyless
	keyless bool           // its node has --no-issuer
	flags   []string       // more flags of the agent
	claims  map[string]any // of a token of the user bob, besides iat and exp
	opaque  bool           // its refresh tokens are no JWTs
	library bool           // it uses a client library, which caches verdicts
}

// frameworks returns all examples, with their default claims and the secrets of their tutorials. The directory
// nodeModules is that of nodePackages.
func frameworks(nodeModules string) []framework {
	// Without these the programs do not start. testdata has substitutes for libraries that Debian does not package.
	source, _ := filepath.Abs("../../libraries/python/src")
	standIns, _ := filepath.Abs("testdata")
	python := []string{"PYTHONPATH=" + source}
	return []framework{
		{
			name: "flask/app.py",
			command: func(file, port string) []string {
				return []string{"/usr/bin/python3", "-m", "flask", "--app", file, "run", "--port", port}
			},
			secrets: []string{"super-secret"},
			env:     python, library: true,
			claims: map[string]any{"sub": "2", "jti": "j", "type": "access", "fresh": false},
		},
		{
			name: "django/app.py",
			command: func(file, port string) []string {
				return []string{"/usr/bin/python3", file, "runserver", "--noreload", port}
			},
			secrets: []string{"super-secret"},
			env:     python, library: true,
			claims: map[string]any{"user_id": 2, "jti": "j", "token_type": "access"},
		},
		{
			name:    "express/app.js",
			command: func(file, _ string) []string { return []string{"/usr/bin/node", file} },
			env:     []string{"NODE_PATH=" + nodeModules + ":/usr/share/nodejs"},
			library: true,
			secrets: []string{"super-secret", "refresh-secret"},
			claims:  map[string]any{"id": 2},
		},
		{
			name: "php/app.php",
			command: func(file, port string) []string {
				return []string{"/usr/bin/env", "APP=" + file, "/usr/bin/php", "-S", "127.0.0.1:" + port, filepath.Join(standIns, "jwt-auth.php")}
			},
			secrets: []string{"super-secret"},
			claims:  map[string]any{"sub": 2, "jti": "j", "iss": "http://shop.example/login"},
		},
		{
			name: "sinatra/app.rb",
			command: func(file, port string) []string {
				return []string{"/usr/bin/ruby", file, "-o", "127.0.0.1", "-p", port}
			},
			secrets: []string{"super-secret"},
			flags:   []string{"--token-lifetime", "1h"},
			claims:  map[string]any{"user_id": 2},
			opaque:  true,
		},
	}
}

// device is a browser or a phone on which a user is, or was, logged in.
type device struct {
	what           string
	name, password string
	access         string
	refresh        string // empty where the access token renews itself
	out            bool   // no longer logged in
}

// application is one of the frameworks with its agent.
type application struct {
	*testing.T
	framework
	url     string
	agent   *agentproc.Process
	revoked revokdv1connect.RevocationServiceClient
	devices []*device
	seen    map[string]bool // access tokens that were issued
	made    int             // counts the calls of statusOfNewToken
}

// TestFrameworks walks through the guide "Your app has a JWT login" with each of its programs.
func TestFrameworks(t *testing.T) {
	examples := frameworks(nodePackages(t))
	harness.WithAndWithoutKey(t, func(t *testing.T, keyless bool) {
		t.Parallel()
		runRedisExamples(t, keyless)
		runExamples(t, examples, keyless)
	})
}

// runExamples takes each program through the journey, and through failures while a password changes.
func runExamples(t *testing.T, examples []framework, keyless bool) {
	for _, f := range examples {
		f.keyless = keyless
		t.Run(f.name, func(t *testing.T) {
			t.Parallel()
			a := &application{T: t, framework: f, seen: map[string]bool{}}
			n, args := a.node()
			a.startAgent(n, args)
			a.startProgram(f.file(t), a.agent.URL)
			a.journey(func() { a.startAgent(n, args) })
		})
		t.Run(f.name+" with failures", func(t *testing.T) {
			t.Parallel()
			a := &application{T: t, framework: f, seen: map[string]bool{}}
			a.startAgent(a.node())
			a.passwordFailures(f.file(t))
		})
	}
}

// nodePackages installs jsonwebtoken and the built library outside the checkout, and returns their directory.
func nodePackages(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	if out, err := exec.CommandContext(t.Context(), "testdata/express/install", dir).CombinedOutput(); err != nil {
		t.Fatalf("testdata/express/install: %v\n%s", err, out)
	}
	return filepath.Join(dir, "node_modules")
}

// node returns a node and its command line as in the guide. Its port stays the same across restarts.
func (a *application) node() (n *harness.Node, args []string) {
	n = harness.NewNode(a.T, "")
	args = []string{n.Program, "agent", "--api-addr", "127.0.0.1:" + freePort(a.T)}
	for _, secret := range a.secrets {
		file := filepath.Join(n.Home, secret+".txt")
		if err := os.WriteFile(file, []byte(secret+"\n"), 0o600); err != nil {
			a.Fatal(err)
		}
		if !a.keyless { // revokd dev token reads the file in any case
			args = append(args, "--jwt-secret-file", file)
		}
	}
	if a.keyless {
		args = append(args, "--no-issuer")
	}
	return n, append(args, a.flags...)
}

func (a *application) startAgent(n *harness.Node, args []string) {
	a.Helper()
	ctx, cancel := context.WithTimeout(a.Context(), harness.Patience)
	defer cancel()
	p, err := agentproc.Start(ctx, agentproc.Config{Args: args, Env: n.Env, Dir: n.Home})
	if err != nil {
		a.Fatal(err)
	}
	a.Cleanup(p.Kill)
	a.agent, a.revoked = p, harness.Client(a.T, p.URL)

	if a.keyless {
		a.expectNoKey(n)
	}
}

// startProgram runs the example in a directory of its own, where it may keep its users.
func (a *application) startProgram(file, agentURL string) {
	a.Helper()
	port := freePort(a.T)
	a.url = "http://127.0.0.1:" + port
	args := a.command(file, port)
	var output bytes.Buffer
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = a.TempDir(), &output, &output
	cmd.Env = append([]string{"PATH=/usr/bin:/bin", "HOME=" + cmd.Dir, "PYTHONDONTWRITEBYTECODE=1", "PORT=" + port}, a.env...)
	if a.library {
		cmd.Env = append(cmd.Env, "REVOKD_URL="+agentURL)
	} else {
		cmd.Env = append(cmd.Env, "REVOKD_ADDR="+agentURL)
	}

	if err := cmd.Start(); err != nil {
		a.Fatalf("%v; .ci/frameworks installs what the examples need", err)
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_ = cmd.Wait() // the test ends it
	}()
	a.Cleanup(func() {
		_ = cmd.Process.Kill() // it may have ended
		<-ended
		if a.Failed() {
			a.Logf("%s\n%s", strings.Join(args, " "), output.String())
		}
	})

	// The open port is the only sign that the program is ready.
	err := wait.Poll(harness.Patience, 50*time.Millisecond, func() error {
		conn, err := net.Dial("tcp", "127.0.0.1:"+port)
		if err == nil {
			_ = conn.Close()
			return nil
		}
		select {
		case <-ended:
			a.Fatal("the program has ended")
		default:
		}
		return err
	})
	if err != nil {
		a.Fatalf("the program does not listen: %v", err)
	}
}

func freePort(t *testing.T) string {
	t.Helper()
	addr, err := agentproc.FreeAddr()
	if err != nil {
		t.Fatal(err)
	}
	_, port, err := net.SplitHostPort(addr)
	if err != nil {
		t.Fatal(err)
	}
	return port
}

// journey goes through login, logout, an outage of the agent, logout everywhere, a change of the password and the
// deletion of a user. It calls restart to end the outage.
func (a *application) journey(restart func()) {
	laptop := &device{what: "laptop", name: "ann", password: "tulip"}
	phone := &device{what: "phone", name: "ann", password: "tulip"}
	other := &device{what: "bob", name: "bob", password: "daisy"}
	a.devices = []*device{laptop, phone, other}
	for _, d := range a.devices {
		a.login(d)
	}
	a.checkDevices("login")
	if status, _ := a.ask(http.MethodPost, "/login", "", device{name: "ann", password: "wrong"}); status != http.StatusUnauthorized {
		a.Errorf("login with a wrong password: status %d, want 401", status)
	}
	if status, _ := a.ask(http.MethodPost, "/logout", "x", device{refresh: "x"}); status != http.StatusBadRequest {
		a.Errorf("logout with a malformed token: status %d, want 400", status)
	}

	a.do(laptop, http.MethodPost, "/logout")
	laptop.out = true
	a.checkDevices("logout")
	a.loginAgain(laptop)

	a.agent.Kill()
	for _, d := range a.devices {
		status, _ := a.ask(http.MethodGet, "/me", d.access, device{})
		remembered := a.library && (d.out && status == http.StatusUnauthorized || !d.out && status == http.StatusOK)
		if status != http.StatusServiceUnavailable && !remembered {
			a.Errorf("%s, while revokd is down: status %d, want 503 or the cached verdict", d.what, status)
		}
	}
	if status := a.statusOfNewToken(); status != http.StatusServiceUnavailable {
		a.Errorf("a new token, while revokd is down: status %d, want 503", status)
	}
	restart()
	a.awaitRecovery()
	a.checkDevices("restart of the agent")
	a.checkOldToken()

	a.do(phone, http.MethodPost, "/logout-everywhere")
	laptop.out, phone.out = true, true
	a.checkDevices("logout everywhere")
	a.loginAgain(laptop)
	a.loginAgain(phone)

	if status, _ := a.ask(http.MethodPost, "/password", laptop.access, device{}); status != http.StatusBadRequest {
		a.Errorf("POST /password without a new password: status %d, want 400", status)
	}
	laptop.password = "rose"
	a.do(laptop, http.MethodPost, "/password")
	phone.out = true
	a.checkDevices("new password")
	if status, _ := a.ask(http.MethodPost, "/login", "", *phone); status != http.StatusUnauthorized {
		a.Errorf("login with the old password: status %d, want 401", status)
	}
	phone.password = "rose"
	a.loginAgain(phone)

	a.do(phone, http.MethodDelete, "/me")
	laptop.out, phone.out = true, true
	a.checkDevices("deletion of the user")
	if status, _ := a.ask(http.MethodPost, "/login", "", *phone); status != http.StatusUnauthorized {
		a.Errorf("login of a deleted user: status %d, want 401", status)
	}
	a.checkVerdicts()
}

// statusOfNewToken returns the status for a token that the program has not seen.
func (a *application) statusOfNewToken() int {
	a.Helper()
	a.made++
	token := a.tokenOfBob(time.Now(), time.Now().Add(time.Hour+time.Duration(a.made)*time.Second))
	status, _ := a.ask(http.MethodGet, "/me", token, device{})
	return status
}

// awaitRecovery waits until a library asks again: it pauses for half a second after a failure.
func (a *application) awaitRecovery() {
	a.Helper()
	if !a.library {
		return
	}

	err := wait.Poll(harness.Patience, 50*time.Millisecond, func() error {
		if status := a.statusOfNewToken(); status != http.StatusOK {
			return fmt.Errorf("status %d, want 200", status)
		}
		return nil
	})
	if err != nil {
		a.Fatalf("the program does not accept new tokens again: %v", err)
	}
}

// tokens is the response of a program to a login or a refresh.
type tokens struct{ Access, Refresh string }

// ask sends a request with everything that one of the programs reads, in the header or the body.
func (a *application) ask(method, path, bearer string, d device) (status int, answer tokens) {
	a.Helper()
	body, err := json.Marshal(map[string]string{"name": d.name, "username": d.name, "password": d.password, "refresh": d.refresh})
	if err != nil {
		a.Fatal(err)
	}

	ctx, cancel := context.WithTimeout(a.Context(), harness.Patience)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, a.url+path, bytes.NewReader(body))
	if err != nil {
		a.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/json")
	if bearer != "" {
		req.Header.Set("Authorization", "Bearer "+bearer)
	}

	res, err := http.DefaultClient.Do(req)
	if err != nil {
		a.Fatal(err)
	}
	defer res.Body.Close()
	if res.StatusCode == http.StatusOK {
		if err := json.NewDecoder(res.Body).Decode(&answer); err != nil {
			a.Fatalf("%s %s: decoding the response: %v", method, path, err)
		}
	}
	return res.StatusCode, answer
}

// do sends a request that must succeed, and gives the device any new tokens in the response.
func (a *application) do(d *device, method, path string) {
	a.Helper()
	status, answer := a.ask(method, path, d.access, *d)
	if status != http.StatusOK {
		a.Fatalf("%s: %s %s: status %d, want 200", d.what, method, path, status)
	}
	d.take(answer)
}

func (d *device) take(t tokens) {
	if t.Access != "" {
		d.access = t.Access
	}
	if t.Refresh != "" {
		d.refresh = t.Refresh
	}
}

func (a *application) login(d *device) {
	a.Helper()
	a.obtain(d, "/login", func() string { return "" })
	d.out = false
}

// loginAgain logs in on a device, and checks all devices.
func (a *application) loginAgain(d *device) {
	a.Helper()
	a.login(d)
	a.checkDevices("login again")
}

// obtain gets tokens, which must work at once. Without a jti they may equal those of another device, so it may ask
// again in the next second.
func (a *application) obtain(d *device, path string, bearer func() string) {
	a.Helper()
	for again := false; ; again = true {
		status, answer := a.ask(http.MethodPost, path, bearer(), *d)
		if status != http.StatusOK {
			a.Fatalf("%s: POST %s: status %d, want 200", d.what, path, status)
		}
		d.take(answer)
		status, _ = a.ask(http.MethodGet, "/me", d.access, device{})
		if status != http.StatusOK {
			a.Fatalf("%s: GET /me with a new token from %s: status %d, want 200", d.what, path, status)
		}
		if !a.seen[d.access] {
			a.seen[d.access] = true
			return
		}
		if again {
			a.Fatalf("%s: %s gives the same token a second later", d.what, path)
		}
		time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(time.Second))) // iat and exp have whole seconds
	}
}

// renewal returns the bearer token for a request to /refresh.
func (d *device) renewal() string {
	if d.refresh != "" {
		return d.refresh
	}
	return d.access
}

// checkDevices checks that exactly the devices that are logged in can use and refresh their tokens.
func (a *application) checkDevices(after string) {
	a.Helper()
	for _, d := range a.devices {
		want := http.StatusOK
		if d.out {
			want = http.StatusUnauthorized
		}
		if status, _ := a.ask(http.MethodGet, "/me", d.access, device{}); status != want {
			a.Errorf("after %s: %s gets %d, want %d", after, d.what, status, want)
		}
		if !d.out {
			a.obtain(d, "/refresh", d.renewal)
		} else if status, _ := a.ask(http.MethodPost, "/refresh", d.renewal(), *d); status != want {
			a.Errorf("after %s: the refresh token of %s gets %d, want %d", after, d.what, status, want)
		}
	}
}

// checkOldToken checks that a token is refused if it is so old that its revocation may have expired.
// One that lives much longer than the node's 90 days would be unknown at any age.
func (a *application) checkOldToken() {
	a.Helper()
	token := a.tokenOfBob(time.Now().AddDate(0, 0, -92), time.Now().Add(time.Hour))
	if status, _ := a.ask(http.MethodGet, "/me", token, device{}); status != http.StatusUnauthorized {
		a.Errorf("GET /me with a token from 92 days ago: status %d, want 401", status)
	}
}

// tokenOfBob signs an access token as the program does.
func (a *application) tokenOfBob(issued, expires time.Time) string {
	claims := jwt.MapClaims{"iat": issued.Unix(), "exp": expires.Unix()}
	for name, value := range a.claims {
		claims[name] = value
	}
	token, err := jwt.NewWithClaims(jwt.SigningMethodHS256, claims).SignedString([]byte(a.secrets[0]))
	if err != nil {
		a.Error(err)
	}
	return token
}

// check asks revokd itself about a token that the program has issued.
func (a *application) check(token string) (*connect.Response[revokdv1.CheckResponse], error) {
	req := &revokdv1.CheckRequest{Subject: &revokdv1.CheckRequest_Token{Token: token}, Verified: a.keyless}
	return a.revoked.Check(a.Context(), connect.NewRequest(req))
}

// checkVerdicts asks revokd itself about the last tokens of all users.
func (a *application) checkVerdicts() {
	a.Helper()
	for _, d := range a.devices {
		want := revokdv1.Verdict_VERDICT_ACTIVE
		if d.out {
			want = revokdv1.Verdict_VERDICT_REVOKED
		}
		for _, token := range []string{d.access, d.refresh} {
			if token == "" || a.opaque && token == d.refresh {
				continue
			}
			answer, err := a.check(token)
			if err != nil {
				a.Errorf("Check(token of %s): %v", d.what, err)
			} else if answer.Msg.GetVerdict() != want {
				a.Errorf("Check(token of %s) = %s, want %s", d.what, answer.Msg.GetVerdict(), want)
			}
		}
	}
}
