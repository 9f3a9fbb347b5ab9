package rpc_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/internal/token"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// Rotate refuses invalid claims and grace periods, names the field, and stores nothing. It accepts the highest valid
// value of the claim gen.
func TestRotateRefusesInvalidRequests(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	claims := func(more string) string {
		return fmt.Sprintf(`"claims":{"iss":"i","iat":%d,"exp":%d,%s}`, apitest.Noon.Unix(), apitest.Noon.Unix()+600, more)
	}

	for body, field := range map[string]string{
		claims(`"sid":"canary","gen":-1`):                 "gen",
		claims(`"sid":"canary","gen":1.5`):                "gen",
		claims(`"sid":"canary","gen":"1"`):                "gen",
		claims(`"sid":"canary","gen":2147483647`):         "gen",
		claims(`"sid":"canary","auth_time":"noon"`):       "auth_time",
		claims(`"sid":"canary","auth_time":17936208000`):  "auth_time",
		claims(`"sid":["canary"],"jti":"canary"`):         "sid",
		claims(`"sub":"canary"`):                          "claims",
		claims(`"sid":"canary"`) + `,"grace":"0s"`:        "grace",
		claims(`"sid":"canary"`) + `,"grace":"0.9s"`:      "grace",
		claims(`"sid":"canary"`) + `,"grace":"-30s"`:      "grace",
		claims(`"sid":"canary"`) + `,"grace":"34560001s"`: "grace",
		`"token":"a.b.c"`:                                 "token",
		``:                                                "token",
	} {
		if r := f.Post("Rotate", "{"+body+"}"); r.Code != "invalid_argument" || r.Detail.GetField() != field {
			t.Errorf("Rotate({%s}) = %+v, want invalid_argument for the field %s", body, r, field)
		}
	}

	if r := f.Post("Rotate", "{"+claims(`"sid":"canary"`)+`,"graze":"1s"}`); r.Code != "invalid_argument" {
		t.Errorf("Rotate(misspelled field) = %+v, want invalid_argument", r)
	}
	if records := f.Node.Status().Table.Items; records != 0 {
		t.Errorf("the table has %d records after the refusals, want 0", records)
	}

	// The claim gen counts rotations and must fit an int32, so math.MaxInt32-1 is the last value that can be rotated.
	r := f.Post("Rotate", "{"+claims(`"sid":"s","gen":2147483646`)+"}")
	if m, _ := r.Message.(*revokdv1.RotateResponse); m.GetNext().GetGen() != 2147483647 {
		t.Errorf("Rotate(gen 2147483646) = %+v, want the next gen 2147483647", r)
	}
}

// Rotate exchanges a refresh token for its successor. This test takes one token through all outcomes: rotated,
// repeated, reused and revoked. The metrics count each of them, but only the reuse is audited.
func TestRotateCountsAllOutcomesAndAuditsOnlyReuse(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	item := func(sid string) string {
		return `{"token":"` + f.Mint(devissuer.Params{Sub: "canary", Sid: sid}) + `"}`
	}

	// A token may be rotated again within the grace period.
	stolen := item("s1")
	for _, want := range []string{"ROTATION_ROTATED", "ROTATION_REPEATED"} {
		if r := f.Post("Rotate", stolen); r.Field("outcome") != want || r.Field("next.sid") != "s1" {
			t.Fatalf("Rotate = %+v, want %s and the sid s1", r, want)
		}
	}

	// After the default grace period of 30 s, rotating it again is a reuse, which revokes the session. The batch also
	// has a fresh token and an invalid item.
	f.Advance(31 * time.Second)
	r := f.Post("RotateBatch", `{"items":[`+item("s2")+`,{},`+stolen+`]}`)
	for field, want := range map[string]string{
		"results.0.response.outcome": "ROTATION_ROTATED", "results.1.error.code": "invalid_argument",
		"results.2.response.outcome": "ROTATION_REUSED", "results.2.response.rule.reason": "REASON_TOKEN_REUSED",
		"results.2.response.next": "", "receipt.ack": "ACK_LEVEL_QUORUM",
	} {
		if got := r.Field(field); got != want {
			t.Errorf("RotateBatch: %s = %q, want %q", field, got, want)
		}
	}

	// The session is now revoked. A further attempt writes nothing, and so gets no receipt.
	if r := f.Post("Rotate", stolen); r.Field("outcome") != "ROTATION_REVOKED" || r.Field("receipt") != "" {
		t.Errorf("Rotate after the reuse = %+v, want ROTATION_REVOKED without a receipt", r)
	}

	lines := f.AuditOf("write")
	if len(lines) != 1 || lines[0]["method"] != "RotateBatch" || lines[0]["reason"] != "token-reused" ||
		lines[0]["target"] != "session" || lines[0]["outcome"] != "revoked" {
		t.Errorf("audit lines = %v, want one: RotateBatch has revoked a session for token-reused", lines)
	}

	_, page := f.Get("/metrics")
	counts := map[string]int{"rotated": 2, "repeated": 1, "reused": 1, "revoked": 1, "refused": 1, "no_majority": 0}
	for outcome, n := range counts {
		if line := fmt.Sprintf("revokd_rotations_total{outcome=%q} %d\n", outcome, n); !strings.Contains(page, line) {
			t.Errorf("GET /metrics lacks a line, want %s", line)
		}
	}
}

