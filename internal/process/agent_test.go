// These tests run an agent with the parts of this package. If they were in package app, "go mod tidy" would bring the
// span exporter, and with it gRPC, into every application that imports revokdtest or embedded.

package process_test

import (
	"context"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/app"
	"github.com/revokd/revokd/internal/app/edge"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/process"
	"github.com/revokd/revokd/internal/testkit/leaktest"
)

func TestMain(m *testing.M) { os.Exit(leaktest.Run(m)) }

// agent is a node that runs until end is called, or the test ends.
type agent struct {
	url  string
	end  context.CancelFunc
	done chan struct{}
	err  error // set before done is closed
}

func startAgent(t *testing.T, cfg app.AgentConfig) *agent {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	a, listening := &agent{end: cancel, done: make(chan struct{})}, make(chan string, 1)
	cfg.Node.Durability, cfg.Listening = node.DurabilityMemory, func(addr string) { listening <- addr }
	go func() {
		defer close(a.done)
		a.err = app.Agent(ctx, cfg)
	}()
	t.Cleanup(func() {
		if err := a.wait(); err != nil {
			t.Errorf("Agent: %v", err)
		}
	})

	select {
	case addr := <-listening:
		a.url = "http://" + addr
	case <-a.done:
		t.Fatal("the agent has ended before it listened")
	}
	return a
}

func (a *agent) wait() error {
	<-a.done
	return a.err
}

// An agent that is given process.Metrics serves the metrics of the Go runtime and of the process.
func TestAgentServesProcessMetrics(t *testing.T) {
	a := startAgent(t, app.AgentConfig{
		Dev: true, DataDir: t.TempDir(), APIAddr: "127.0.0.1:0", Edge: edge.Config{Process: process.Metrics()},
	})
	defer http.DefaultClient.CloseIdleConnections()
	res, err := http.Get(a.url + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()

	text, err := io.ReadAll(res.Body)
	for _, want := range []string{"go_goroutines ", "process_open_fds "} {
		if !strings.Contains(string(text), want) {
			t.Errorf("GET /metrics = %.200q, %v; want %q in it", text, err, want)
		}
	}
}
