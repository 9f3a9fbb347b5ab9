package gateway_test

import (
	"bytes"
	"encoding/base64"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/front/gateway"
	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/token"
)

// Keys in a file that a provider uses for all its customers authenticate nobody unless an issuer is configured. They
// still serve a gateway that leaves authentication to others, and the keys of other files are not affected.
func TestSharedKeysAuthenticateNobody(t *testing.T) {
	const entra = `"issuer":"https://login.example/{tenantid}/v2.0",`
	for name, c := range map[string]struct {
		mark           string // a member of each key
		named          bool   // the issuer is configured
		settings       gateway.Settings
		require, check string
	}{
		"shared keys":         {entra, false, gateway.Settings{}, "401 invalid", "200 active"},
		"with a user header":  {entra, false, gateway.Settings{UserHeader: "X-User"}, "401 invalid", "401 invalid"},
		"the proxy verifies":  {entra, false, gateway.Settings{Verified: true}, "200 active", "200 active"},
		"with an issuer":      {entra, true, gateway.Settings{}, "200 active", "200 active"},
		"keys without a mark": {"", false, gateway.Settings{}, "200 active", "200 active"},
	} {
		t.Run(name, func(t *testing.T) {
			save := func(content []byte) string {
				path := filepath.Join(t.TempDir(), "key")
				if err := os.WriteFile(path, content, 0o600); err != nil {
					t.Fatal(err)
				}
				return path
			}
			f := apitest.Start(t, apitest.SingleKey, func(s *apitest.Setup) {
				s.Gateway, s.Tokens.Remember = &c.settings, 1<<20
				s.Issuer = func(i *token.Issuer) {
					keys := bytes.ReplaceAll(i.KeysJSON, []byte(`"kty"`), []byte(c.mark+`"kty"`))
					// The application's own key is in the same file.
					own := base64.RawURLEncoding.EncodeToString([]byte(apitest.AppSecret))
					keys = bytes.Replace(keys, []byte("[{"), []byte(`[{"kty":"oct","k":"`+own+`"},{`), 1)
					i.KeysJSON, i.SecretFiles = nil, []string{save(keys)}
					if !c.named {
						i.Name = ""
					}
				}
			})

			// The path /gateway/check comes first, so that the token is in the cache afterwards.
			header := "Bearer " + f.Mint(devissuer.Params{Sub: "ann"})
			check := ask(t, f, gateway.CheckPath, "Authorization", header)
			if got := ask(t, f, gateway.RequirePath, "Authorization", header); got != c.require || check != c.check {
				t.Errorf("require, check = %q, %q; want %q, %q", got, check, c.require, c.check)
			}

			warned := strings.Contains(f.Logs.String(), "for all its customers")
			if want := c.mark != "" && !c.named; warned != want {
				t.Errorf("the log has a warning: %t, want %t", warned, want)
			}

			own, err := devissuer.MintWith([]byte(apitest.AppSecret), devissuer.Params{Sub: "bob"}, f.Clock.Now())
			if err != nil {
				t.Fatal(err)
			}
			got := ask(t, f, gateway.RequirePath, "Authorization", "Bearer "+own)
			if !c.named && !strings.HasPrefix(got, "200 active") {
				t.Errorf("require with a token of the other file = %q, want 200 active", got)
			}
		})
	}
}
