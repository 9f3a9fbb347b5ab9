//go:build long

package frameworks_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/test/internal/harness"
)

func TestRails(t *testing.T) {
	t.Parallel()
	runRecipe(t, recipeProgram{passwords: true, file: "testdata/rails/config.ru", command: puma})
}

// TestRailsTransactions checks that the logout after the commit follows a new password, whatever else its
// transaction does, and nothing else.
func TestRailsTransactions(t *testing.T) {
	t.Parallel()
	node, err := url.Parse(keylessNode(t).URL)
	if err != nil {
		t.Fatal(err)
	}
	var logouts atomic.Int32
	proxy := httputil.NewSingleHostReverseProxy(node)
	between := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/Logout") {
			logouts.Add(1)
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(between.Close)

	r := recipeProgram{passwords: true, file: "testdata/rails/config.ru", command: puma}.start(t, between.URL)
	expectLogouts := func(path string, want int32) {
		r.expect("a transaction", path, "", nil, 204)
		if n := logouts.Swap(0); n != want {
			t.Errorf("POST %s: %d logouts, want %d", path, n, want)
		}
	}
	for _, path := range []string{"/save-again", "/reload", "/savepoint", "/two-instances", "/save-later"} {
		expectLogouts(path, 2)
		r.signIn("ann", "tulip")
	}
	expectLogouts("/rollback", 1)
	r.expect("a login after the rollback", "/me", r.signIn("ann", "tulip"), nil, 200)
}

func TestSymfony(t *testing.T) {
	t.Parallel()
	runRecipe(t, recipeProgram{passwords: true, file: "testdata/symfony/index.php", command: phpServer})
}

func puma(file, port string) []string {
	return []string{"/usr/bin/puma", "--environment", "production", "--bind", "tcp://127.0.0.1:" + port, file}
}

func phpServer(file, port string) []string {
	return []string{"/usr/bin/php", "-S", "127.0.0.1:" + port, file}
}

// recipeProgram is an application around one of the recipes of docs/guide/http.md.
type recipeProgram struct {
	file      string
	command   func(file, port string) []string
	passwords bool // it has /login, /password and /reset; otherwise /logout-everywhere
}

// recipe is a running recipeProgram.
type recipe struct {
	*application
	passwords bool
}

type form map[string]string

func runRecipe(t *testing.T, p recipeProgram) {
	t.Run("a node without a key", func(t *testing.T) {
		node := keylessNode(t)
		r := p.start(t, node.URL)
		r.badTokens()
		r.logouts()

		node.Kill()
		r.expect("the node is down", "/me", tokenOf("bob"), nil, 503)
		r.expect("the node is down", "/logout", tokenOf("bob"), nil, 503)
	})
	t.Run("failing writes", func(t *testing.T) { failingWrites(t, p) })
	if p.passwords {
		t.Run("logins in flight", func(t *testing.T) { loginsInFlight(t, p) })
	}
	t.Run("the sidecar of a cluster with a secret", func(t *testing.T) {
		m := harness.NewMachinesOnFreePorts(t)
		r := p.start(t, startSidecar(m))
		r.await(tokenOf("bob"), 200)
		r.logouts()

		// Such a node responds to plain HTTP with 400, which must not make clients discard their tokens.
		p.start(t, "http://"+m.APIAddr("n1")).expect("the sidecar is bypassed", "/me", tokenOf("bob"), nil, 503)

		m.Kill("n1", "n2", "n3")
		r.await(tokenOf("bob"), 503) // the verdict is unknown
	})
}

// badTokens checks that such tokens are rejected, and log nobody out, although the node cannot verify them.
func (r recipe) badTokens() {
	good := tokenOf("ann")
	unsigned := good[:strings.LastIndex(good, ".")+1]
	const algNone = "eyJhbGciOiJub25lIn0"
	now := time.Now()

	for what, token := range map[string]string{
		"no token":                   "",
		"a malformed token":          "x",
		"a forged signature":         unsigned + strings.Repeat("A", 43),
		"the algorithm none":         algNone + unsigned[strings.Index(unsigned, "."):],
		"a token that has expired":   tokenAt("ann", now.Add(-time.Hour), now.Add(-2*time.Minute)),
		"a token older than 90 days": tokenAt("ann", now.AddDate(0, 0, -92), now.Add(time.Hour)),
	} {
		for _, path := range []string{"/me", "/logout", r.everywhere()} {
			r.expect(what, path, token, form{"current": "tulip", "password": "rose"}, 401)
		}
	}
	r.expect("the token that was imitated", "/me", good, nil, 200)
}

