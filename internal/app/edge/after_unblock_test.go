package edge

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/front/gateway"
	"github.com/revokd/revokd/internal/front/oauth"
)

// A node that holds a block, and lacks the unblock that the caller knows of, says Revoked only at the gateway.
func TestRevokdAfterUnblock(t *testing.T) {
	front := func(s *setup) { s.front = &gateway.Settings{} }
	writer, behind := start(t, front), start(t, front) // like two nodes that have lost each other
	token := writer.mint(devissuer.Params{Sub: "canary-ann"})
	match := fmt.Sprintf(`{"match":{"claims":{"iss":%q,"sub":"canary-ann"}}}`, devissuer.Name)
	for _, f := range []*fixture{writer, behind} {
		f.send(http.MethodPost, revocationPath+"Block", "application/json", match)
	}
	res, _ := writer.send(http.MethodPost, revocationPath+"Unblock", "application/json", match)
	after, one := res.Header.Get("Revokd-After"), `{"token":"`+token+`"}`

	for method, body := range map[string]string{"Check": one, "Explain": one, "CheckBatch": `{"items":[` + one + `]}`} {
		t.Run(method, func(t *testing.T) {
			t.Parallel()
			for _, c := range []struct {
				at          *fixture
				after, want string
			}{
				{writer, after, `"verdict":"VERDICT_ACTIVE"`},
				{behind, after, `"unknownCause":"after"`},
				{behind, strings.Repeat("x", 3000), `"verdict":"VERDICT_REVOKED"`}, // anybody can send this
			} {
				_, got := c.at.send(http.MethodPost, revocationPath+method, "application/json", body, "Revokd-After", c.after)
				if !strings.Contains(got, c.want) {
					t.Errorf("%s, want %s", got, c.want)
				}
			}
		})
	}
	t.Run("gateway and introspection", func(t *testing.T) {
		t.Parallel()
		res, _ := behind.send(http.MethodGet, "/gateway/check", "", "", "Authorization", "Bearer "+token, "Revokd-After", after)
		if res.StatusCode != http.StatusUnauthorized { // a proxy may let 503 pass
			t.Errorf("the gateway: %s", res.Status)
		}
		const form = "application/x-www-form-urlencoded"
		res, _ = behind.send(http.MethodPost, oauth.IntrospectPath, form, "token="+token, "Revokd-After", after)
		if res.StatusCode != http.StatusServiceUnavailable {
			t.Errorf("introspection: %s", res.Status)
		}
	})
}
