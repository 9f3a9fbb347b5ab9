//go:build unix

package e2e_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"connectrpc.com/connect"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/internal/harness"
)

// restartRelay gives a node an address that outlasts a restart, and stops a client at a known point of its upload. A
// test that only watched the node might kill it too late, lose its port, or restart it after the client's last retry.
type restartRelay struct {
	url       string
	stalled   chan struct{} // closed when a connection has used up its bytes
	restarted chan string   // takes the URL of the restarted node
}

// startRestartRelay forwards limit bytes of a connection to the node at url. After that it drops the next connection,
// and lets the later ones wait for the restart.
func startRestartRelay(t *testing.T, url string, limit int64) *restartRelay {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })
	r := &restartRelay{"http://" + ln.Addr().String(), make(chan struct{}), make(chan string, 1)}
	stall := sync.OnceFunc(func() { close(r.stalled) })

	forward := func(client net.Conn, url string, limit int64) {
		defer client.Close()
		node, err := net.Dial("tcp", strings.TrimPrefix(url, "http://"))
		if err != nil {
			return
		}
		defer node.Close()
		go func() {
			if _, err := io.CopyN(node, client, limit); err == nil {
				stall()
			}
		}()
		_, _ = io.Copy(client, node) // until the node is killed
	}

	go func() {
		for stalled := r.stalled; ; {
			client, err := ln.Accept()
			if err != nil {
				return
			}
			select {
			case <-stalled:
				_ = client.Close()
				select {
				case url = <-r.restarted:
				case <-t.Context().Done():
				}
				stalled, limit = nil, math.MaxInt64
			default:
				go forward(client, url, limit)
			}
		}
	}()
	return r
}

// TestBulkSurvivesKill: revoke --from-file goes on by itself when the node is killed and comes back at its address.
func TestBulkSurvivesKill(t *testing.T) {
	t.Parallel()
	const lines = 18_000 // three chunks
	n := harness.NewNode(t, "")
	p, _ := n.Start(t)

	h := harness.NewLedger(0)
	entries := make([]harness.Entry, lines)
	var text bytes.Buffer
	for i := range entries {
		entries[i] = h.NextEntry()
		for entries[i].N%16 < 3 { // skip the entries that do not revoke a jti
			entries[i] = h.NextEntry()
		}
		fmt.Fprintf(&text, `{"jti":%q,"iss":%q}`+"\n", entries[i].ID(), harness.Issuer)
	}
	path := filepath.Join(n.Home, "ids.ndjson")
	if err := os.WriteFile(path, text.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}

	relay := startRestartRelay(t, p.URL, int64(text.Len()*2/3))
	ctx, cancel := context.WithTimeout(t.Context(), harness.Patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, n.Program, "revoke", "--addr", relay.url, "--from-file", path)
	var output bytes.Buffer
	cmd.Stdout, cmd.Stderr, cmd.Env = &output, &output, n.Env
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}

	// Kill the node in the middle of the import, and restart it.
	select {
	case <-relay.stalled:
	case <-ctx.Done():
		t.Fatalf("revoke --from-file = %v before it has sent most of the list:\n%s", cmd.Wait(), output.String())
	}
	p.Kill()
	p, api := n.Start(t)
	res, err := api.Status(ctx, connect.NewRequest(&revokdv1.StatusRequest{}))
	if err != nil {
		t.Fatal(err)
	}
	if held := res.Msg.GetRecords(); held < 1000 || held >= lines {
		t.Fatalf("Status after the restart = %d records, want at least 1000, and fewer than %d", held, lines)
	}
	relay.restarted <- p.URL

	if err := cmd.Wait(); err != nil {
		t.Fatalf("revoke --from-file = %v, want success:\n%s", err, output.String())
	}
	if !strings.Contains(output.String(), "18000 lines: ") || !strings.Contains(output.String(), " 0 refused") {
		t.Errorf("revoke --from-file printed %q, want 18000 lines and 0 refused", output.String())
	}
	if missing := harness.Lost(t, api, entries); len(missing) > 0 {
		t.Errorf("%d of %d revocations are not there", len(missing), lines)
	}
	if _, err := os.Stat(path + ".revokd-progress"); !os.IsNotExist(err) {
		t.Errorf("Stat(the progress file) = %v, want it removed", err)
	}
	t.Logf("%s", output.String())
}
