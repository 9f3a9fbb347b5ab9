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

// Callers on an application network may check and revoke, under any host name, but get neither keys nor administration.
// Web pages and callers from other networks are refused.
func TestAppNetworkAccess(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, apitest.OnNetwork)
	token := f.Mint(devissuer.Params{Sub: "canary"})
	body := `{"token":"` + token + `"}`
	const metrics = "/metrics"

	for _, c := range []struct {
		of, method, from, host, path, body string
		header                             []string
		status                             int
		says                               string
	}{
		{"a check", "POST", apitest.ContainerAddr, "revokd:7950", apitest.CheckPath, body, nil, 200, "VERDICT_ACTIVE"},
		{"a check by address", "POST", apitest.ContainerAddr, "172.18.0.2:7950", apitest.CheckPath, body, nil, 200, "VERDICT_ACTIVE"},
		{"a name with dots", "POST", apitest.ContainerAddr, "revokd.shop.svc.cluster.local:7950", apitest.CheckPath, body, nil, 200, "VERDICT_ACTIVE"},
		{"a revocation", "POST", apitest.ContainerAddr, "revokd:7950", revokdv1connect.RevocationServiceRevokeProcedure, body, nil, 200, "OUTCOME_REVOKED"},
		{"its effect", "POST", apitest.ContainerAddr, "revokd:7950", apitest.CheckPath, body, nil, 200, "VERDICT_REVOKED"},
		{"a block", "POST", apitest.ContainerAddr, "revokd:7950", revokdv1connect.RevocationServiceBlockProcedure, `{"match":{"claims":{"iss":"https://dev.revokd.test","sub":"canary-b"}}}`, nil, 200, "OUTCOME_REVOKED"},
		{"metrics", "GET", apitest.ContainerAddr, "revokd:7950", metrics, "", nil, 200, "revokd_"},
		{"health", "GET", apitest.ContainerAddr, "revokd.example.com", "/healthz", "", nil, 200, ""},

		{"the fingerprint key", "POST", apitest.ContainerAddr, "revokd:7950", revokdv1connect.ClusterServiceIdentityProcedure, "{}", nil, 403, `"kind":"network"`},
		{"a replica", "POST", apitest.ContainerAddr, "revokd:7950", revokdv1connect.ReplicationServiceExchangeProcedure, "{}", nil, 403, ""},
		{"a filter", "GET", apitest.ContainerAddr, "revokd:7950", "/filter", "", nil, 403, "need TLS"},
		{"a backup", "POST", apitest.ContainerAddr, "revokd:7950", "/backup", "", nil, 403, "need TLS"},
		{"gossip keys", "POST", apitest.ContainerAddr, "revokd:7950", revokdv1connect.ClusterServiceGossipKeysProcedure, "{}", nil, 403, `"kind":"network"`},
		{"fingerprint keys", "POST", apitest.ContainerAddr, "revokd:7950", revokdv1connect.ClusterServiceFingerprintKeysProcedure, "{}", nil, 403, `"kind":"network"`},

		{"a rebound page", "POST", apitest.ContainerAddr, "evil.example:7950", apitest.CheckPath, body, []string{"Origin", "http://evil.example:7950"}, 403, `"kind":"cross_site"`},
		{"a cross-site page", "POST", apitest.ContainerAddr, "172.18.0.2:7950", apitest.CheckPath, body, []string{"Origin", "http://evil.example"}, 403, `"kind":"cross_site"`},
		{"a rebound page that reads", "GET", apitest.ContainerAddr, "evil.example:7950", metrics, "", nil, 403, "Host"},

		{"a published port", "POST", apitest.PublicAddr, "revokd:7950", apitest.CheckPath, body, nil, 403, `"kind":"network"`},
		{"the metrics of a published port", "GET", apitest.PublicAddr, "revokd:7950", metrics, "", nil, 403, "none of the networks"},
		{"the health of a published port", "GET", apitest.PublicAddr, "10.0.0.1:7950", "/healthz", "", nil, 200, ""},

		{"the machine itself", "POST", apitest.LocalAddr, "localhost:7950", revokdv1connect.ClusterServiceFingerprintKeysProcedure, "{}", nil, 200, "keys"},
		{"a page on the machine", "POST", apitest.LocalAddr, "evil.example:7950", apitest.CheckPath, body, nil, 403, `"kind":"host"`},
	} {
		w := f.ServeFrom(c.method, c.from, c.host, c.path, c.body, c.header...)
		if w.Code != c.status || !strings.Contains(w.Body.String(), c.says) {
			t.Errorf("%s: %s %s = %d %s, want %d with %q", c.of, c.method, c.path, w.Code, w.Body, c.status, c.says)
		}
	}

	if audits := f.AuditText(); !strings.Contains(audits, `"who":"network:172.18.0.3"`) {
		t.Errorf("the audit log is %s, want the caller network:172.18.0.3", audits)
	}
}

// If the node has credentials, a caller on an application network needs a token. Even an admin's token gives no access
// to keys or backups from there.
func TestAppNetworkWithCredentials(t *testing.T) {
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
