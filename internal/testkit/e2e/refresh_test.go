//go:build unix

package e2e_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/golang-jwt/jwt/v5"
	redigo "github.com/gomodule/redigo/redis"
)

// sidecarRotates: rotations go to the node, and the sidecar knows of a reuse when it answers.
func sidecarRotates(t *testing.T, n *frontNode, s sidecar) {
	token := func(gen int) string {
		return n.cell(t, fmt.Sprint("rotates", gen), rowInput{claims: jwt.MapClaims{"sid": "family", "gen": gen}}).text
	}
	redis, err := redigo.Dial("tcp", s.redisAddr)
	if err != nil {
		t.Fatal(err)
	}
	defer redis.Close()
	for text, want := range map[string]string{token(0): "outcome rotated reason  sid family", "a.b.c": "outcome invalid"} {
		if got, err := redis.Do("REVOKD.ROTATE", text); err != nil || !strings.Contains(fmt.Sprintf("%s", got), want) {
			t.Errorf("%s, %v, want %s", got, err, want)
		}
	}
	now := func(text string) string { return `{"token":"` + text + `","freshness":"FRESHNESS_NOW"}` }
	other := n.cell(t, "fresh", rowInput{}).text
	for _, step := range []struct{ url, method, body, want string }{
		{s.URL, "RotateBatch", `{"items":[{"token":"` + token(1) + `"}]}`, "ROTATION_ROTATED"},
		{s.URL, "Rotate", `{"token":"` + token(0) + `"}`, "ROTATION_REUSED"},
		{s.URL, "Check", `{"token":"` + token(2) + `"}`, "VERDICT_REVOKED"},
		{s.URL, "CheckBatch", `{"items":[` + now(other) + `]}`, "VERDICT_ACTIVE"},
		{n.url, "Revoke", `{"token":"` + other + `"}`, "OUTCOME_REVOKED"},
		{s.URL, "Check", now(other), "VERDICT_REVOKED"},
	} {
		authorization := ""
		if step.url == n.url {
			authorization = "Bearer " + n.secrets["writer"]
		}
		if _, body := callAPI(t, step.url, step.method, step.body, authorization); !strings.Contains(body, step.want) {
			t.Errorf("%s: %s, want %s", step.method, body, step.want)
		}
	}
}
