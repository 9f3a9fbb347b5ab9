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

func TestNearNames(t *testing.T) {
	t.Parallel()
	pools := func(a, b string) tokenSettings {
		return entry(`,"user_pool":"` + a +
			`"},{"issuer":"b","jwks_url":"https://b.example/keys","user_pool":"` + b + `"`)
	}
	for _, c := range []struct {
		settings             tokenSettings
		granted, voter, want string
	}{
		{pools("shop", "shop"), "a", "n1", ""},
		{pools("shop", "staff"), "c", "n2", ""},
		{pools("shop", "Shop"), "a", "n1", `user_pool: "Shop" and "shop"`},
		{pools("shop", "shop "), "a", "n1", `"shop" and "shop "`},
		{pools("my shop", `my\u00a0shop\u200b`), "a", "n1", `"my\u00a0shop\u200b"`},
		{entry(""), "A", "n1", `--credentials: "A" and "a"`},
		{entry(""), "a", "N1", `--node-name: "N1" and "n1"`},
	} {
		guard := access.NewGuard(access.Config{Now: time.Now})
		file := fmt.Appendf(nil, "certificates: [{name: till, grants: [{iss: %q}]}]", c.granted)
		guard.SetCredentials(must(access.Parse(file, time.Now())))
		a := &agent{cfg: AgentConfig{NodeName: "n1"}}
		a.cfg.Cluster.FirstVoters, a.verifier = []string{c.voter}, c.settings.verifier(t)
		a.reloader, a.edge = a.newReloader(), &edge.Edge{Server: must(server.New(server.Config{Guard: guard}))}

		a.updateNameWarnings()
		if notes := notesOf(a.nameConditions); !strings.Contains(notes, c.want) || (notes == "") != (c.want == "") {
			t.Errorf("%+v: the status says %q, want %q", c, notes, c.want)
		}
	}
}
