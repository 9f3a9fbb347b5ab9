package edge_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// Callers on an --app-network may check and revoke, under any host name, but get neither keys nor administration. Web
// pages and callers from other networks are refused. ContainerAddr is on that network, and PublicAddr is not. The cases
// run in order, on one node.
func TestAppNetworkMayRevokeButNotAdminister(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, apitest.OnNetwork)
	token := f.Mint(devissuer.Params{Sub: "canary"})
	body := `{"token":"` + token + `"}`
	const metrics = "/metrics"

	for _, c := range []struct {
		name, method, from, host, path, body string
		header                               []string
		status                               int
		wantText                             string
	}{
		{
			name: "a check", method: "POST", from: apitest.ContainerAddr, host: "revokd:7950", path: apitest.CheckPath,
			body: body, status: 200, wantText: "VERDICT_ACTIVE",
		},
		{
			name: "a check by address", method: "POST", from: apitest.ContainerAddr, host: "172.18.0.2:7950",
			path: apitest.CheckPath, body: body, status: 200, wantText: "VERDICT_ACTIVE",
		},
		{
			name: "a name with dots", method: "POST", from: apitest.ContainerAddr,
			host: "revokd.shop.svc.cluster.local:7950", path: apitest.CheckPath, body: body, status: 200,
			wantText: "VERDICT_ACTIVE",
		},
		{
			name: "a revocation", method: "POST", from: apitest.ContainerAddr, host: "revokd:7950",
			path: revokdv1connect.RevocationServiceRevokeProcedure, body: body, status: 200,
			wantText: "OUTCOME_REVOKED",
		},
		{
			name: "its effect", method: "POST", from: apitest.ContainerAddr, host: "revokd:7950",
			path: apitest.CheckPath, body: body, status: 200, wantText: "VERDICT_REVOKED",
		},
		{
			name: "a block", method: "POST", from: apitest.ContainerAddr, host: "revokd:7950",
			path: revokdv1connect.RevocationServiceBlockProcedure,
			body: `{"match":{"claims":{"iss":"https://dev.revokd.test","sub":"canary-b"}}}`, status: 200,
			wantText: "OUTCOME_REVOKED",
		},
		{
			name: "metrics", method: "GET", from: apitest.ContainerAddr, host: "revokd:7950", path: metrics,
			status: 200, wantText: "revokd_",
		},
		{
			name: "health", method: "GET", from: apitest.ContainerAddr, host: "revokd.example.com", path: "/healthz",
			status: 200,
		},

		// Keys, replicas and backups are refused.
		{
			name: "the fingerprint key", method: "POST", from: apitest.ContainerAddr, host: "revokd:7950",
			path: revokdv1connect.ClusterServiceIdentityProcedure, body: "{}", status: 403,
			wantText: `"kind":"network"`,
		},
		{
			name: "a replica", method: "POST", from: apitest.ContainerAddr, host: "revokd:7950",
			path: revokdv1connect.ReplicationServiceExchangeProcedure, body: "{}", status: 403,
		},
		{
			name: "a filter", method: "GET", from: apitest.ContainerAddr, host: "revokd:7950", path: "/filter",
			status: 403, wantText: "need TLS",
		},
		{
			name: "a backup", method: "POST", from: apitest.ContainerAddr, host: "revokd:7950", path: "/backup",
			status: 403, wantText: "need TLS",
		},
		{
			name: "gossip keys", method: "POST", from: apitest.ContainerAddr, host: "revokd:7950",
			path: revokdv1connect.ClusterServiceGossipKeysProcedure, body: "{}", status: 403,
			wantText: `"kind":"network"`,
		},
		{
			name: "fingerprint keys", method: "POST", from: apitest.ContainerAddr, host: "revokd:7950",
			path: revokdv1connect.ClusterServiceFingerprintKeysProcedure, body: "{}", status: 403,
			wantText: `"kind":"network"`,
		},

		// Web pages are refused, also if they point their own host name at the node (DNS rebinding).
		{
			name: "a rebound page", method: "POST", from: apitest.ContainerAddr, host: "evil.example:7950",
			path: apitest.CheckPath, body: body, header: []string{"Origin", "http://evil.example:7950"}, status: 403,
			wantText: `"kind":"cross_site"`,
		},
		{
			name: "a cross-site page", method: "POST", from: apitest.ContainerAddr, host: "172.18.0.2:7950",
			path: apitest.CheckPath, body: body, header: []string{"Origin", "http://evil.example"}, status: 403,
			wantText: `"kind":"cross_site"`,
		},
		{
			name: "a rebound page that reads", method: "GET", from: apitest.ContainerAddr, host: "evil.example:7950",
			path: metrics, status: 403, wantText: "Host",
		},

		// Callers from other networks get only the health check.
		{
			name: "a published port", method: "POST", from: apitest.PublicAddr, host: "revokd:7950",
			path: apitest.CheckPath, body: body, status: 403, wantText: `"kind":"network"`,
		},
		{
			name: "the metrics of a published port", method: "GET", from: apitest.PublicAddr, host: "revokd:7950",
			path: metrics, status: 403, wantText: "none of the networks",
		},
		{
			name: "the health of a published port", method: "GET", from: apitest.PublicAddr, host: "10.0.0.1:7950",
			path: "/healthz", status: 200,
		},

		// A caller on the node's own machine may administer it, unless it is a web page.
		{
			name: "the machine itself", method: "POST", from: apitest.LocalAddr, host: "localhost:7950",
			path: revokdv1connect.ClusterServiceFingerprintKeysProcedure, body: "{}", status: 200, wantText: "keys",
		},
		{
			name: "a page on the machine", method: "POST", from: apitest.LocalAddr, host: "evil.example:7950",
			path: apitest.CheckPath, body: body, status: 403, wantText: `"kind":"host"`,
		},
	} {
		w := f.ServeFrom(c.method, c.from, c.host, c.path, c.body, c.header...)
		if w.Code != c.status || !strings.Contains(w.Body.String(), c.wantText) {
			t.Errorf("%s: %s %s = %d %s, want %d with %q", c.name, c.method, c.path, w.Code, w.Body, c.status,
				c.wantText)
		}
	}

	// The audit log identifies an application by its address.
	if audits := f.AuditText(); !strings.Contains(audits, `"who":"network:172.18.0.3"`) {
		t.Errorf("the audit log is %s, want the caller network:172.18.0.3", audits)
	}
}

