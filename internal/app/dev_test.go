package app

import (
	"context"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"
	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/testkit/logtest"
	"github.com/revokd/revokd/internal/testkit/sweep"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// fakeStartingNode is a startingNode with a fixed state.
type fakeStartingNode struct {
	waiting, voters []string
	replayed        bool
}

func (f fakeStartingNode) Ready() []string     { return f.waiting }
func (f fakeStartingNode) Replayed() bool      { return f.replayed }
func (f fakeStartingNode) Status() node.Status { return node.Status{Voters: f.voters} }

// A restarted dev node whose peers are gone may lack their revocations, so it stays unready. It logs once how to
// restart the peers or reset the node.
func TestDevNodeWithoutItsPeersLogsResetAdvice(t *testing.T) {
	t.Parallel()
	const advice = `others="dev-2,dev-3" start="revokd agent --dev --join 127.0.0.1:1" reset="rm -r '/my data/dev'"`
	waiting, three := []string{"something"}, []string{"dev", "dev-2", "dev-3"}
	for name, c := range map[string]struct {
		node      fakeStartingNode
		wantLines int
	}{
		"peers are gone":      {node: fakeStartingNode{waiting: waiting, voters: three, replayed: true}, wantLines: 1},
		"peers are there":     {node: fakeStartingNode{waiting: nil, voters: three, replayed: true}, wantLines: 0},
		"reading the journal": {node: fakeStartingNode{waiting: waiting, voters: three, replayed: false}, wantLines: 0},
		"single node": {
			node:      fakeStartingNode{waiting: waiting, voters: three[:1], replayed: true},
			wantLines: 0,
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			log := new(logtest.Buffer)
			a := &agent{dir: "/my data/dev", apiAddr: "127.0.0.1:1"}
			a.cfg = AgentConfig{NodeName: "dev", Command: "revokd"}
			a.cfg.Logger = hclog.New(&hclog.LoggerOptions{Output: log})
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()

			a.adviseReset(ctx, c.node)
			if s := log.String(); strings.Count(s, "\n") != c.wantLines || strings.Count(s, advice) != c.wantLines {
				t.Errorf("%s: adviseReset() logs %q, want %d lines of advice", name, s, c.wantLines)
			}
		})
	}

	if sweep.Full(t) { // forming and stopping a cluster takes seconds
		checkAdviceWithRealNodes(t)
	}
}

// checkAdviceWithRealNodes tests the same advice with real nodes.
func checkAdviceWithRealNodes(t *testing.T) {
	data := t.TempDir()
	dir := filepath.Join(data, "dev")
	start := func(seeds ...string) (addr string, log *logtest.Buffer, stop func()) {
		log = new(logtest.Buffer)
		listening, done := make(chan string, 1), make(chan error, 1)
		ctx, cancel := context.WithCancel(context.Background())
		go func() {
			done <- Agent(ctx, AgentConfig{
				Dev: true, DataDir: data, APIAddr: "127.0.0.1:0", Cluster: joinConfig(seeds...),
				Logger:    hclog.New(&hclog.LoggerOptions{Output: log}),
				Listening: func(addr string) { listening <- addr },
			})
		}()
		select {
		case addr = <-listening:
		case err := <-done:
			cancel()
			t.Fatal(err)
		}
		stop = sync.OnceFunc(func() {
			cancel()
			if err := <-done; err != nil {
				t.Error(err)
			}
		})
		t.Cleanup(stop)
		return addr, log, stop
	}
	ready := func(addr string) bool {
		res, err := http.Get("http://" + addr + "/readyz")
		if err != nil {
			t.Fatal(err)
		}
		res.Body.Close()
		return res.StatusCode == http.StatusOK
	}

	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if _, err := devIdentity(dir, sharedIdentity); err != nil {
		t.Fatal(err)
	}

	// Form a cluster of two nodes, and stop it.
	addr, log, stop := start()
	_, _, stop2 := start(addr)
	cluster := revokdv1connect.NewClusterServiceClient(http.DefaultClient, "http://"+addr)
	eventually(t, "two voters", func() bool {
		res, err := cluster.Members(t.Context(), connect.NewRequest(&revokdv1.MembersRequest{}))
		return err == nil && len(res.Msg.GetVoters().GetNames()) == 2
	})
	stop2()
	stop()
	if strings.Contains(log.String(), "reset") {
		t.Errorf("a healthy node logs advice to reset it, want none:\n%s", log)
	}

	// Restart only the first node.
	addr, log, _ = start()
	want := `others=dev-2 start="revokd agent --dev --join ` + addr + `" reset="rm -r ` + shellQuote(dir) + `"`
	eventually(t, "the node says how to reset it", func() bool { return strings.Contains(log.String(), want) })
	if ready(addr) {
		t.Error("/readyz succeeds without the node's peers, want it to fail")
	}
}
