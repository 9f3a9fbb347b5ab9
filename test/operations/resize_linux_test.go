//go:build long

package operations_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/testkit/agentproc"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
	"github.com/revokd/revokd/test/internal/harness"
)

// A single node grows to three with the commands of the manual. The new nodes have all earlier revocations, even if
// the first node is killed as soon as the list of voters exists.
func TestGrow(t *testing.T) {
	m := harness.NewMachines(t)
	for _, name := range []string{"n1", "n2", "n3"} { // each machine has a home
		if err := os.MkdirAll(m.Path(name), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile(m.Path("n1/secret.txt"), []byte("a secret of an application, 32 bytes and more"), 0o600); err != nil {
		t.Fatal(err)
	}

	env := func(name string) []string { return []string{"HOME=" + m.Path(name), "PATH=" + os.Getenv("PATH")} }
	start := func(name string, c agentproc.Config) *agentproc.Process {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), harness.Patience)
		defer cancel()
		c.Args, c.Dir = append([]string{m.Program}, c.Args...), m.Path(name)
		p, err := agentproc.Start(ctx, c)
		if err != nil {
			t.Fatalf("starting %s: %v", name, err)
		}
		t.Cleanup(p.Kill)
		m.Procs[name] = p
		return p
	}

	// The default port may be taken on this machine, and the host has another name than n1.
	alone := start("n1", agentproc.Config{Args: []string{"agent", "--jwt-secret-file", "secret.txt"}, Env: append(env("n1"), "REVOKD_API_ADDR=127.0.0.1:0", "REVOKD_NODE_NAME=n1")})
	api := revokdv1connect.NewRevocationServiceClient(harness.H2C(t), alone.URL)
	const records = 400_000 // so many that copying them takes seconds
	batch := &revokdv1.RevokeBatchRequest{}
	for i := range records {
		batch.Items = append(batch.Items, &revokdv1.RevokeRequest{
			Target: &revokdv1.RevokeRequest_Match{Match: &revokdv1.Match{Claims: map[string]string{"jti": fmt.Sprint("old-", i)}}}, ExpiresAt: harness.InAnHour(),
		})
		if len(batch.Items) == 1000 {
			if _, err := api.RevokeBatch(t.Context(), connect.NewRequest(batch)); err != nil {
				t.Fatal(err)
			}
			batch.Items = nil
		}
	}
	alone.Kill()

	lines := harness.ManualCommands(t, "certificates.md", "One node becomes three")
	if len(lines) != 5 {
		t.Fatalf("the section of the manual has %d commands, want 5", len(lines))
	}
	var first agentproc.Config
	here := strings.NewReplacer("10.0.0.", m.Net, "~", m.Path("n1"), "/etc/revokd", "etc")
	for _, line := range lines {
		words := strings.Fields(here.Replace(line))
		switch {
		case words[0] == "scp":
			for _, name := range []string{"n2", "n3"} {
				if err := os.CopyFS(m.Path(name+"/etc"), os.DirFS(m.Path("n1/cluster/nodes/"+name))); err != nil {
					t.Fatal(err)
				}
			}
		case words[1] == "agent" && strings.Contains(line, "/nodes/n1/"):
			first = agentproc.Config{Args: words[1:], Env: env("n1"), Unready: true}
			start("n1", first)
		case words[1] == "agent":
			start("n2", agentproc.Config{Args: words[1:], Env: env("n2"), Unready: true})
			start("n3", agentproc.Config{Args: words[1:], Env: env("n3"), Unready: true})
		case words[1] == "setup":
			m.MustOn("n1", nil, words[1:]...)
		default:
			m.Until("there are voters", func() error {
				if !strings.Contains(m.Procs["n2"].Stderr()+m.Procs["n3"].Stderr(), "voters: number=1") {
					return errors.New("nothing is logged")
				}
				return nil
			})
			m.Kill("n1")
			expectHeld(m, records, "n2", "n3")
			start("n1", first)
			m.Until("all three vote", func() error {
				if out := m.MustOn("n1", words[:1], words[2:]...); !strings.Contains(out, ": n1, n2, n3;") {
					return fmt.Errorf("%s", out)
				}
				return nil
			})
		}
	}
}

