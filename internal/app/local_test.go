package app

import (
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/shared/admission"
	"github.com/revokd/revokd/internal/shared/transport/bearer"
)

// The tests with a second account are in test/privileged. A request that has passed a proxy has the same rights.

const (
	blockPath   = "/revokd.v1.RevocationService/Block"
	unblockPath = "/revokd.v1.RevocationService/Unblock"
	annInJSON   = `{"who":{"user":"ann"}}`
)

func startLocal(t *testing.T, dir string, change func(*AgentConfig)) (url string) {
	t.Helper()
	cfg := AgentConfig{NodeName: "n1", APIAddr: "127.0.0.1:0", DataDir: dir, Domain: DomainConfig{NoIssuer: true}}
	if change != nil {
		change(&cfg)
	}
	url = startAgent(t, cfg).url
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	eventually(t, "the node is ready", func() bool {
		status, _ := send(t, http.DefaultClient, "GET", url+"/readyz", "")
		return status == http.StatusOK
	})
	return url
}

// send makes a request with a JSON body, unless the pairs in header say otherwise.
func send(t *testing.T, c *http.Client, method, url, body string, header ...string) (status int, answer string) {
	t.Helper()
	req := must(http.NewRequest(method, url, strings.NewReader(body)))
	req.Header.Set("Content-Type", "application/json")
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	res := must(c.Do(req))
	defer res.Body.Close()
	return res.StatusCode, string(must(io.ReadAll(res.Body)))
}

func expectPost(t *testing.T, want int, url, body string, header ...string) {
	t.Helper()
	status, answer := send(t, http.DefaultClient, "POST", url, body, header...)
	if status != want || want == http.StatusForbidden && !strings.Contains(answer, adminTokenFile) {
		t.Errorf("POST %s with %q = %d %s, want %d, and the remedy in a refusal", url, header, status, answer, want)
	}
}

// A proxy that runs as the node's account or root does not make its callers admins. The admins' token does.
func TestProxyLendsNoAccount(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	node := startLocal(t, dir, nil)
	token := "Bearer " + must(bearer.ReadFile(filepath.Join(dir, "n1", adminTokenFile)))

	for _, header := range []string{"X-Forwarded-For", "X-Real-IP", "Forwarded", "Via"} {
		expectPost(t, http.StatusOK, node+blockPath, annInJSON, header, "x")
		expectPost(t, http.StatusForbidden, node+unblockPath, annInJSON, header, "x")
		expectPost(t, http.StatusForbidden, node+"/backup", "", header, "x")
	}
	for _, wrong := range []string{"Bearer " + bearer.New(), "Bearer ", ""} {
		expectPost(t, http.StatusOK, node+blockPath, annInJSON, "Via", "x", "Authorization", wrong)
		expectPost(t, http.StatusForbidden, node+unblockPath, annInJSON, "Via", "x", "Authorization", wrong)
	}
	expectPost(t, http.StatusOK, node+unblockPath, annInJSON, "Via", "x", "Authorization", token)
	expectPost(t, http.StatusOK, node+unblockPath, annInJSON)
}

func TestAppActionsApplyToOtherAccounts(t *testing.T) {
	t.Parallel()
	node := startLocal(t, t.TempDir(), func(c *AgentConfig) { c.Edge.AppActions = admission.OfApplications })
	expectPost(t, http.StatusOK, node+unblockPath, annInJSON, "Via", "x")
	expectPost(t, http.StatusForbidden, node+"/backup", "", "Via", "x")
}

func TestSidecarLendsNoAccount(t *testing.T) {
	t.Parallel()
	node := startLocal(t, t.TempDir(), nil)
	sidecar, _ := runFollower(t, "sidecar", node, GatewayConfig{Domain: DomainConfig{NoIssuer: true}})
	expectPost(t, http.StatusOK, sidecar+blockPath, annInJSON)
	expectPost(t, http.StatusForbidden, sidecar+unblockPath, annInJSON)
	expectPost(t, http.StatusForbidden, sidecar+blockPath, `{"who":{"tenant":"acme"}}`)
}

// A token that other accounts may have read makes no admin, and does not stop the node.
func TestExposedAdminTokenIsIgnored(t *testing.T) {
	t.Parallel()
	dir, token := t.TempDir(), bearer.New()
	os.Mkdir(filepath.Join(dir, "n1"), 0o700)
	os.Chmod(writeFile(t, filepath.Join(dir, "n1", adminTokenFile), token), 0o644)
	node := startLocal(t, dir, nil)
	expectPost(t, http.StatusForbidden, node+unblockPath, annInJSON, "Via", "x", "Authorization", "Bearer "+token)
	expectPost(t, http.StatusForbidden, node+unblockPath, annInJSON, "Via", "x", "Authorization", "Bearer ")
	expectPost(t, http.StatusOK, node+unblockPath, annInJSON)
}

func TestConsoleAsksOthersToSignIn(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	console := startLocal(t, dir, nil) + "/console/"
	file := filepath.Join(dir, "n1", adminTokenFile)
	browser := &http.Client{Jar: must(cookiejar.New(nil))}
	visit := func(want int, text, method, page string, form url.Values) {
		t.Helper()
		status, body := send(t, browser, method, console+page, form.Encode(),
			"Via", "x", "Content-Type", "application/x-www-form-urlencoded")
		if status != want || !strings.Contains(body, text) {
			t.Fatalf("%s /console/%s = %d, want %d and %q:\n%s", method, page, status, want, text, body)
		}
	}

	if status, _ := send(t, browser, "GET", console+"history", ""); status != http.StatusOK {
		t.Errorf("GET /console/history as the node's account = %d, want 200", status)
	}
	visit(http.StatusUnauthorized, file, "GET", "history", nil)
	visit(http.StatusUnauthorized, file, "POST", "sign-in", url.Values{"token": {bearer.New()}})
	visit(http.StatusOK, "Sign out", "POST", "sign-in", url.Values{"token": {must(bearer.ReadFile(file))}})
	visit(http.StatusOK, "History", "GET", "history", nil)
	visit(http.StatusUnauthorized, file, "POST", "sign-out", nil)
	visit(http.StatusUnauthorized, file, "GET", "history", nil)
}
