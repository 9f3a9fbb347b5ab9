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

// healthServer stands in for a node that is ready, or for a sidecar that is not.
func healthServer(t *testing.T, node bool) (addr string) {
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
	node, otherNode, sidecar := healthServer(t, true), healthServer(t, true), healthServer(t, false)
	config := filepath.Join(t.TempDir(), "sidecar.yaml")
	if err := os.WriteFile(config, fmt.Appendf(nil, "follow: %s\napi-addr: %s\n", node, sidecar), 0o600); err != nil {
		t.Fatal(err)
	}

	// The variables in env are separated by newlines. Each case completes url with the local API address.
	url := "REVOKD_URL=http://" + node + "\nREVOKD_API_ADDR="
	for _, c := range []struct {
		env, args string
		code      int
		says      string
	}{
		{url + sidecar, "", 1, "not ready: a node"},
		{url + strings.TrimPrefix(sidecar, "127.0.0.1"), "", 1, "not ready: a node"},
		{"REVOKD_CONFIG=" + config, "", 1, "not ready: a node"},
		{url + sidecar, "--live", 0, "alive"},
		{url + sidecar, "--addr " + node, 0, "ready"},
		{url + otherNode, "", 0, "ready"},
		{url + "127.0.0.1:1\nREVOKD_TLS_CERT=n1.crt", "", 0, "ready"}, // a node's address: no sidecar is expected
		{url + "127.0.0.1:1", "", 1, "the sidecar at"},
		{url + "127.0.0.1:1", "--live", 1, "the sidecar at"},
	} {
		code, out := runCombined(strings.Split(c.env, "\n"), append([]string{"health"}, strings.Fields(c.args)...)...)
		if code != c.code || !strings.Contains(out, c.says) {
			t.Errorf("revokd health %s with %q: exit code %d, %s; want %d and %q",
				c.args, c.env, code, out, c.code, c.says)
		}
	}
}