// If the node has credentials, a caller on an application network needs a token. Even an admin's token gives no access
// to keys or backups from there.
func TestAppNetworkNeedsTokenIfNodeHasCredentials(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, apitest.OnNetwork, func(c *apitest.Setup) {
		c.API.Now = func() time.Time { return apitest.Noon }
		const entry = ", expires: 2026-12-01T00:00:00Z}"
		c.API.Credentials = apitest.ParseCredentials(t, "tokens: [{name: a, sha256: $READER, role: reader"+entry+
			", {name: b, sha256: $WRITER, role: writer"+entry+", {name: c, sha256: $ADMIN, role: admin"+entry+"]")
	})
	body := `{"token":"` + f.Mint(devissuer.Params{Sub: "canary"}) + `"}`

	for _, c := range []struct {
		role, path, body string
		status           int
	}{
		{"", apitest.CheckPath, body, 401},
		{"reader", apitest.CheckPath, body, 200},
		{"reader", revokdv1connect.RevocationServiceRevokeProcedure, body, 403},
		{"writer", revokdv1connect.RevocationServiceRevokeProcedure, body, 200},
		{"admin", revokdv1connect.RevocationServiceRevokeProcedure, body, 200},
		{"admin", revokdv1connect.ClusterServiceFingerprintKeysProcedure, "{}", 403},
		{"admin", "/backup", "", 403},
	} {
		var header []string
		if c.role != "" {
			header = []string{"Authorization", "Bearer " + apitest.TokenOf(c.role)}
		}
		if w := f.ServeFrom(http.MethodPost, apitest.ContainerAddr, "revokd:7950", c.path, c.body, header...); w.Code != c.status {
			t.Errorf("role %q: POST %s = %d %s, want %d", c.role, c.path, w.Code, w.Body, c.status)
		}
	}
}
