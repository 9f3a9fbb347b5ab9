package edge

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/devissuer"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// Vector 15 of rotation.
func TestRotateRefuses(t *testing.T) {
	f := start(t)
	claims := func(more string) string {
		return fmt.Sprintf(`"claims":{"iss":"i","iat":%d,"exp":%d,%s}`, noon.Unix(), noon.Unix()+600, more)
	}
	for body, field := range map[string]string{
		claims(`"sid":"canary","gen":-1`):                "gen",
		claims(`"sid":"canary","gen":1.5`):               "gen",
		claims(`"sid":"canary","gen":"1"`):               "gen",
		claims(`"sid":"canary","gen":2147483647`):        "gen",
		claims(`"sid":"canary","auth_time":"noon"`):      "auth_time",
		claims(`"sid":"canary","auth_time":17936208000`): "auth_time",
		claims(`"sid":["canary"],"jti":"canary"`):        "sid",
		claims(`"sub":"canary"`):                         "claims",
		claims(`"sid":"canary"`) + `,"grace":"0s"`:       "grace",
		claims(`"sid":"canary"`) + `,"grace":"0.9s"`:     "grace",
		claims(`"sid":"canary"`) + `,"grace":"-30s"`:     "grace",
		claims(`"sid":"canary"`) + `,"grace":"301s"`:     "grace",
		`"token":"a.b.c"`:                                "token",
		``:                                               "token",
	} {
		if r := f.post("Rotate", "{"+body+"}"); r.code != "invalid_argument" || r.detail.GetField() != field {
			t.Errorf("%s: %s %v", body, r.code, r.detail)
		}
	}
	if r := f.post("Rotate", "{"+claims(`"sid":"canary"`)+`,"graze":"1s"}`); r.code != "invalid_argument" {
		t.Errorf("a misspelled field: %+v", r)
	}
	if records := f.node.Status().Table.Items; records != 0 {
		t.Errorf("%d records", records)
	}
	r := f.post("Rotate", "{"+claims(`"sid":"s","gen":2147483646`)+"}")
	if m, _ := r.message.(*pb.RotateResponse); m.GetNext().GetGen() != 2147483647 {
		t.Errorf("the last generation: %+v", r)
	}
}

// Only a reuse is in the audit, and every outcome is counted.
func TestRotateIsCountedAndAudited(t *testing.T) {
	f := start(t)
	item := func(sid string) string {
		return `{"token":"` + f.mint(devissuer.Params{Sub: "canary", Sid: sid}) + `"}`
	}
	stolen := item("s1")
	for _, want := range []string{"ROTATION_ROTATED", "ROTATION_REPEATED"} {
		if r := f.post("Rotate", stolen); r.field("outcome") != want || r.field("next.sid") != "s1" {
			t.Fatalf("%+v, want %s", r, want)
		}
	}
	f.advance(31 * time.Second)
	r := f.post("RotateBatch", `{"items":[`+item("s2")+`,{},`+stolen+`]}`)
	for field, want := range map[string]string{
		"results.0.response.outcome": "ROTATION_ROTATED", "results.1.error.code": "invalid_argument",
		"results.2.response.outcome": "ROTATION_REUSED", "results.2.response.rule.reason": "REASON_TOKEN_REUSED",
		"results.2.response.next": "", "receipt.ack": "ACK_LEVEL_QUORUM",
	} {
		if got := r.field(field); got != want {
			t.Errorf("%s is %q, want %q", field, got, want)
		}
	}
	if r := f.post("Rotate", stolen); r.field("outcome") != "ROTATION_REVOKED" || r.field("receipt") != "" {
		t.Errorf("%+v", r)
	}
	lines := f.auditOf("write")
	if len(lines) != 1 || lines[0]["method"] != "RotateBatch" || lines[0]["reason"] != "token-reused" ||
		lines[0]["target"] != "session" || lines[0]["outcome"] != "revoked" {
		t.Errorf("%v", lines)
	}
	_, page := f.get("/metrics")
	counts := map[string]int{"rotated": 2, "repeated": 1, "reused": 1, "revoked": 1, "refused": 1, "no_majority": 0}
	for outcome, n := range counts {
		if line := fmt.Sprintf("revokd_rotations_total{outcome=%q} %d\n", outcome, n); !strings.Contains(page, line) {
			t.Errorf("no %s", line)
		}
	}
}

func TestRotateOverRedis(t *testing.T) {
	f := start(t)
	redis, r0 := dialRedis(t, f.serveRedis()), f.mint(devissuer.Params{Sub: "canary", Sid: "s1", TTL: time.Hour})
	next := fmt.Sprintf(`"reason" "" "sid" "s1" "gen" 1 "auth_time" %d "after" "`, noon.Unix())
	for _, step := range []struct {
		after         time.Duration
		command, want string
	}{
		{0, "R0 GRACE 0", "1 s to 5 min"},
		{0, "R0 GRACE 1.5", "1 s to 5 min"},
		{0, "R0 GRACE", "syntax error"},
		{0, "a.b.c", `"outcome" "invalid"`},
		{0, "R0", `"outcome" "rotated" ` + next},
		{time.Minute, "R0 grace 60", `"outcome" "repeated" ` + next},
		{0, "R0", `"outcome" "reused" "reason" "token-reused" "sid" "" "gen" 0`},
		{0, "R0 GRACE 60", `"outcome" "revoked"`},
		{2 * time.Hour, "R0", `"outcome" "expired"`},
	} {
		f.advance(step.after)
		got := redis.do(strings.Fields("REVOKD.ROTATE " + strings.Replace(step.command, "R0", r0, 1))...)
		if !strings.Contains(got, step.want) {
			t.Errorf("%s: %s, want %s", step.command, got, step.want)
		}
	}
}

// A caller rotates only the tokens whose session it could end.
func TestRotateWithLimitedCredentials(t *testing.T) {
	claims := fmt.Sprintf(`{"claims":{"iss":%q,"sid":"s","tenant_id":"t1","iat":%d,"exp":%d}}`,
		devissuer.Name, noon.Unix(), noon.Unix()+600)
	const tenant = `, grants: [{iss: "` + devissuer.Name + `", tenant_id: t1}]`
	for _, c := range []struct{ limits, tenant, want string }{
		{", actions: [logout]", "", "ROTATION_ROTATED"},
		{", actions: [block]", "", "action"},
		{`, grants: [{iss: "` + devissuer.Name + `"}]`, "", "ROTATION_ROTATED"},
		{`, grants: [{iss: other}]`, "", "grant"},
		{tenant, "", "grant"},
		{tenant, "t2", "grant"},
		{tenant, "t1", "ROTATION_ROTATED"},
	} {
		f, body := limitedTo(t, c.limits), claims
		f.showing(tokenOf("writer"))
		if c.tenant != "" {
			body = `{"token":"` + f.mint(devissuer.Params{Sid: "s", Claims: map[string]any{"tenant_id": c.tenant}}) + `"}`
		}
		r := f.viaConnect(f.client())("Rotate", body)
		if r.code != "ok" {
			if r.detail.GetKind() != c.want {
				t.Errorf("%s %s: %+v, want %s", c.limits, c.tenant, r, c.want)
			}
			continue
		}
		f.advance(time.Minute)
		if again := f.post("Rotate", body); r.field("outcome") != c.want || again.field("outcome") != "ROTATION_REUSED" {
			t.Errorf("%s %s: %+v, then %+v", c.limits, c.tenant, r, again)
		}
	}
}
