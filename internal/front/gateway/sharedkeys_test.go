package gateway_test

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/front/gateway"
	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/token"
)

// Keys in a file that a provider uses for all its customers go on working, because the application may check the tenant
// itself. Unless an issuer is configured, the log and the status warn of them, but not the public /readyz.
func TestSharedKeysWorkAndAreReported(t *testing.T) {
	const entra = `"issuer":"https://login.example/{tenantid}/v2.0",`
	for name, c := range map[string]struct {
		mark     string // a member of each key
		named    bool   // the issuer is configured
		settings gateway.Settings
		reported bool
	}{
		"shared keys":         {mark: entra, reported: true},
		"with a user header":  {mark: entra, settings: gateway.Settings{UserHeader: "X-User"}, reported: true},
		"with an issuer":      {mark: entra, named: true},
		"keys without a mark": {},
	} {
		t.Run(name, func(t *testing.T) {
			f := apitest.Start(t, apitest.SingleKey, func(s *apitest.Setup) {
				s.Gateway = &c.settings
				s.Issuer = func(i *token.Issuer) {
					path := filepath.Join(t.TempDir(), "keys")
					keys := bytes.ReplaceAll(i.KeysJSON, []byte(`"kty"`), []byte(c.mark+`"kty"`))
					if err := os.WriteFile(path, keys, 0o600); err != nil {
						t.Fatal(err)
					}
					i.KeysJSON, i.SecretFiles = nil, []string{path}
					if !c.named {
						i.Name = ""
					}
				}
			})

			header := "Bearer " + f.Mint(devissuer.Params{Sub: "ann"})
			for _, path := range []string{gateway.CheckPath, gateway.RequirePath} {
				if got := ask(t, f, path, "Authorization", header); !strings.HasPrefix(got, "200 active") {
					t.Errorf("%s = %q, want 200 active", path, got)
				}
			}

			status := f.Post("Status", "{}").Field("conditions")
			for view, text := range map[string]string{"log": f.Logs.String(), "status": status} {
				if got := strings.Contains(text, "key_scope"); got != c.reported {
					t.Errorf("the %s has key_scope: %t, want %t", view, got, c.reported)
				}
			}
			if c.reported && !strings.Contains(status, "--user-claim sub") {
				t.Errorf("the conditions are %s, want a remedy that says how to keep the user claim", status)
			}
			if _, page := f.Get("/readyz"); strings.Contains(page, "key_scope") {
				t.Errorf("/readyz = %s, want no key_scope", page)
			}
		})
	}
}