// A gossip key that was installed while a node was down reaches the node when it returns, and can be used. A removed
// key does not spread again from a node that still has it.
func TestGossipKeyWhileAway(t *testing.T) {
	m := harness.NewMachines(t)
	names := []string{"n1", "n2", "n3"}
	setup := []string{"setup", "--out", "three"}
	for _, name := range names {
		setup = append(setup, "--node", name+"="+m.At(name))
	}
	m.Must(setup...)

	config := func(name string) string { return m.Path("three/nodes/" + name + "/config.yaml") }
	start := func(name string) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), harness.Patience)
		defer cancel()
		p, err := agentproc.Start(ctx, agentproc.Config{Args: []string{m.Program, "agent", "--config", config(name), "--data-dir", m.Path(name)}, Env: m.Env(), Dir: m.Home, Unready: true})
		if err != nil {
			t.Fatalf("starting %s: %v", name, err)
		}
		t.Cleanup(p.Kill)
		m.Procs[name] = p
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
		out, _ := m.CommandOn("n1", at, append(args, "--output", "json")...).Output() // the exit code is 1 while a node does not answer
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
		if out := m.MustOn("n1", at, "voters"); !strings.Contains(out, ": n1, n2, n3;") {
			return errors.New(out)
		}
		return nil
	}
	m.Until("all three vote", vote)

	// Install a second key while n3 is down.
	first := rings("list")["n1"][0]
	m.Kill("n3")
	m.Until("n3 is dead", func() error {
		if out := m.MustOn("n1", at, "members"); !strings.Contains(out, "dead") {
			return errors.New(out)
		}
		return nil
	})
	second := rings("install")["n1"][1]
	start("n3")
	m.Until("n3 is back", func() error {
		if out := m.MustOn("n1", at, "members"); strings.Contains(out, "dead") {
			return errors.New(out)
		}
		return nil
	})
	m.Until("n3 has the other key", func() error {
		if ids := rings("list"); !slices.Equal(ids["n3"], []string{first, second}) {
			return fmt.Errorf("keys list = %v, want both keys on n3", ids)
		}
		return nil
	})
	rings("use", second)
	rings("remove", first)

	// Give n3 the first key again, as if it had been down during the removal.
	key, _, _ := strings.Cut(harness.ReadFile(t, m.Path("three/nodes/n3/gossip.key")), "\n")
	m.MustOn("n3", []string{"REVOKD_CONFIG=" + config("n3")}, "keys", "install", "--local", "--key", key)
	m.Kill("n2")
	start("n2")
	m.Until("all three vote", vote)

	// Watch for longer than the second key took to spread.
	for end := time.Now().Add(25 * time.Second); time.Now().Before(end); time.Sleep(time.Second) {
		if ids := rings("list"); len(ids["n1"]) != 1 || len(ids["n2"]) > 1 {
			t.Fatalf("keys list = %v, want n1 and n2 without the removed key", ids)
		}
	}
}

// expectHeld checks that the named nodes have all the revocations that n1 stored as a single node.
func expectHeld(m *harness.Machines, records int, names ...string) {
	m.Helper()
	source, err := pki.Load(pki.Config{
		CA: m.Path("n1/cluster/admin/ca.crt"), Cert: m.Path("n1/cluster/admin/admin.crt"), Key: m.Path("n1/cluster/admin/admin.key"), Clock: clock.System(),
	})
	if err != nil {
		m.Fatal(err)
	}

	now := time.Now().Unix()
	for _, name := range names {
		api := revokdv1connect.NewRevocationServiceClient(harness.HTTPSClient(m.T, source.ClientConfig(name)), m.Procs[name].URL)
		m.Until(name+" answers", func() error { return harness.ExpectVerdict(m.Context(), api, "good", revokdv1.Verdict_VERDICT_ACTIVE) })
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
					m.Fatalf("check of old-%d at %s = %v, want revoked\n%s", from+i, name, r, m.Procs[name].Stderr())
				}
			}
		}
	}
}
