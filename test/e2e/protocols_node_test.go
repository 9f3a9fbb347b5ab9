//go:build unix

package e2e_test

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"github.com/gomodule/redigo/redis"

	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/test/internal/harness"
)

// frontCallers has the credentials of three writers. "writer" may revoke everything, "narrow" only tokens of another
// issuer, and "former" is not in force.
type frontCallers struct {
	secrets map[string]string // by name
	file    string            // the text for --credentials
}

func newFrontCallers(t *testing.T) frontCallers {
	t.Helper()
	n, callers := harness.NewNode(t, ""), frontCallers{secrets: map[string]string{}, file: "tokens:\n"}
	for name, flags := range map[string][]string{"writer": nil, "narrow": {"--issuer", harness.KeylessIssuer}, "former": nil} {
		out := filepath.Join(n.Home, name)
		args := []string{"credentials", "new", "--name", name, "--role", "subscriber,writer", "--out", out}
		cmd := exec.Command(n.Program, append(args, flags...)...)
		cmd.Env = n.Env
		entry, err := cmd.Output()
		secret, unread := os.ReadFile(out)
		if err = cmp.Or(err, unread); err != nil {
			t.Fatal(err)
		}
		callers.secrets[name] = strings.TrimSpace(string(secret))
		if name != "former" {
			callers.file += string(entry)
		}
	}
	return callers
}

// frontNode is a node with all fronts, for one column of TestFronts.
type frontNode struct {
	*harness.Node
	frontCallers
	process        *agentproc.Process
	url, redisAddr string
	replicaURL     string // of "revokd gateway" or a sidecar; empty: there is none
	started        time.Time

	sidecars map[string]sidecar // by their credential; nil: the cells call the node
	column   string             // keeps the ids of columns apart that share the node
}

func startFrontNode(t *testing.T, callers frontCallers) *frontNode {
	t.Helper()
	n := &frontNode{Node: harness.NewNode(t, ""), frontCallers: callers, started: time.Now()}
	keys := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusServiceUnavailable)
	}))
	t.Cleanup(keys.Close)

	for name, text := range map[string]string{
		"key": harness.ProtocolKey, "credentials.yaml": callers.file, "writer.token": callers.secrets["writer"],
		"narrow.token": callers.secrets["narrow"],
		"issuers.json": fmt.Sprintf(`{"issuers": [
			{"issuer": %q, "secret_file": "key", "max_token_lifetime": "1h", "logout_address": %q},
			{"issuer": %q, "jwks_url": %q}]}`, harness.ProtocolIssuer, harness.LogoutAddress, harness.KeylessIssuer, keys.URL),
	} {
		if err := os.WriteFile(filepath.Join(n.Home, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	p := n.launch(t, "agent", "--credentials", "credentials.yaml", "--redis-addr", "127.0.0.1:0",
		"--node-name", "n1", "--data-dir", "data", "--audit-dir", "audit")
	n.process, n.url = p, p.URL
	harness.WaitFor(t, "the log has the address for Redis", func() error {
		m := regexp.MustCompile(`redis: listening: address=(\S+)`).FindStringSubmatch(p.Stderr())
		if m == nil {
			return fmt.Errorf("the log is %q", p.Stderr())
		}
		n.redisAddr = m[1]
		return nil
	})
	return n
}

// startReplica starts "revokd gateway". The replica has all earlier revocations when it is ready.
func (n *frontNode) startReplica(t *testing.T) {
	t.Helper()
	follow := strings.TrimPrefix(n.url, "http://")
	n.replicaURL = n.launch(t, "gateway", "--follow", follow, "--token-file", "writer.token").URL
}

// sidecar is a process of "revokd sidecar".
type sidecar struct {
	*agentproc.Process
	redisAddr string
}

// startSidecar starts a sidecar with one of the credentials.
func (n *frontNode) startSidecar(t *testing.T, credential string, flags ...string) sidecar {
	t.Helper()
	args := []string{"sidecar", "--follow", strings.TrimPrefix(n.url, "http://"), "--redis-addr", "127.0.0.1:0"}
	p := n.launch(t, append(append(args, "--token-file", credential+".token"), flags...)...)
	return sidecar{p, regexp.MustCompile(`Redis +(\S+)`).FindStringSubmatch(p.Stdout())[1]}
}

func (n *frontNode) launch(t *testing.T, args ...string) *agentproc.Process {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), harness.Patience)
	defer cancel()
	args = append(append([]string{n.Program}, args...), "--api-addr", "127.0.0.1:0", "--issuers", "issuers.json")
	p, err := agentproc.Start(ctx, agentproc.Config{Args: args, Env: n.Env, Dir: n.Home})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Kill)
	return p
}

// frontAuditLine has the members of a line of the audit that must not depend on the front, and the method.
type frontAuditLine struct {
	Event, Method, Outcome, Target, Rule, Error string
	Claims                                      []string
}