// A token without a session stays revoked for the rest of a long grace period, whichever logout has ended the session
// that its rotation began. The vectors of TestDoubleVectors have the same for tokens with a session.
func TestLateRepeatWithoutSessionUndoesNoLogout(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	exp := apitest.Noon.Add(30 * day).Unix()
	for name, first := range map[string]string{
		"with a jti":   fmt.Sprintf(`{"sub":"ann","jti":"r0","iat":%d,"exp":%d}`, apitest.Noon.Unix(), exp),
		"without jti":  fmt.Sprintf(`{"sub":"ann","iat":%d,"exp":%d}`, apitest.Noon.Unix(), exp),
		"without iat":  fmt.Sprintf(`{"sub":"ann","jti":"r0","exp":%d}`, exp),
		"with neither": fmt.Sprintf(`{"sub":"ann","exp":%d}`, exp),
	} {
		for _, scope := range []string{"SESSION", "EVERYWHERE", "OTHER_DEVICES"} {
			t.Run(name+" "+scope, func(t *testing.T) {
				t.Parallel()
				f := apitest.Start(t, apitest.SingleKey, func(c *apitest.Setup) {
					c.Issuer = func(i *token.Issuer) {
						*i = token.Issuer{Secret: []byte(doubleSecret), MaxTokenLifetime: 30 * day}
					}
				})
				renewal := `{"token":"` + signAt(t, first, apitest.Noon) + `","grace":"2592000s"}`
				sid := f.Post("Rotate", renewal).Field("next.sid")

				f.Advance(day + 499*time.Millisecond) // a logout then waits only 1 ms for the next second
				if r := f.Post("Rotate", renewal); r.Field("outcome") != "ROTATION_REPEATED" {
					t.Fatalf("Rotate after a day = %+v, want ROTATION_REPEATED", r)
				}
				if scope == "OTHER_DEVICES" {
					sid = "another"
				}
				access := signAt(t, `{"sub":"ann","sid":"`+sid+`"}`, f.Clock.Now())
				if r := f.Post("Logout", `{"token":"`+access+`","scope":"LOGOUT_SCOPE_`+scope+`"}`); r.Code != "ok" {
					t.Fatalf("Logout = %+v, want no error", r)
				}

				f.Advance(29*day - time.Minute)
				if r := f.Post("Rotate", renewal); r.Field("outcome") != "ROTATION_REVOKED" {
					t.Errorf("Rotate in the token's last minute = %+v, want ROTATION_REVOKED", r)
				}
			})
		}
	}
}

// A caller may rotate a token only if its credential allows it to revoke the token's session.
func TestRotateNeedsPermissionToRevokeSession(t *testing.T) {
	t.Parallel()
	claims := fmt.Sprintf(`{"claims":{"iss":%q,"sid":"s","tenant_id":"t1","iat":%d,"exp":%d}}`,
		devissuer.Name, apitest.Noon.Unix(), apitest.Noon.Unix()+600)
	const tenant = `, grants: [{iss: "` + devissuer.Name + `", tenant_id: t1}]`

	for _, c := range []struct {
		limits string
		tenant string // of a signed token; if empty, the request has bare claims
		want   string // the outcome, or the kind of error
	}{
		{limits: ", actions: [logout]", want: "ROTATION_ROTATED"},
		{limits: ", actions: [block]", want: "action"},
		{limits: `, grants: [{iss: "` + devissuer.Name + `"}]`, want: "ROTATION_ROTATED"},
		{limits: `, grants: [{iss: other}]`, want: "grant"},
		{limits: tenant, want: "grant"},
		{limits: tenant, tenant: "t2", want: "grant"},
		{limits: tenant, tenant: "t1", want: "ROTATION_ROTATED"},
	} {
		f, body := apitest.LimitedTo(t, c.limits), claims
		f.UseToken(apitest.TokenOf("writer"))
		if c.tenant != "" {
			body = `{"token":"` + f.Mint(devissuer.Params{Sid: "s", Claims: map[string]any{"tenant_id": c.tenant}}) + `"}`
		}

		r := f.ViaConnect(f.Client())("Rotate", body)
		if r.Code != "ok" {
			if r.Detail.GetKind() != c.want {
				t.Errorf("Rotate with the limits %q and the tenant %q = %+v, want %s", c.limits, c.tenant, r, c.want)
			}
			continue
		}

		// The credential must also suffice to revoke the session after a reuse.
		f.Advance(time.Minute)
		if again := f.Post("Rotate", body); r.Field("outcome") != c.want ||
			again.Field("outcome") != "ROTATION_REUSED" {
			t.Errorf("Rotate with the limits %q and the tenant %q = %+v, then %+v, want %s, then ROTATION_REUSED",
				c.limits, c.tenant, r, again, c.want)
		}
	}
}
