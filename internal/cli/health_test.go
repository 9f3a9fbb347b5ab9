package cli

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// startHealthServer starts a fake node that is ready if node is set, and otherwise a fake sidecar that is not ready.
func startHealthServer(t *testing.T, node bool) (addr string) {
	mux := http.NewServeMux()
	mux.HandleFunc("/healthz", func(http.ResponseWriter, *http.Request) {})
	mux.HandleFunc("/readyz", func(w http.ResponseWriter, _ *http.Request) {
		if !node {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		fmt.Fprintf(w, `{"ready":%v,"waitingFor":["a node"]}`, node)
	})
	if node {
		mux.HandleFunc("POST "+revokdv1connect.ClusterServiceMembersProcedure,
			func(http.ResponseWriter, *http.Request) {})
	}

	s := httptest.NewUnstartedServer(mux)
	s.Config.Protocols = new(http.Protocols)
	s.Config.Protocols.SetHTTP1(true)
	s.Config.Protocols.SetUnencryptedHTTP2(true)
	s.Start()
	t.Cleanup(s.Close)
	return s.Listener.Addr().String()
}

// In the environment of a sidecar, health reports on the sidecar and not on its nodes, unless --addr is given. Here the
// nodes are ready and the sidecar is not.
func TestHealthPrefersLocalSidecar(t *testing.T) {
	t.Parallel()
	const asNode, asSidecar = true, false
	node, otherNode := startHealthServer(t, asNode), startHealthServer(t, asNode)
	sidecar := startHealthServer(t, asSidecar)
	config := filepath.Join(t.TempDir(), "sidecar.yaml")
	if err := os.WriteFile(config, fmt.Appendf(nil, "follow: %s\napi-addr: %s\n", node, sidecar), 0o600); err != nil {
		t.Fatal(err)
	}

	// The variables in env are separated by newlines. Most cases append the value of REVOKD_API_ADDR to envWithAPIAddr.
	// Nothing listens at 127.0.0.1:1.
	envWithAPIAddr := "REVOKD_URL=http://" + node + "\nREVOKD_API_ADDR="
	for _, c := range []struct {
		env, args  string
		wantCode   int
		wantOutput string
	}{
		// The sidecar is found by its address, by its port alone, or in its configuration file.
		{env: envWithAPIAddr + sidecar, wantCode: 1, wantOutput: "not ready: a node"},
		{
			env:      envWithAPIAddr + strings.TrimPrefix(sidecar, "127.0.0.1"),
			wantCode: 1, wantOutput: "not ready: a node",
		},
		{env: "REVOKD_CONFIG=" + config, wantCode: 1, wantOutput: "not ready: a node"},
		// The sidecar is alive although it is not ready.
		{env: envWithAPIAddr + sidecar, args: "--live", wantCode: 0, wantOutput: "alive"},
		// A node answers if --addr names it, or if the server at REVOKD_API_ADDR is not a sidecar.
		{env: envWithAPIAddr + sidecar, args: "--addr " + node, wantCode: 0, wantOutput: "ready"},
		{env: envWithAPIAddr + otherNode, wantCode: 0, wantOutput: "ready"},
		// With a certificate, these could be a node's settings, so a refused connection is no failure.
		{env: envWithAPIAddr + "127.0.0.1:1\nREVOKD_TLS_CERT=n1.crt", wantCode: 0, wantOutput: "ready"},
		// Without a certificate they are a sidecar's settings, and that sidecar is reported as unreachable.
		{env: envWithAPIAddr + "127.0.0.1:1", wantCode: 1, wantOutput: "the sidecar at"},
		{env: envWithAPIAddr + "127.0.0.1:1", args: "--live", wantCode: 1, wantOutput: "the sidecar at"},
	} {
		code, out := runCombined(strings.Split(c.env, "\n"), append([]string{"health"}, strings.Fields(c.args)...)...)
		if code != c.wantCode || !strings.Contains(out, c.wantOutput) {
			t.Errorf("revokd health %s with %q: exit code %d, %s; want %d and %q",
				c.args, c.env, code, out, c.wantCode, c.wantOutput)
		}
	}
}
