package app

import (
	"path/filepath"
	"strings"
	"testing"
)

// --pprof-addr must be a loopback address even if the node has TLS, so the error does not suggest TLS.
func TestPprofOnlyOnLoopback(t *testing.T) {
	for _, addr := range []string{"0.0.0.0:0", ":6060", "192.0.2.1:6060", "[2001:db8::1]:0"} {
		err := Agent(t.Context(), AgentConfig{
			NodeName: "n1", DataDir: t.TempDir(), APIAddr: "127.0.0.1:0", PprofAddr: addr,
			TLS:     issueCertificates(t, "prod", "n1")["n1"],
			KeyFile: filepath.Join("testdata", "absent"), IssuersFile: filepath.Join("testdata", "absent"),
		})
		if err == nil || !strings.HasPrefix(err.Error(), "--pprof-addr "+addr+": ") ||
			strings.Contains(err.Error(), "--tls-cert") {
			t.Errorf("Agent() with %s = %v, want an error about --pprof-addr that does not suggest TLS", addr, err)
		}
	}

	for _, addr := range []string{"lan.example:6060", "nowhere.example:6060"} { // names go to the fake resolver
		_, err := resolvePprofAddr(t.Context(), addr, fakeResolver)
		if err == nil || !strings.HasPrefix(err.Error(), "--pprof-addr "+addr+": ") ||
			strings.Contains(err.Error(), "--tls-cert") {
			t.Errorf("resolvePprofAddr(%q) = %v, want an error about --pprof-addr that does not suggest TLS", addr, err)
		}
	}
}