// logouts checks that each kind of logout revokes its tokens and no others, and that the next login works at once.
func (r recipe) logouts() {
	phone, bob, laptop := tokenOf("ann"), r.signIn("bob", "daisy"), r.signIn("ann", "tulip")
	change := form{"current": "tulip", "password": "rose"}

	for _, token := range []string{tokenOf("ann"), laptop} {
		r.expect("an active token", "/logout", token, nil, 204)
		r.expect("after its logout", "/me", token, nil, 401)
		r.expect("after its logout", r.everywhere(), token, change, 401)
	}
	laptop = r.signIn("ann", "tulip")
	if r.passwords {
		r.expect("a wrong password", "/password", laptop, form{"current": "wrong", "password": "rose"}, 403)
	}
	r.expect("another device", "/me", phone, nil, 200)

	r.expect("an active token", r.everywhere(), laptop, change, 204)
	next := r.signIn("ann", "rose")
	r.expect("after a logout everywhere", "/me", laptop, nil, 401)
	r.expect("another device after a logout everywhere", "/me", phone, nil, 401)

	if r.passwords {
		r.expect("the old password", "/login", "", form{"username": "ann", "password": "tulip"}, 401)
		phone = tokenOf("ann")
		r.expect("a password reset", "/reset", "", nil, 204)
		r.signIn("ann", "tulip")
		r.expect("after a password reset", "/me", next, nil, 401)
		r.expect("another device after a password reset", "/me", phone, nil, 401)
	}
	r.expect("another user", "/me", bob, nil, 200)
}

