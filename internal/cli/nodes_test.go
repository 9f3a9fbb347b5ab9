package cli

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/cli/agentcmd"
	"github.com/revokd/revokd/internal/cli/cmdutil"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// faultyNode counts the writes that reach it. Its fault is "down", "frozen", "starting", "slow", the kind of error
// with which it refuses writes, or "" for a healthy node.
type faultyNode struct {
	revokdv1connect.UnimplementedRevocationServiceHandler
	fault  string
	addr   string
	writes atomic.Int32
}

func newFaultyNode(t *testing.T, fault string) *faultyNode {
	n, mux := &faultyNode{fault: fault}, http.NewServeMux()
	mux.Handle(revokdv1connect.NewRevocationServiceHandler(n))
	mux.HandleFunc("/readyz", func(w http.ResponseWriter, r *http.Request) {
		switch fault {
		case "frozen":
			<-r.Context().Done()
		case "starting":
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	})

	if fault == "down" {
		n.addr = "127.0.0.1:1"
		return n
	}
	s := httptest.NewUnstartedServer(mux)
	s.Config.Protocols = new(http.Protocols)
	s.Config.Protocols.SetUnencryptedHTTP2(true)
	s.Start()
	t.Cleanup(s.Close)
	n.addr = s.Listener.Addr().String()
	return n
}

func (n *faultyNode) Block(
	context.Context, *connect.Request[revokdv1.BlockRequest],
) (*connect.Response[revokdv1.RevokeResponse], error) {
	n.writes.Add(1)
	if n.fault == "slow" {
		time.Sleep(replication.LeaseWait) // as for a replica that was killed
	}
	if n.fault == "" || n.fault == "slow" {
		return connect.NewResponse(&revokdv1.RevokeResponse{}), nil
	}
	refused := connect.NewError(connect.CodeUnavailable, errors.New(n.fault))
	if detail, err := connect.NewErrorDetail(&revokdv1.ErrorDetail{Kind: n.fault}); err == nil {
		refused.AddDetail(detail)
	}
	return nil, refused
}

// runCombined runs a command line in this process with env, and returns stdout and stderr combined.
func runCombined(env []string, args ...string) (code int, output string) {
	var out bytes.Buffer
	return Run(args, &cmdutil.Env{Stdin: strings.NewReader(""), Stdout: &out, Stderr: &out, Environ: env}), out.String()
}

// A write goes to the second node if the first is not ready, has surely not executed it, or has a failed disk.
func TestWriteFailsOverToHealthyNode(t *testing.T) {
	// With the first three faults, the node fails its readiness probe. With the others it passes the probe, and then
	// refuses the write with an error of that kind.
	for _, fault := range []string{"down", "frozen", "starting", "not_ready", "clock", "disk"} {
		bad, good := newFaultyNode(t, fault), newFaultyNode(t, "")
		code, out := runCombined([]string{"REVOKD_URL=http://" + bad.addr + "," + good.addr}, "block", "--user", "1")
		if code != cmdutil.ExitOK || good.writes.Load() != 1 {
			t.Errorf("revokd block, first node %s: exit code %d, %d writes on the second; want 0 and 1: %s",
				fault, code, good.writes.Load(), out)
		}
	}
}

// After an error that leaves open whether the write was executed, all retries go to the same node.
func TestPossiblyExecutedWriteIsRetriedOnSameNode(t *testing.T) {
	t.Parallel() // it waits for the retries
	// Both nodes refuse writes with an error of the kind "audit", which does not rule out that the write was executed.
	a, b := newFaultyNode(t, "audit"), newFaultyNode(t, "audit")
	code, out := runCombined([]string{"REVOKD_URL=http://" + a.addr + "," + b.addr}, "block", "--user", "1")
	one, other := a.writes.Load(), b.writes.Load()
	retried, usedBothNodes := one+other >= 2, min(one, other) != 0
	if code != cmdutil.ExitError || !retried || usedBothNodes {
		t.Errorf("revokd block: exit code %d, %d and %d writes; want 1, and retries on one node only: %s",
			code, one, other, out)
	}
}

// A write that waits out a lease is not sent again, because another node would pick a later cutoff.
func TestWriteThatWaitsForLeaseIsSentOnce(t *testing.T) {
	t.Parallel()
	a, b := newFaultyNode(t, "slow"), newFaultyNode(t, "slow")
	code, out := runCombined([]string{"REVOKD_URL=http://" + a.addr + "," + b.addr}, "block", "--user", "1")
	if writes := a.writes.Load() + b.writes.Load(); code != cmdutil.ExitOK || writes != 1 {
		t.Errorf("revokd block: exit code %d, %d writes; want 0 and 1: %s", code, writes, out)
	}
}

// Both the admin's config.yaml and the applications' URL from "revokd setup" name all nodes.
func TestSetupListsAllNodesInClientSettings(t *testing.T) {
	// Setup must succeed without printing the bearer token (rvk_...) that it puts into the URL file.
	dir := filepath.Join(t.TempDir(), "cluster")
	code, out := runCombined(nil, "setup", "--out", dir, "--node", "a=127.0.0.1", "--node", "b=::1", "--node", "c")
	url, err := os.ReadFile(filepath.Join(dir, "app", "revokd.url"))
	if code != cmdutil.ExitOK || err != nil || strings.Contains(out, "rvk_") {
		t.Fatalf("revokd setup: exit code %d, %s, %v; want 0, revokd.url, and no token in the output", code, out, err)
	}

	// Read each of the two files as a client command would.
	config := filepath.Join(dir, "admin", "config.yaml")
	for _, env := range []string{"REVOKD_CONFIG=" + config, "REVOKD_URL=" + string(url)} {
		u, err := (&cmdutil.Env{Environ: []string{env}, ReadLocalAgent: agentcmd.ReadLocalAgent}).ClusterURL(nil)
		if err != nil {
			t.Fatal(err)
		}
		got := ""
		for _, addr := range u.Addrs {
			got += u.Scheme() + "://" + addr + " "
		}
		if got != "https://127.0.0.1:7950 https://[::1]:7950 https://c:7950 " {
			t.Errorf("ClusterURL() with %.13s has %s, want all three nodes with https", env, got)
		}
	}
}

// With several nodes in REVOKD_URL, a command that changes only one node needs --addr, and --addr picks the node.
func TestAddrSelectsOneOfSeveralNodes(t *testing.T) {
	a, b := newFaultyNode(t, ""), newFaultyNode(t, "")
	env := []string{"REVOKD_URL=http://" + a.addr + "," + b.addr}
	// With --local, "keys use" changes only the node that gets the call.
	code, out := runCombined(env, "keys", "use", "0123abcd", "--local")
	if code != cmdutil.ExitUsage || !strings.Contains(out, "--addr: missing") {
		t.Errorf("revokd keys use --local: exit code %d, %s; want 2 and \"--addr: missing\"", code, out)
	}

	// With --addr, a write goes to the second node although the first is healthy.
	if code, out := runCombined(env, "block", "--user", "1", "--addr", b.addr); code != cmdutil.ExitOK ||
		b.writes.Load() != 1 {
		t.Errorf("revokd block --addr: exit code %d, %d writes there; want 0 and 1: %s", code, b.writes.Load(), out)
	}
}

// A command takes its default address and CA from the agent's settings in its environment, if these can be read.
func TestCommandsDefaultToLocalAgent(t *testing.T) {
	dir := t.TempDir()
	write := func(name, text string) string {
		t.Helper()
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	config := write("config.yaml", "api-addr: 10.0.0.1:7000\ntls-ca: ca.crt\ntls-cert: n1.crt\ntls-key: n1.key\n")
	ca := filepath.Join(dir, "ca.crt")

	for _, x := range []struct{ env, addr, wantURL, wantCA string }{
		{wantURL: cmdutil.DefaultAddr},
		{env: "REVOKD_CONFIG=" + config, wantURL: "https://10.0.0.1:7000", wantCA: ca},
		// --addr replaces the address, but not the CA.
		{env: "REVOKD_CONFIG=" + config, addr: "10.0.0.2:7000", wantURL: "https://10.0.0.2:7000", wantCA: ca},
		{env: "REVOKD_CONFIG=" + config, addr: "http://127.0.0.1:1", wantURL: "http://127.0.0.1:1", wantCA: ca},
		// A missing or invalid file is ignored.
		{env: "REVOKD_CONFIG=" + filepath.Join(dir, "none.yaml"), wantURL: cmdutil.DefaultAddr},
		{
			env:     "REVOKD_CONFIG=" + write("wrong.yaml", "api-addr: 10.0.0.1:7000\nno-such: 1\n"),
			wantURL: cmdutil.DefaultAddr,
		},
		// An agent that listens on all interfaces is called on loopback. Port 0 does not tell where it listens.
		{env: "REVOKD_API_ADDR=0.0.0.0:7001", wantURL: "http://127.0.0.1:7001"},
		{env: "REVOKD_API_ADDR=:7001", wantURL: "http://127.0.0.1:7001"},
		{env: "REVOKD_API_ADDR=127.0.0.1:0", wantURL: cmdutil.DefaultAddr},
	} {
		c := &cmdutil.Env{Environ: []string{x.env}, Addr: x.addr, ReadLocalAgent: agentcmd.ReadLocalAgent}
		if got, err := c.BaseURL(); got != x.wantURL || err != nil || c.TLSConfig(nil).CA != x.wantCA {
			t.Errorf("BaseURL() with %s, --addr %q = %s, CA %s, %v; want %s, CA %s",
				x.env, x.addr, got, c.TLSConfig(nil).CA, err, x.wantURL, x.wantCA)
		}
	}
}
