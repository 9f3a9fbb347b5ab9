package app

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"connectrpc.com/connect"
	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/app/edge"
	"github.com/revokd/revokd/internal/testkit/logtest"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// SIGHUP reloads the issuers, the settings and the TLS files, or none of them if one is invalid.
func TestReloadIsAllOrNothing(t *testing.T) {
	t.Parallel()
	files := issueCertificates(t, "prod", "n1")["n1"]
	dir := t.TempDir()
	put := func(path, text string) {
		t.Helper()
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	id, err := sharedIdentity()
	if err != nil {
		t.Fatal(err)
	}
	put(filepath.Join(dir, "jwks.json"), string(id.issuer.JWKS()))
	put(filepath.Join(dir, "key"), "000102030405060708090a0b0c0d0e0f\n")
	writeIssuers := func(names ...string) {
		t.Helper()
		var list []string
		for _, name := range names {
			list = append(list, fmt.Sprintf(`{"issuer":%q,"keys_file":"jwks.json"}`, name))
		}
		put(filepath.Join(dir, "issuers.json"), `{"issuers":[`+strings.Join(list, ",")+`]}`)
	}

	// Start a node with one issuer.
	writeIssuers("https://a.example")
	signals := make(chan os.Signal)
	logged := new(logtest.Buffer)
	var applied atomic.Int32 // counts only signals, because there is no ConfigFile to poll
	r := startAgent(t, AgentConfig{
		NodeName: "n1", APIAddr: "127.0.0.1:0", DataDir: t.TempDir(), TLS: files,
		KeyFile: filepath.Join(dir, "key"), IssuersFile: filepath.Join(dir, "issuers.json"),
		Reread: func() (edge.Rates, func(), error) { return edge.Rates{}, func() { applied.Add(1) }, nil },
		Reload: signals, Logger: hclog.New(&hclog.LoggerOptions{Output: logged}),
	})
	service := revokdv1connect.NewRevocationServiceClient(r.client(files), r.url)
	activeIssuers := func() []string {
		t.Helper()
		res, err := service.Status(t.Context(), connect.NewRequest(&revokdv1.StatusRequest{}))
		if err != nil {
			t.Fatal(err)
		}
		return res.Msg.GetIssuers()
	}
	eventually(t, "the journal is read",
		func() bool { return slices.Equal(activeIssuers(), []string{"https://a.example"}) })

	// reloadUntilLogged sends SIGHUP until the log has a new line with want.
	reloadUntilLogged := func(want string) {
		t.Helper()
		before := strings.Count(logged.String(), want)
		eventually(t, want, func() bool { // a node that is still reading its journal refuses to reload
			signals <- syscall.SIGHUP
			return strings.Count(logged.String(), want) > before
		})
	}

	// A broken certificate fails the reload, although the new issuers file is valid.
	writeIssuers("https://a.example", "https://b.example")
	certificate, err := os.ReadFile(files.Cert)
	if err != nil {
		t.Fatal(err)
	}
	put(files.Cert, "half a certificate")
	reloadUntilLogged("nothing was reloaded")
	if applied.Load() != 0 {
		t.Error("a failed reload has applied the settings, want nothing applied")
	}

	// With the certificate repaired, everything is applied.
	put(files.Cert, string(certificate))
	reloadUntilLogged("reloaded: issuers=2 tls=true")
	if got := activeIssuers(); !slices.Equal(got, []string{"https://a.example", "https://b.example"}) ||
		applied.Load() == 0 {
		t.Errorf("the reload gives the issuers %q and applies the settings %d times, want a and b, and at least 1",
			got, applied.Load())
	}

	// An issuer without keys is invalid, so the former issuers stay.
	put(filepath.Join(dir, "issuers.json"), `{"issuers":[{"issuer":"https://c.example"}]}`)
	reloadUntilLogged("nothing was reloaded")
	if got := activeIssuers(); len(got) != 2 {
		t.Errorf("after a failed reload the issuers are %q, want the former two", got)
	}
}
