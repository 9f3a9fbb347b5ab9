//go:build long

package frameworks_test

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/test/internal/harness"
)

// The guide's Flask program keeps working without a restart or a new address, while its node grows to three, a sidecar
// takes the node's place, and each node is killed in turn.
func TestFrameworksOutliveNodes(t *testing.T) {
	t.Parallel()
	harness.WithAndWithoutKey(t, outliveNodes)
}

func outliveNodes(t *testing.T, keyless bool) {
	m := harness.NewMachines(t)
	a := &application{T: t, framework: frameworks("")[0], seen: map[string]bool{}}
	a.keyless = keyless
	if err := os.MkdirAll(m.Path("home"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(m.Path("home/secret.txt"), []byte(a.secrets[0]), 0o600); err != nil {
		t.Fatal(err)
	}

	// words splits a command of the manual, with the flag for a node with or without a key, as deploy.md says.
	words := func(command string) []string {
		t.Helper()
		command = strings.Replace(command, "--no-issuer", "--jwt-secret-file secret.txt", 1)
		if keyless {
			command = harness.Rewrite(t, command, "--jwt-secret-file secret.txt", "--no-issuer")
		}
		return strings.Fields(command)
	}
	admin := []string{"REVOKD_CONFIG=cluster/admin/config.yaml"}
	expectNoKey := func(name string, env []string) {
		t.Helper()
		token := a.tokenOfBob(time.Now(), time.Now().Add(time.Hour))
		cmd := m.CommandOn("home", env, "check", token, "--addr", m.Procs[name].URL)
		out, _ := cmd.CombinedOutput() // the exit code is compared
		harness.ExpectNoKey(t, name, cmd.ProcessState.ExitCode(), string(out))
	}
	start := func(name string, unready bool, env []string, args ...string) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), harness.Patience)
		defer cancel()
		cmd := m.CommandOn("home", env, args...)
		p, err := agentproc.Start(ctx, agentproc.Config{Args: cmd.Args, Env: cmd.Env, Dir: cmd.Dir, Unready: unready})
		if err != nil {
			t.Fatalf("starting %s: %v", name, err)
		}
		t.Cleanup(p.Kill)
		m.Procs[name] = p
	}
	startNode := func(name string) {
		t.Helper()
		start(name, true, nil, "agent", "--config", "cluster/nodes/"+name+"/config.yaml")
	}
	healthy := func() {
		t.Helper()
		m.Until("all three vote and are ready", func() error {
			for _, name := range []string{"n1", "n2", "n3"} {
				for command, want := range map[string]string{"voters": ": n1, n2, n3;", "health": ""} {
					out, err := m.CommandOn("home", admin, command, "--addr", m.Procs[name].URL).CombinedOutput()
					if err != nil || !strings.Contains(string(out), want) {
						return fmt.Errorf("%s: %s", name, out)
					}
				}
			}
			return nil
		})
	}

	// The default port may be taken on this machine, and the host has another name than n1.
	address := "REVOKD_API_ADDR=127.0.0.1:" + freePort(t)
	start("n1", false, []string{address, "REVOKD_NODE_NAME=n1"}, words("agent --jwt-secret-file secret.txt")...)
	a.startProgram(a.file(t), m.Procs["n1"].URL)

	stays := &device{what: "bob's laptop", name: "bob", password: "daisy"}
	left := &device{what: "bob's phone", name: "bob", password: "daisy"}
	ann := &device{what: "ann", name: "ann", password: "tulip"}
	a.devices = []*device{stays, left, ann}
	for _, d := range a.devices {
		a.login(d)
	}
	a.do(left, http.MethodPost, "/logout")
	left.out = true
	a.checkDevices("a logout at the lone node")
	if keyless {
		expectNoKey("n1", nil)
	}

	// Grow to three nodes. A sidecar takes over the address that the program uses.
	here := strings.NewReplacer("10.0.0.", m.Net, "~", m.Path("home"))
	setup := harness.ManualCommands(t, "certificates.md", "One node becomes three")[0]
	m.MustOn("home", nil, words(here.Replace(setup))[1:]...)
	m.Kill("n1")
	for _, name := range []string{"n1", "n2", "n3"} {
		startNode(name)
	}
	sidecar := words(harness.ManualCommands(t, "deploy.md", "Run a sidecar")[0])
	url := strings.Replace(sidecar[0], "=", "=cluster/app/", 1) // where setup has put the file
	start("sidecar", false, []string{address, url}, sidecar[2:]...)
	a.awaitRecovery()
	a.checkDevices("the move to a cluster")
	if keyless {
		healthy()
		expectNoKey("sidecar", nil)
		for _, name := range []string{"n1", "n2", "n3"} {
			expectNoKey(name, admin)
		}
	}

	requests := a.keepAsking(map[string]int{stays.access: http.StatusOK, left.access: http.StatusUnauthorized})
	var slowest time.Duration
	for i, name := range []string{"n1", "n2", "n3"} {
		healthy()
		m.Kill(name)
		began := time.Now()
		a.do(ann, http.MethodPost, []string{"/logout", "/logout-everywhere"}[i%2])
		slowest, ann.out = max(slowest, time.Since(began)), true
		a.checkDevices("a logout without " + name)
		a.loginAgain(ann)
		startNode(name)
	}
	t.Logf("%d requests in the background had the right answer; the slowest logout took %s", requests(), slowest)
}

// keepAsking sends requests with these tokens, and compares the status of each. stop returns their number.
func (a *application) keepAsking(want map[string]int) (stop func() int) {
	ctx, cancel := context.WithCancel(a.Context())
	done, n := make(chan struct{}), 0
	go func() {
		defer close(done)
		for ctx.Err() == nil {
			for token, status := range want {
				req, _ := http.NewRequestWithContext(ctx, http.MethodGet, a.url+"/me", nil) // the address is valid
				req.Header.Set("Authorization", "Bearer "+token)
				res, err := http.DefaultClient.Do(req)
				if err == nil {
					_ = res.Body.Close()
					if res.StatusCode != status {
						err = fmt.Errorf("status %d, want %d", res.StatusCode, status)
					}
					n++
				}
				if err != nil && ctx.Err() == nil {
					a.Errorf("a request in the background: %v", err)
					return
				}
			}
			time.Sleep(10 * time.Millisecond) // between requests: leaves the processor to the nodes
		}
	}()

	stop = func() int { cancel(); <-done; return n }
	a.Cleanup(func() { stop() })
	return stop
}
