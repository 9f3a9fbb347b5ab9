//go:build long

package balancer_test

import (
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/internal/testkit/logtest"
	"github.com/revokd/revokd/test/internal/harness"
)

// While the ready nodes are too slow for HAProxy's quick checks, new connections still go to them. They are not
// refused, and do not go to a node that is not ready. That one gets them only if the others stay frozen.
func TestHAProxyOutlastsStalls(t *testing.T) {
	s := harness.NewSecured(t, 3, "--shutdown-delay", "60s")
	ready, unready := s.Nodes[:2], s.Nodes[2]
	if err := unready.Proc.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	s.Until("n3 is not ready", func() error { return expectStatus(s, unready.Proc.URL, http.StatusServiceUnavailable) })

	url := startHAProxy(s)
	// HAProxy begins with all nodes up, so wait for its slowest checks.
	time.Sleep(3 * time.Second)
	for _, stalled := range [][]*harness.SecuredNode{s.Nodes, ready, s.Nodes, ready} {
		for _, m := range stalled {
			harness.Freeze(t, m.Proc)
		}
		time.Sleep(700 * time.Millisecond) // the quick checks fail after at most 500 ms
		results := make(chan error)
		for range s.Nodes { // one for each place of the round robin
			go func() { results <- expectStatus(s, url, http.StatusOK) }()
		}
		time.Sleep(100 * time.Millisecond) // in which HAProxy chooses the nodes

		var err error
		for _, m := range stalled {
			err = errors.Join(err, m.Proc.Signal(syscall.SIGCONT))
		}
		for range s.Nodes {
			err = errors.Join(err, <-results)
		}
		if err != nil {
			t.Errorf("during a stall of %d nodes: %v", len(stalled), err)
		}
		time.Sleep(time.Second) // between stalls
	}

	for _, m := range ready {
		harness.Freeze(t, m.Proc)
	}
	time.Sleep(4 * time.Second) // after which the manual has the nodes that lag take over
	if err := expectStatus(s, url, http.StatusServiceUnavailable); err != nil {
		t.Errorf("beside frozen nodes: %v", err)
	}
}

// expectStatus gets /readyz on a new connection.
func expectStatus(s *harness.Secured, url string, want int) error {
	web := &http.Client{
		Transport: &http.Transport{TLSClientConfig: s.Admin, DisableKeepAlives: true}, Timeout: 10 * time.Second,
	}
	res, err := web.Get(url + "/readyz")
	if err != nil {
		return err
	}
	defer res.Body.Close()

	if res.StatusCode != want {
		return fmt.Errorf("GET /readyz = %s, want %d", res.Status, want)
	}
	return nil
}

// startHAProxy runs the file of deploy/ in front of the nodes, and returns its URL.
func startHAProxy(s *harness.Secured) string {
	s.Helper()
	addr, err := agentproc.FreeAddr()
	if err != nil {
		s.Fatal(err)
	}
	edits := []string{"bind :7950", "bind " + addr, "/etc/revokd", s.Path("admin")}
	for i, m := range s.Nodes {
		edits = append(edits, fmt.Sprintf("10.0.0.%d:7950", i+1), strings.TrimPrefix(m.Proc.URL, "https://"))
	}
	file := filepath.Join(s.Home, "haproxy.cfg")
	shipped := harness.ReadFile(s.T, "../../deploy/haproxy/haproxy.cfg")
	harness.WritePublic(s.T, file, harness.Rewrite(s.T, shipped, edits...))

	cmd, log := exec.CommandContext(s.Context(), "haproxy", "-db", "-f", file), new(logtest.Buffer)
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		s.Fatalf("%v; .ci/gateways installs it", err)
	}
	s.Cleanup(func() {
		_ = cmd.Wait() // it is killed
		if s.Failed() {
			s.Logf("HAProxy:\n%s", harness.Tail(log.String()))
		}
	})
	return "https://" + addr
}
