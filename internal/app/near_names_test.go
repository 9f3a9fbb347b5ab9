package app

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/app/edge"
	"github.com/revokd/revokd/internal/server"
)

// The status warns of user pools, issuers and node names that differ only in case or spaces.
func TestSimilarNamesWarn(t *testing.T) {
	t.Parallel()
	pools := func(a, b string) tokenSettings {
		return issuerEntry(`,"user_pool":"` + a +
			`"},{"issuer":"b","jwks_url":"https://b.example/keys","user_pool":"` + b + `"`)
	}
	for _, c := range []struct {
		settings tokenSettings
		granted  string // the issuer in a grant of --credentials; the settings have the issuer "a"
		voter    string // --first-voters; the node is called n1
		want     string // part of the warning; empty: none
	}{
		{pools("shop", "shop"), "a", "n1", ""},
		{pools("shop", "staff"), "c", "n2", ""},
		{pools("shop", "Shop"), "a", "n1", `user_pool: "Shop" and "shop"`},
		{pools("shop", "shop "), "a", "n1", `"shop" and "shop "`},
		{pools("my shop", `my\u00a0shop\u200b`), "a", "n1", `"my\u00a0shop\u200b"`},
		{issuerEntry(""), "A", "n1", `--credentials: "A" and "a"`},
		{issuerEntry(""), "a", "N1", `--node-name: "N1" and "n1"`},
	} {
		guard := access.NewGuard(access.Config{Now: time.Now})
		file := fmt.Appendf(nil, "certificates: [{name: till, grants: [{iss: %q}]}]", c.granted)
		guard.SetCredentials(must(access.Parse(file, time.Now())))
		a := &agent{cfg: AgentConfig{NodeName: "n1"}}
		a.cfg.Cluster.FirstVoters = []string{c.voter}
		a.verifier = c.settings.verifier(t)
		a.reloader = a.newReloader()
		a.edge = &edge.Edge{Server: must(server.New(server.Config{Guard: guard}))}

		a.updateNameWarnings()
		if notes := notesOf(a.nameConditions); !strings.Contains(notes, c.want) || (notes == "") != (c.want == "") {
			t.Errorf("%+v: the status says %q, want %q", c, notes, c.want)
		}
	}
}
