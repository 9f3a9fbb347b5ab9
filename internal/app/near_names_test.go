package app

import (
	"fmt"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/app/edge"
	"github.com/revokd/revokd/internal/server"
)

// The status warns of user pools, issuers and node names that differ only in case or spaces.
func TestSimilarNamesWarn(t *testing.T) {
	t.Parallel()
	// pools returns the settings of the issuers "a" and "b", with the given values for user_pool.
	pools := func(a, b string) tokenSettings {
		return issuerEntry(`,"user_pool":"` + a +
			`"},{"issuer":"b","jwks_url":"https://b.example/keys","user_pool":"` + b + `"`)
	}
	for _, c := range []struct {
		settings    tokenSettings
		granted     string // the issuer in a grant of --credentials; the settings have the issuer "a"
		voter       string // --first-voters; the node is called n1
		wantWarning string // part of the warning; empty: none
	}{
		{settings: pools("shop", "shop"), granted: "a", voter: "n1"},
		{settings: pools("shop", "staff"), granted: "c", voter: "n2"},
		{settings: pools("shop", "Shop"), granted: "a", voter: "n1", wantWarning: `user_pool: "Shop" and "shop"`},
		{settings: pools("shop", "shop "), granted: "a", voter: "n1", wantWarning: `"shop" and "shop "`},
		{
			settings: pools("my shop", `my\u00a0shop\u200b`), granted: "a", voter: "n1",
			wantWarning: `"my\u00a0shop\u200b"`,
		},
		{settings: issuerEntry(""), granted: "A", voter: "n1", wantWarning: `--credentials: "A" and "a"`},
		{settings: issuerEntry(""), granted: "a", voter: "N1", wantWarning: `--node-name: "N1" and "n1"`},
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
		if notes := notesOf(a.nameConditions); !isWantedWarning(notes, c.wantWarning) {
			t.Errorf("%+v: the status says %q, want %q", c, notes, c.wantWarning)
		}
	}
}