// failingWrites checks that a failed logout is reported, and that a password change logs out before and after saving.
func failingWrites(t *testing.T, p recipeProgram) {
	node, err := url.Parse(keylessNode(t).URL)
	if err != nil {
		t.Fatal(err)
	}
	var allowed atomic.Int32 // how many more writes succeed
	proxy := httputil.NewSingleHostReverseProxy(node)
	between := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasSuffix(r.URL.Path, "/Check") && allowed.Add(-1) < 0 {
			http.Error(w, `{"code":"unavailable"}`, http.StatusServiceUnavailable)
			return
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(between.Close)

	r := p.start(t, between.URL)
	change := form{"current": "tulip", "password": "rose"}
	r.expect("the write fails", "/logout", tokenOf("ann"), nil, 503)
	r.expect("the write fails", r.everywhere(), tokenOf("ann"), change, 503)

	if p.passwords {
		token := r.signIn("ann", "tulip")
		allowed.Store(1)
		r.expect("the second write fails", "/password", token, change, 503)
		r.expect("after the first write", "/me", token, nil, 401)
		r.signIn("ann", "rose")
	}
}

// loginsInFlight checks that a new password revokes the tokens of the second after its save, and that only the last
// logout waits, also in the reset of two users.
func loginsInFlight(t *testing.T, p recipeProgram) {
	node, err := url.Parse(keylessNode(t).URL)
	if err != nil {
		t.Fatal(err)
	}
	var beforeSave, waits atomic.Int32
	saving := make(chan time.Time, 1)
	proxy := httputil.NewSingleHostReverseProxy(node)
	between := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body) // the node refuses a part of it
		r.Body = io.NopCloser(bytes.NewReader(body))
		if strings.HasSuffix(r.URL.Path, "/Logout") {
			if !bytes.Contains(body, []byte(`"noWait":true`)) {
				waits.Add(1)
			}
			if beforeSave.Add(-1) == 0 { // without a margin, the last cutoff would lie in the second of the save
				next := time.Now().Truncate(time.Second).Add(time.Second)
				time.Sleep(time.Until(next))
				saving <- next
			}
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(between.Close)

	r := p.start(t, between.URL)
	for path, users := range map[string]int32{"/password": 1, "/reset": 2} {
		beforeSave.Store(users)
		waits.Store(0)
		r.expect("a new password", path, r.signIn("ann", "tulip"), form{"current": "tulip", "password": "tulip"}, 204)
		signed := (<-saving).Add(time.Second)
		r.expect("a login in flight during "+path, "/me", tokenAt("ann", signed, signed.Add(time.Hour)), nil, 401)
		if n := waits.Load(); n != 1 {
			t.Errorf("POST %s: %d logouts wait for the next second, want 1", path, n)
		}
	}
}

func keylessNode(t *testing.T) *agentproc.Process {
	t.Helper()
	return harness.StartAgent(t, harness.NewNode(t, ""), nil, "--no-issuer", "--api-addr", "127.0.0.1:0")
}

// launch starts m.Program, and does not wait until it is ready.
func launch(m *harness.Machines, env []string, args ...string) *agentproc.Process {
	m.Helper()
	ctx, cancel := context.WithTimeout(m.Context(), harness.Patience)
	defer cancel()
	p, err := agentproc.Start(ctx, agentproc.Config{
		Args: append([]string{m.Program}, args...), Env: env, Dir: m.Home, Unready: true,
	})
	if err != nil {
		m.Fatal(err)
	}
	m.Cleanup(p.Kill)
	return p
}

// startSidecar starts three nodes with a cluster secret, and returns the address of their sidecar.
func startSidecar(m *harness.Machines) string {
	m.Helper()
	const secret = "--cluster-secret-file=cluster.secret"
	if err := os.WriteFile(m.Path("cluster.secret"), []byte(m.Must("secret", "new")), 0o600); err != nil {
		m.Fatal(err)
	}
	for _, name := range []string{"n1", "n2", "n3"} {
		m.Procs[name] = launch(m, m.Env(), "agent", "--no-issuer", secret, "--node-name", name, "--data-dir", name,
			"--join", strings.Join(m.Join, ","), "--api-addr", m.APIAddr(name), "--gossip-addr", m.GossipAddr(name))
	}

	harness.WritePublic(m.T, m.Path("revokd.url"), m.Must("url", secret, "--nodes", m.APIAddr("n1")))
	return launch(m, m.Env("REVOKD_URL_FILE=revokd.url"),
		"sidecar", "--no-issuer", "--api-addr", "127.0.0.1:0", "--max-staleness", "10s").URL
}

func (p recipeProgram) start(t *testing.T, address string) recipe {
	t.Helper()
	file, err := filepath.Abs(p.file)
	if err != nil {
		t.Fatal(err)
	}
	a := &application{T: t, framework: framework{command: p.command, env: []string{"JWT_SECRET=" + harness.ShopSecret}}}
	a.startProgram(file, address)
	return recipe{a, p.passwords}
}

// everywhere returns the route that revokes all tokens of the caller.
func (r recipe) everywhere() string {
	if r.passwords {
		return "/password"
	}
	return "/logout-everywhere"
}

// signIn returns a new token, which must work at once.
func (r recipe) signIn(name, password string) string {
	r.Helper()
	answer := struct{ Token string }{}
	if r.passwords {
		body := r.expect("a login", "/login", "", form{"username": name, "password": password}, 200)
		if err := json.Unmarshal([]byte(body), &answer); err != nil {
			r.Fatalf("POST /login: %v", err)
		}
	} else {
		answer.Token = tokenOf(name)
	}
	r.expect("a new login", "/me", answer.Token, nil, 200)
	return answer.Token
}

func tokenOf(name string) string { return tokenAt(name, time.Now(), time.Now().Add(time.Hour)) }

// tokenAt signs a token that all three applications accept.
func tokenAt(name string, issued, expires time.Time) string {
	id := map[string]int{"ann": 1, "bob": 2}[name]
	return harness.SignHS256(harness.ShopSecret, fmt.Sprintf(
		`{"iss":"shop","sub":"%d","scp":"user","username":%q,"jti":%q,"iat":%d,"exp":%d}`,
		id, name, rand.Text(), issued.Unix(), expires.Unix()))
}

func (r recipe) expect(what, path, token string, fields form, want int) (body string) {
	r.Helper()
	status, body := r.post(path, token, fields)
	if status != want {
		r.Fatalf("%s: POST %s: status %d, want %d", what, path, status, want)
	}
	return body
}

// await waits until a request with the token gets this status.
func (r recipe) await(token string, want int) {
	r.Helper()
	harness.WaitFor(r.T, fmt.Sprint("/me responds with ", want), func() error {
		if status, _ := r.post("/me", token, nil); status != want {
			return fmt.Errorf("status %d", status)
		}
		return nil
	})
}

func (r recipe) post(path, token string, fields form) (status int, body string) {
	r.Helper()
	text, _ := json.Marshal(fields) // strings always encode
	req, err := http.NewRequestWithContext(r.Context(), http.MethodPost, r.url+path, bytes.NewReader(text))
	if err != nil {
		r.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("Accept", "application/json")
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}

	res, err := (&http.Client{Timeout: harness.Patience}).Do(req)
	if err != nil {
		r.Fatal(err)
	}
	body, err = harness.ReadBody(res)
	if err != nil {
		r.Fatal(err)
	}
	return res.StatusCode, body
}
