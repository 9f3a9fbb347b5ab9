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

	// Use a second Front that is not running, so that only this test takes samples. The first call starts a period.
	front := admin.New(admin.Config{Server: f.Server.Server, Node: f.Node, Recent: f.Server.Recent})
	front.Sample(apitest.Noon)

	const api, json, form = apitest.RevocationPath, "application/json", "application/x-www-form-urlencoded"
	token := func() string { return f.Mint(devissuer.Params{Sub: "ann"}) }
	for i, c := range []struct {
		path, contentType, body string
		wantTimed               bool
	}{
		{path: api + "Logout", contentType: json, body: `{"token":"` + token() + `"}`, wantTimed: true},
		{
			path: api + "RevokeBatch", contentType: json,
			body: `{"items":[{"token":"` + token() + `"}]}`, wantTimed: true,
		},
		{path: api + "Diagnose", contentType: json, body: `{"tokens":["` + token() + `"]}`, wantTimed: false},
		{path: "/oauth2/revoke", contentType: form, body: "token=" + token(), wantTimed: true},
		{path: "/oauth2/revoke", contentType: form, body: "token=junk", wantTimed: false},
		{path: "/oauth2/revoke", contentType: form, body: "token=" + token() + "AAAA", wantTimed: false},
		{path: "/logout/backchannel", contentType: form, body: "logout_token=junk", wantTimed: false},
		{path: "/logout/webhook", contentType: json, body: "{}", wantTimed: false},
		{path: "/global-token-revocation", contentType: json, body: "{}", wantTimed: false},
	} {
		// Sample i covers only call i, so it has a median latency exactly if that call was timed.
		f.Send(http.MethodPost, c.path, c.contentType, c.body)
		front.Sample(apitest.Noon.Add(time.Duration(i+1) * time.Minute))
		if timed := front.Samples()[i].GetRevocationP50() != nil; timed != c.wantTimed {
			t.Errorf("POST %s (case %d) counts in the revocation latency: %t, want %t", c.path, i, timed, c.wantTimed)
		}
	}
}
