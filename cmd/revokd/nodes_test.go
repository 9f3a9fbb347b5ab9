package main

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
	return run(args, &cli{stdin: strings.NewReader(""), stdout: &out, stderr: &out, environ: env}), out.String()
}

// A write goes to a node that is ready, and to another one only if the first has surely not carried it out.
func TestCommandsUseEveryNode(t *testing.T) {
	for _, fault := range []string{"down", "frozen", "starting", "not_ready", "clock"} {
		bad, good := newStandInNode(t, fault), newStandInNode(t, "")
		code, out := commandWith([]string{"REVOKD_URL=http://" + bad.addr + "," + good.addr}, "block", "--user", "1")
		if code != exitOK || good.writes.Load() != 1 {
			t.Errorf("the first node is %s: exit code %d, %d writes: %s", fault, code, good.writes.Load(), out)
		}
	}
}

func TestCommandsDoNotRepeatAWriteElsewhere(t *testing.T) {
	t.Parallel() // it waits for the retries
	a, b := newStandInNode(t, "audit"), newStandInNode(t, "audit")
	code, out := commandWith([]string{"REVOKD_URL=http://" + a.addr + "," + b.addr}, "block", "--user", "1")
	if one, other := a.writes.Load(), b.writes.Load(); code != exitError || min(one, other) != 0 || one+other < 2 {
		t.Errorf("exit code %d, %d and %d writes: %s", code, one, other, out)
	}
}

func TestCommandsUseEveryNodeOfSetup(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "cluster")
	code, out := commandWith(nil, "setup", "--out", dir, "--node", "a=127.0.0.1", "--node", "b=::1", "--node", "c")
	url, err := os.ReadFile(filepath.Join(dir, setupApp, setupURL))
	if code != exitOK || err != nil || strings.Contains(out, "rvk_") {
		t.Fatal(out, err)
	}
	config := filepath.Join(dir, setupAdmin, setupConfig)
	for _, env := range []string{"REVOKD_CONFIG=" + config, "REVOKD_URL=" + string(url)} {
		n, err := (&cli{environ: []string{env}}).findNodes()
		if err != nil {
			t.Fatal(err)
		}
		got := ""
		for _, u := range n.urls {
			got += u.String() + " "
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
	if code != exitUsage || !strings.Contains(out, "--addr: missing") {
		t.Errorf("exit code %d: %s", code, out)
	}
	if code, out := commandWith(env, "block", "--user", "1", "--addr", b.addr); code != exitOK || b.writes.Load() != 1 {
		t.Errorf("exit code %d: %s", code, out)
	}
	if !isForOneNode(&revokdv1.LeaveRequest{}) {
		t.Error("any node could be told to leave")
	}
}