// audit returns the lines about writes and about refused callers.
func (n *frontNode) audit(t *testing.T) (lines []frontAuditLine) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(n.Home, "audit", "*.jsonl"))
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for text := range strings.Lines(string(b)) {
			var line frontAuditLine
			if err := json.Unmarshal([]byte(text), &line); err != nil {
				t.Fatalf("parsing the audit line %q: %v", text, err)
			}
			if line.Event == "write" || line.Event == "access" {
				lines = append(lines, line)
			}
		}
	}
	return lines
}

var (
	frontSeries = regexp.MustCompile(`\nrevokd_(checks|writes|api_refused)_total\{(.*)\} (\d+)`)
	frontLabel  = regexp.MustCompile(`(\w+)="([^"]*)"`)
)

// scrape returns counters by keys such as "node checks unknown keys". It adds up the series of all methods.
func (n *frontNode) scrape(t *testing.T) map[string]int {
	t.Helper()
	counters := map[string]int{}
	for process, base := range map[string]string{"node": n.url, "replica": n.replicaURL} {
		if base == "" {
			continue
		}
		res, body := frontRequest(t, http.MethodGet, base+"/metrics", "", "", "Bearer "+n.secrets["writer"])
		if res.StatusCode != http.StatusOK {
			t.Fatalf("GET /metrics of the %s = %s, want 200", process, res.Status)
		}
		for _, series := range frontSeries.FindAllStringSubmatch(body, -1) {
			l := map[string]string{}
			for _, label := range frontLabel.FindAllStringSubmatch(series[2], -1) {
				l[label[1]] = label[2]
			}
			key := fmt.Sprintln(process, series[1], l["verdict"]+l["outcome"]+l["kind"], l["cause"])
			value, _ := strconv.Atoi(series[3]) // the pattern has only digits
			counters[strings.TrimSpace(key)] += value
		}
	}
	return counters
}

// sign returns a token or a provider's message as the row sends it.
func (c *frontCell) sign(typ string, claims jwt.MapClaims) string {
	c.t.Helper()
	all := jwt.MapClaims{"iss": harness.ProtocolIssuer, "iat": fromStart(0)}
	maps.Copy(all, claims)
	for name, value := range all {
		switch value := value.(type) {
		case nil:
			delete(all, name)
		case fromStart:
			all[name] = c.started.Add(time.Duration(value)).Unix()
		}
	}

	method, key := jwt.SigningMethod(jwt.SigningMethodHS256), any([]byte(harness.ProtocolKey))
	switch {
	case c.in.forged:
		key = []byte("not " + harness.ProtocolKey)
	case all["iss"] == harness.KeylessIssuer:
		method, key = jwt.SigningMethodEdDSA, ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	}
	token := jwt.NewWithClaims(method, all)
	token.Header["typ"] = typ
	raw, err := token.SignedString(key)
	if err != nil {
		c.t.Fatal(err)
	}
	return strings.Replace(cmp.Or(c.in.text, "JWT"), "JWT", raw, 1)
}

// asHeader returns a value of Authorization. It adds the scheme unless the row has one.
func (c *frontCell) asHeader(text string) string {
	if c.in.needs&needsScheme != 0 {
		return text
	}
	return "Bearer " + text
}

// frontRequest sends a request on a new connection, because only those begin on the direct path for gateways.
func frontRequest(t *testing.T, method, address, contentType, body, authorization string) (*http.Response, string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, address, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	for name, value := range map[string]string{"Content-Type": contentType, "Authorization": authorization} {
		if value != "" {
			r.Header.Set(name, value)
		}
	}

	web := &http.Client{Transport: &http.Transport{DisableCompression: true}, Timeout: harness.Patience}
	defer web.CloseIdleConnections()
	res, err := web.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	if err != nil {
		t.Fatal(err)
	}
	return res, string(b)
}

// postForm sends a form to the node with the caller's credential.
func (c *frontCell) postForm(path string, form url.Values) (status int, body string) {
	c.t.Helper()
	res, body := frontRequest(c.t, http.MethodPost, c.url+path, harness.FormType, form.Encode(), "Bearer "+c.secret)
	return res.StatusCode, body
}

// command sends AUTH and then a command of Redis. The command is also sent if AUTH is refused.
func (c *frontCell) command(name string, args ...any) (any, error) {
	c.t.Helper()
	conn, err := redis.Dial("tcp", c.redisAddr, redis.DialReadTimeout(harness.Patience))
	if err != nil {
		c.t.Fatal(err)
	}
	defer conn.Close()
	if _, err := conn.Do("AUTH", c.secret); err != nil {
		if !strings.HasPrefix(err.Error(), "WRONGPASS") {
			c.t.Fatalf("AUTH = %v, want success or WRONGPASS", err)
		}
		c.expectAudit()
		c.expectCounters(nil, "checks", "writes")
		c.begin() // the refusal of AUTH is not that of the command
	}
	return conn.Do(name, args...)
}
