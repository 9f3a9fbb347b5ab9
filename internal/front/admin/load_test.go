package admin_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/front/admin"
	"github.com/revokd/revokd/internal/testkit/apitest"
)

// The revocation latency covers the calls that revoke, in the API and in OAuth. It leaves out dry runs, and the invalid
// requests that anybody can send to an open endpoint.
func TestRevocationLatencyCountsOnlyRevocations(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	l := admin.New(admin.Config{Server: f.Server.Server, Node: f.Node, Recent: f.Server.Recent})
	l.Sample(apitest.Noon)

	const api, json, form = apitest.RevocationPath, "application/json", "application/x-www-form-urlencoded"
	token := func() string { return f.Mint(devissuer.Params{Sub: "ann"}) }
	for i, c := range []struct {
		path, contentType, body string
		timed                   bool
	}{
		{api + "Logout", json, `{"token":"` + token() + `"}`, true},
		{api + "RevokeBatch", json, `{"items":[{"token":"` + token() + `"}]}`, true},
		{api + "Diagnose", json, `{"tokens":["` + token() + `"]}`, false},
		{"/oauth2/revoke", form, "token=" + token(), true},
		{"/oauth2/revoke", form, "token=junk", false},
		{"/oauth2/revoke", form, "token=" + token() + "AAAA", false},
		{"/logout/backchannel", form, "logout_token=junk", false},
		{"/logout/webhook", json, "{}", false},
		{"/global-token-revocation", json, "{}", false},
	} {
		f.Send(http.MethodPost, c.path, c.contentType, c.body)
		l.Sample(apitest.Noon.Add(time.Duration(i+1) * time.Minute))
		if timed := l.Samples()[i].GetRevocationP50() != nil; timed != c.timed {
			t.Errorf("call %d, of %s: in the revocation latency: %v, want %v", i, c.path, timed, c.timed)
		}
	}
}
