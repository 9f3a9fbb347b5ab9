package edge

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// from is a connection between two addresses.
type from struct {
	net.Conn
	local, remote string
}

func (f from) LocalAddr() net.Addr { return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(f.local)) }

func (f from) RemoteAddr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(f.remote))
}

const (
	container = "172.18.0.3:40000"
	stranger  = "203.0.113.9:40000"
	local     = "127.0.0.1:40000"
)

// ask sends a request as if over a connection from an address.
func (f *fixture) ask(method, remote, host, path, body string, header ...string) *httptest.ResponseRecorder {
	ctx := f.server.ConnContext(context.Background(), from{local: "172.18.0.2:7950", remote: remote})
	r := httptest.NewRequestWithContext(ctx, method, path, strings.NewReader(body))
	r.RemoteAddr, r.Host = remote, host
	r.Header.Set("Content-Type", "application/json")
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	w := httptest.NewRecorder()
	f.server.ServeHTTP(w, r)
	return w
}

func onNetwork(c *setup) {
	c.api.Dev = nil
	c.api.Apps = func(local, remote netip.Addr) bool {
		return local == netip.MustParseAddr("172.18.0.2") && netip.MustParsePrefix("172.18.0.0/16").Contains(remote)
	}
}

// Applications on the network check and revoke, whatever name the network has for the node. They
// can do nothing else, and no other address can do that.
func TestApplications(t *testing.T) {
	f := start(t, onNetwork)
	token := f.mint(devissuer.Params{Sub: "canary"})
	body := `{"token":"` + token + `"}`
	const metrics = "/metrics"
	for _, c := range []struct {
		of, method, from, host, path, body string
		header                             []string
		status                             int
		says                               string
	}{
		{"a check", "POST", container, "revokd:7950", check, body, nil, 200, "VERDICT_ACTIVE"},
		{"a check by address", "POST", container, "172.18.0.2:7950", check, body, nil, 200, "VERDICT_ACTIVE"},
		{"a name with dots", "POST", container, "revokd.shop.svc.cluster.local:7950", check, body, nil, 200, "VERDICT_ACTIVE"},
		{"a revocation", "POST", container, "revokd:7950", revokdv1connect.RevocationServiceRevokeProcedure, body, nil, 200, "OUTCOME_REVOKED"},
		{"its effect", "POST", container, "revokd:7950", check, body, nil, 200, "VERDICT_REVOKED"},
		{"a block", "POST", container, "revokd:7950", revokdv1connect.RevocationServiceBlockProcedure, `{"match":{"claims":{"iss":"https://dev.revokd.test","sub":"canary-b"}}}`, nil, 200, "OUTCOME_REVOKED"},
		{"metrics", "GET", container, "revokd:7950", metrics, "", nil, 200, "revokd_"},
		{"health", "GET", container, "revokd.example.com", "/healthz", "", nil, 200, ""},

		{"the fingerprint key", "POST", container, "revokd:7950", revokdv1connect.ClusterServiceIdentityProcedure, "{}", nil, 403, `"kind":"network"`},
		{"a replica", "POST", container, "revokd:7950", revokdv1connect.ReplicationServiceExchangeProcedure, "{}", nil, 403, ""},
		{"a filter", "GET", container, "revokd:7950", "/filter", "", nil, 403, "need TLS"},
		{"a backup", "POST", container, "revokd:7950", "/backup", "", nil, 403, "need TLS"},
		{"gossip keys", "POST", container, "revokd:7950", revokdv1connect.ClusterServiceGossipKeysProcedure, "{}", nil, 403, `"kind":"network"`},
		{"fingerprint keys", "POST", container, "revokd:7950", revokdv1connect.ClusterServiceFingerprintKeysProcedure, "{}", nil, 403, `"kind":"network"`},

		{"a rebound page", "POST", container, "evil.example:7950", check, body, []string{"Origin", "http://evil.example:7950"}, 403, `"kind":"cross_site"`},
		{"a cross-site page", "POST", container, "172.18.0.2:7950", check, body, []string{"Origin", "http://evil.example"}, 403, `"kind":"cross_site"`},
		{"a rebound page that reads", "GET", container, "evil.example:7950", metrics, "", nil, 403, "Host"},

		{"a published port", "POST", stranger, "revokd:7950", check, body, nil, 403, `"kind":"network"`},
		{"the metrics of a published port", "GET", stranger, "revokd:7950", metrics, "", nil, 403, "none of the networks"},
		{"the health of a published port", "GET", stranger, "10.0.0.1:7950", "/healthz", "", nil, 200, ""},

		{"the machine itself", "POST", local, "localhost:7950", revokdv1connect.ClusterServiceFingerprintKeysProcedure, "{}", nil, 200, "keys"},
		{"a page on the machine", "POST", local, "evil.example:7950", check, body, nil, 403, `"kind":"host"`},
	} {
		w := f.ask(c.method, c.from, c.host, c.path, c.body, c.header...)
		if w.Code != c.status || !strings.Contains(w.Body.String(), c.says) {
			t.Errorf("%s: %d %s", c.of, w.Code, w.Body)
		}
	}
	if audits := f.auditText(); !strings.Contains(audits, `"who":"network:172.18.0.3"`) {
		t.Errorf("the audit does not say where it came from: %s", audits)
	}
}

// With credentials an application shows a token, and its role does not open more than the network does.
func TestApplicationsWithCredentials(t *testing.T) {
	f := start(t, onNetwork, func(c *setup) {
		c.api.Now = func() time.Time { return noon }
		const entry = ", expires: 2026-12-01T00:00:00Z}"
		c.api.Credentials = parse(t, "tokens: [{name: a, sha256: $READER, role: reader"+entry+", {name: b, sha256: $WRITER, role: writer"+entry+", {name: c, sha256: $ADMIN, role: admin"+entry+"]")
	})
	body := `{"token":"` + f.mint(devissuer.Params{Sub: "canary"}) + `"}`
	for _, c := range []struct {
		role, path, body string
		status           int
	}{
		{"", check, body, 401},
		{"reader", check, body, 200},
		{"reader", revokdv1connect.RevocationServiceRevokeProcedure, body, 403},
		{"writer", revokdv1connect.RevocationServiceRevokeProcedure, body, 200},
		{"admin", revokdv1connect.RevocationServiceRevokeProcedure, body, 200},
		{"admin", revokdv1connect.ClusterServiceFingerprintKeysProcedure, "{}", 403},
		{"admin", "/backup", "", 403},
	} {
		var header []string
		if c.role != "" {
			header = []string{"Authorization", "Bearer " + tokenOf(c.role)}
		}
		if w := f.ask(http.MethodPost, container, "revokd:7950", c.path, c.body, header...); w.Code != c.status {
			t.Errorf("%q at %s: %d %s, want %d", c.role, c.path, w.Code, w.Body, c.status)
		}
	}
}
