package library_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/front/library"
	"github.com/revokd/revokd/internal/testkit/apitest"
)

// A stencil gives the fingerprint key away, so only a caller who may hold a replica gets one, or an application that
// --app-filter allows. Others get their verdict, and the reason.
func TestFilterNeedsTheRightToSubscribe(t *testing.T) {
	t.Parallel()
	want := func(who, answer string, allowed bool) {
		t.Helper()
		if !strings.Contains(answer, `"verdict":"active"`) || strings.Contains(answer, `"stencil"`) != allowed ||
			strings.Contains(answer, `"unavailable":"role"`) == allowed {
			t.Errorf("%s gets %s, want active, and a stencil: %v", who, answer, allowed)
		}
	}

	f := apitest.Start(t, func(c *apitest.Setup) {
		c.API.Dev, c.API.Credentials = nil, apitest.Tokens(t)
		c.API.Now = func() time.Time { return apitest.Noon }
	})
	body := `{"position":0` + apitest.SyncTokens(f.Mint(devissuer.Params{Sub: "alice"})) + `}`
	for role, allowed := range map[string]bool{"reader": false, "writer": false, "subscriber": true, "admin": true} {
		f.UseToken(apitest.TokenOf(role))
		_, answer := f.Send(http.MethodPost, library.Path, "application/json", body, "Revokd-Filter", "stencil=0")
		want(role, answer, allowed)
	}

	for _, flag := range []bool{false, true} {
		f = apitest.Start(t, apitest.OnNetwork, func(c *apitest.Setup) { c.API.AppFilter = flag })
		for from, allowed := range map[string]bool{apitest.ContainerAddr: flag, apitest.LocalAddr: true} {
			w := f.ServeFrom(http.MethodPost, from, "localhost", library.Path, body, "Revokd-Filter", "stencil=0")
			want(from, w.Body.String(), allowed)
		}
	}
}

// The filter has the revocations of all tenants, so a credential with grants gets it only if its user asks for it.
func TestAutomaticFilterNeedsACredentialWithoutGrants(t *testing.T) {
	t.Parallel()
	const automatic, stated = "offset=0&calls=1000&room=1000000", "offset=0"
	for _, c := range []struct{ limits, header, want string }{
		{"", automatic, `"more":true`},
		{", grants: [{tenant_id: acme}]", automatic, `"unavailable":"role"`},
		{", grants: [{tenant_id: acme}]", stated, `"more":true`},
	} {
		f := apitest.Start(t, func(s *apitest.Setup) {
			s.API.Dev, s.API.Now = nil, func() time.Time { return apitest.Noon }
			s.API.Credentials = apitest.ParseCredentials(t,
				`tokens: [{name: till, sha256: $WRITER, role: "subscriber,writer", expires: 2026-12-01T00:00:00Z`+
					c.limits+"}]")
		})
		f.UseToken(apitest.TokenOf("writer"))
		body := `{"run":"` + callSync(f, t, syncResponse{}, "").Run + `"}`
		_, got := f.Send(http.MethodPost, library.Path, "application/json", body, "Revokd-Filter", c.header)
		if !strings.Contains(got, c.want) {
			t.Errorf("with the limits %q, %s gets %s, want %s", c.limits, c.header, got, c.want)
		}
	}
}

// The tokens that a filter has cleared count as checks. Otherwise a few unknown verdicts would be most of a node's.
func TestClearedTokensCountAsChecks(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	f.Send(http.MethodPost, library.Path, "application/json", "{}", "Revokd-Filter", "cleared=700")
	const want = `revokd_checks_total{cause="",verdict="active"} 700`
	if _, got := f.Send(http.MethodGet, "/metrics", "", ""); !strings.Contains(got, want+"\n") {
		t.Errorf("the metrics lack %s", want)
	}
}

// The header takes only numbers. Those beyond the request's tokens or the node's position, and parameters of a later
// release, do no harm.
func TestFilterHeader(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	body := `{"run":"` + callSync(f, t, syncResponse{}, "").Run + `"}`
	for header, want := range map[string]string{
		"stencil=7&later=x":             `"filter":{}`,
		"position=18446744073709551615": `"filter":{"from":18446744073709551615}`,
		"position=-1":                   "Revokd-Filter",
		"offset=":                       "Revokd-Filter",
		"%":                             "Revokd-Filter",
	} {
		_, got := f.Send(http.MethodPost, library.Path, "application/json", body, "Revokd-Filter", header)
		if !strings.Contains(got, want) {
			t.Errorf("with the header %q the answer is %s, want %s", header, got, want)
		}
	}
}
