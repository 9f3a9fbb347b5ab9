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

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/cli/agentcmd"
	"github.com/revokd/revokd/internal/cli/cmdutil"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// standInNode counts the writes that reach it, and has one fault.
type standInNode struct {
	revokdv1connect.UnimplementedRevocationServiceHandler
	fault  string
	addr   string
	writes atomic.Int32
}

func newStandInNode(t *testing.T, fault string) *standInNode {
	n, mux := &standInNode{fault: fault}, http.NewServeMux()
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

func (n *standInNode) Block(
	context.Context, *connect.Request[revokdv1.BlockRequest],
) (*connect.Response[revokdv1.RevokeResponse], error) {
	n.writes.Add(1)
	if n.fault == "" {
		return connect.NewResponse(&revokdv1.RevokeResponse{}), nil
	}
	refused := connect.NewError(connect.CodeUnavailable, errors.New(n.fault))
	if detail, err := connect.NewErrorDetail(&revokdv1.ErrorDetail{Kind: n.fault}); err == nil {
		refused.AddDetail(detail)
	}
	return nil, refused
}

func commandWith(env []string, args ...string) (code int, output string) {
	var out bytes.Buffer
	return Run(args, &cmdutil.Env{Stdin: strings.NewReader(""), Stdout: &out, Stderr: &out, Environ: env}), out.String()
}

// A write goes to a node that is ready, and to another one only if the first has surely not carried it out, or if
// its disk has failed.
func TestCommandsUseEveryNode(t *testing.T) {
	for _, fault := range []string{"down", "frozen", "starting", "not_ready", "clock", "disk"} {
		bad, good := newStandInNode(t, fault), newStandInNode(t, "")
		code, out := commandWith([]string{"REVOKD_URL=http://" + bad.addr + "," + good.addr}, "block", "--user", "1")
		if code != cmdutil.ExitOK || good.writes.Load() != 1 {
			t.Errorf("the first node is %s: exit code %d, %d writes: %s", fault, code, good.writes.Load(), out)
		}
	}
}

func TestCommandsDoNotRepeatAWriteElsewhere(t *testing.T) {
	t.Parallel() // it waits for the retries
	a, b := newStandInNode(t, "audit"), newStandInNode(t, "audit")
	code, out := commandWith([]string{"REVOKD_URL=http://" + a.addr + "," + b.addr}, "block", "--user", "1")
	if one, other := a.writes.Load(), b.writes.Load(); code != cmdutil.ExitError || min(one, other) != 0 || one+other < 2 {
		t.Errorf("exit code %d, %d and %d writes: %s", code, one, other, out)
	}
}

func TestCommandsUseEveryNodeOfSetup(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "cluster")
	code, out := commandWith(nil, "setup", "--out", dir, "--node", "a=127.0.0.1", "--node", "b=::1", "--node", "c")
	url, err := os.ReadFile(filepath.Join(dir, "app", "revokd.url"))
	if code != cmdutil.ExitOK || err != nil || strings.Contains(out, "rvk_") {
		t.Fatal(out, err)
	}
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
			t.Errorf("%.13s: %s", env, got)
		}
	}
}

func TestCommandsForOneNode(t *testing.T) {
	a, b := newStandInNode(t, ""), newStandInNode(t, "")
	env := []string{"REVOKD_URL=http://" + a.addr + "," + b.addr}
	code, out := commandWith(env, "keys", "use", "0123abcd", "--local")
	if code != cmdutil.ExitUsage || !strings.Contains(out, "--addr: missing") {
		t.Errorf("exit code %d: %s", code, out)
	}
	if code, out := commandWith(env, "block", "--user", "1", "--addr", b.addr); code != cmdutil.ExitOK || b.writes.Load() != 1 {
		t.Errorf("exit code %d: %s", code, out)
	}
}

// A command finds the node whose environment it shares.
func TestNodeHere(t *testing.T) {
	dir := t.TempDir()
	put := func(name, text string) string {
		t.Helper()
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	config := put("config.yaml", "api-addr: 10.0.0.1:7000\ntls-ca: ca.crt\ntls-cert: n1.crt\ntls-key: n1.key\n")
	ca := filepath.Join(dir, "ca.crt")
	for _, x := range []struct{ env, addr, want, ca string }{
		{"", "", cmdutil.DefaultAddr, ""},
		{"REVOKD_CONFIG=" + config, "", "https://10.0.0.1:7000", ca},
		{"REVOKD_CONFIG=" + config, "10.0.0.2:7000", "https://10.0.0.2:7000", ca},
		{"REVOKD_CONFIG=" + config, "http://127.0.0.1:1", "http://127.0.0.1:1", ca},
		{"REVOKD_CONFIG=" + filepath.Join(dir, "none.yaml"), "", cmdutil.DefaultAddr, ""},
		{"REVOKD_CONFIG=" + put("wrong.yaml", "api-addr: 10.0.0.1:7000\nno-such: 1\n"), "", cmdutil.DefaultAddr, ""},
		{"REVOKD_API_ADDR=0.0.0.0:7001", "", "http://127.0.0.1:7001", ""},
		{"REVOKD_API_ADDR=:7001", "", "http://127.0.0.1:7001", ""},
		{"REVOKD_API_ADDR=127.0.0.1:0", "", cmdutil.DefaultAddr, ""},
	} {
		c := &cmdutil.Env{Environ: []string{x.env}, Addr: x.addr, ReadLocalAgent: agentcmd.ReadLocalAgent}
		if got, err := c.BaseURL(); got != x.want || err != nil || c.TLSConfig(nil).CA != x.ca {
			t.Errorf("%s, --addr %q: %s, %s, %v; want %s, %s", x.env, x.addr, got, c.TLSConfig(nil).CA, err, x.want, x.ca)
		}
	}
}
