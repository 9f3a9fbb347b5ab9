//go:build long

package e2e_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/clock"
	"github.com/revokd/revokd/internal/pki"
	"github.com/revokd/revokd/internal/testkit/e2e"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// A node that was started with one flag grows to three, word for word as the handbook says. What
// was revoked before is revoked on all, also when the first node is gone as soon as there are
// voters.
func TestGrow(t *testing.T) {
	m := newMachines(t)
	for _, name := range []string{"n1", "n2", "n3"} { // each machine has a home
		if err := os.MkdirAll(m.path(name), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile(m.path("n1/secret.txt"), []byte("a secret of an application, 32 bytes and more"), 0o600); err != nil {
		t.Fatal(err)
	}
	env := func(name string) []string { return []string{"HOME=" + m.path(name), "PATH=" + os.Getenv("PATH")} }
	start := func(name string, c e2e.Config) *e2e.Process {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		c.Args, c.Dir = append([]string{m.program}, c.Args...), m.path(name)
		p, err := e2e.Start(ctx, c)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		t.Cleanup(p.Kill)
		m.procs[name] = p
		return p
	}

	// The default port may be taken on this machine, and the host has another name than n1.
	alone := start("n1", e2e.Config{Args: []string{"agent", "--jwt-secret-file", "secret.txt"}, Env: append(env("n1"), "REVOKD_API_ADDR=127.0.0.1:0", "REVOKD_NODE_NAME=n1")})
	api := revokdv1connect.NewRevocationServiceClient(h2c(t), alone.URL)
	const records = 400_000 // the others need seconds for them
	batch := &revokdv1.RevokeBatchRequest{}
	for i := range records {
		batch.Items = append(batch.Items, &revokdv1.RevokeRequest{
			Target: &revokdv1.RevokeRequest_Match{Match: &revokdv1.Match{Claims: map[string]string{"jti": fmt.Sprint("old-", i)}}}, ExpiresAt: inAnHour(),
		})
		if len(batch.Items) == 1000 {
			if _, err := api.RevokeBatch(t.Context(), connect.NewRequest(batch)); err != nil {
				t.Fatal(err)
			}
			batch.Items = nil
		}
	}
	alone.Kill()

	lines := manual(t, "cluster.md", "One node becomes three")
	if len(lines) != 5 {
		t.Fatalf("%d lines", len(lines))
	}
	var first e2e.Config
	here := strings.NewReplacer("10.0.0.", m.net, "~", m.path("n1"), "/etc/revokd", "etc")
	for _, line := range lines {
		words := strings.Fields(here.Replace(line))
		switch {
		case words[0] == "scp":
			for _, name := range []string{"n2", "n3"} {
				if err := os.CopyFS(m.path(name+"/etc"), os.DirFS(m.path("n1/cluster/nodes/"+name))); err != nil {
					t.Fatal(err)
				}
			}
		case words[1] == "agent" && strings.Contains(line, "/nodes/n1/"):
			first = e2e.Config{Args: words[1:], Env: env("n1"), Unready: true}
			start("n1", first)
		case words[1] == "agent":
			start("n2", e2e.Config{Args: words[1:], Env: env("n2"), Unready: true})
			start("n3", e2e.Config{Args: words[1:], Env: env("n3"), Unready: true})
		case words[1] == "setup":
			m.on("n1", nil, words[1:]...)
		default:
			m.until("there are voters", func() error {
				if !strings.Contains(m.procs["n2"].Stderr()+m.procs["n3"].Stderr(), "voters: number=1") {
					return errors.New("nothing is logged")
				}
				return nil
			})
			m.kill("n1")
			m.hold(records, "n2", "n3")
			start("n1", first)
			m.until("all three vote", func() error {
				if out := m.on("n1", words[:1], words[2:]...); !strings.Contains(out, ": n1, n2, n3;") {
					return fmt.Errorf("%s", out)
				}
				return nil
			})
		}
	}
}

// A gossip key that was installed while a node was away reaches the node when it is back, and can
// be used. One that was removed meanwhile stays away.
func TestGossipKeyWhileAway(t *testing.T) {
	m := newMachines(t)
	names := []string{"n1", "n2", "n3"}
	setup := []string{"setup", "--out", "three"}
	for _, name := range names {
		setup = append(setup, "--node", name+"="+m.at(name))
	}
	m.must(setup...)
	config := func(name string) string { return m.path("three/nodes/" + name + "/config.yaml") }
	start := func(name string) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		p, err := e2e.Start(ctx, e2e.Config{Args: []string{m.program, "agent", "--config", config(name), "--data-dir", m.path(name)}, Env: m.env(), Dir: m.home, Unready: true})
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		t.Cleanup(p.Kill)
		m.procs[name] = p
	}
	for _, name := range names {
		start(name)
	}
	at := []string{"REVOKD_CONFIG=" + config("n1")}
	// rings returns the ids of the keys of each node, the one in use first.
	rings := func(args ...string) map[string][]string {
		t.Helper()
		args = append([]string{"keys"}, args...)
		var answer struct {
			Nodes []struct {
				Node string
				Ids  []string
			}
		}
		out, _ := m.command("n1", at, append(args, "--output", "json")...).Output() // the exit code is 1 while a node does not answer
		if err := json.Unmarshal(out, &answer); err != nil {
			t.Fatalf("revokd %q: %v\n%s", args, err, out)
		}
		ids := map[string][]string{}
		for _, n := range answer.Nodes {
			ids[n.Node] = n.Ids
		}
		return ids
	}
	vote := func() error {
		if out := m.on("n1", at, "voters"); !strings.Contains(out, ": n1, n2, n3;") {
			return errors.New(out)
		}
		return nil
	}
	m.until("all three vote", vote)
	first := rings("list")["n1"][0]
	m.kill("n3")
	m.until("n3 is dead", func() error {
		if out := m.on("n1", at, "members"); !strings.Contains(out, "dead") {
			return errors.New(out)
		}
		return nil
	})
	second := rings("install")["n1"][1]
	start("n3")
	m.until("n3 is back", func() error {
		if out := m.on("n1", at, "members"); strings.Contains(out, "dead") {
			return errors.New(out)
		}
		return nil
	})
	m.until("n3 has the other key", func() error {
		if ids := rings("list"); !slices.Equal(ids["n3"], []string{first, second}) {
			return fmt.Errorf("%v", ids)
		}
		return nil
	})
	rings("use", second)
	rings("remove", first)

	// As a node has it that was away while the key was removed.
	key, _, _ := strings.Cut(read(t, m.path("three/nodes/n3/gossip.key")), "\n")
	m.on("n3", []string{"REVOKD_CONFIG=" + config("n3")}, "keys", "install", "--local", "--key", key)
	m.kill("n2")
	start("n2")
	m.until("all three vote", vote)
	for end := time.Now().Add(25 * time.Second); time.Now().Before(end); time.Sleep(time.Second) { // longer than it took the other key
		if ids := rings("list"); len(ids["n1"]) != 1 || len(ids["n2"]) > 1 {
			t.Fatalf("a key that was removed is back: %v", ids)
		}
	}
}

// on runs a command on a machine to its end.
func (m *machines) on(name string, env []string, args ...string) string {
	m.Helper()
	out, err := m.command(name, env, args...).CombinedOutput()
	if err != nil {
		m.Fatalf("on %s: revokd %s: %v\n%s", name, strings.Join(args, " "), err, out)
	}
	return string(out)
}

func (m *machines) command(name string, env []string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(m.Context(), m.program, args...)
	cmd.Dir, cmd.Env = m.path(name), append([]string{"HOME=" + m.path(name), "PATH=" + os.Getenv("PATH")}, env...)
	return cmd
}

// hold fails unless nodes call all the tokens revoked that the first one revoked alone.
func (m *machines) hold(records int, names ...string) {
	m.Helper()
	source, err := pki.Load(pki.Config{
		CA: m.path("n1/cluster/admin/ca.crt"), Cert: m.path("n1/cluster/admin/admin.crt"), Key: m.path("n1/cluster/admin/admin.key"), Clock: clock.System(),
	})
	if err != nil {
		m.Fatal(err)
	}
	now := time.Now().Unix()
	for _, name := range names {
		api := revokdv1connect.NewRevocationServiceClient(httpsClient(m.T, source.ClientConfig(name)), m.procs[name].URL)
		m.until(name+" answers", func() error { return checks(m.Context(), api, "good", revokdv1.Verdict_VERDICT_ACTIVE) })
		for from := 0; from < records; from += 1000 {
			batch := &revokdv1.CheckBatchRequest{}
			for i := range 1000 {
				payload := fmt.Appendf(nil, `{"sub":"s","jti":"old-%d","iat":%d,"exp":%d}`, from+i, now, now+3600)
				batch.Items = append(batch.Items, &revokdv1.CheckRequest{Subject: &revokdv1.CheckRequest_Payload{Payload: payload}})
			}
			res, err := api.CheckBatch(m.Context(), connect.NewRequest(batch))
			if err != nil {
				m.Fatal(err)
			}
			for i, r := range res.Msg.GetResults() {
				if r.GetResponse().GetVerdict() != revokdv1.Verdict_VERDICT_REVOKED {
					m.Fatalf("%s: old-%d: %v\n%s", name, from+i, r, m.procs[name].Stderr())
				}
			}
		}
	}
}
