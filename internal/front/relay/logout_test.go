package relay_test

import (
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/testkit/apitest"
)

// A logout through the sidecar, as JSON or as a Redis command, revokes the tokens of its scope at the node. It fails if
// it is malformed, or if the sidecar's replica does not get it.
func TestForwardsLogouts(t *testing.T) {
	t.Parallel()
	s := startSidecar(t, "writer")
	// A logout waits for the next whole second. The clock starts at a half second, so this leaves only 1 ms to wait.
	s.node.Advance(499 * time.Millisecond)
	redis := apitest.DialRedis(t, s.redis)

	// Each case has a new user $U with an access token $A, its refresh token $R, and a token O on another device.
	for i, c := range []struct {
		request     string // JSON, or the arguments of REVOKD.REVOKE
		wantAnswer  string // a part of the expected response
		wantRevoked string // the letters of the tokens that are revoked afterwards
	}{
		{request: `{"token":"$A","refreshToken":"$R"}`, wantAnswer: "OUTCOME_REVOKED", wantRevoked: "AR"},
		{
			request:    `{"token":"$A","scope":"LOGOUT_SCOPE_OTHER_DEVICES","reason":"typo"}`,
			wantAnswer: "reason_unknown", wantRevoked: "RO",
		},
		{request: `{"token":"$A","refreshToken":"opaque"}`, wantAnswer: "refresh token", wantRevoked: "A"},
		{request: "TOKEN $A LOGOUT SESSION", wantAnswer: "revoked", wantRevoked: "A"},
		{request: "logout session refresh $R token $A REASON typo", wantAnswer: "reason_unknown", wantRevoked: "AR"},
		{request: "TOKEN $A LOGOUT EVERYWHERE", wantAnswer: "revoked", wantRevoked: "ARO"},
		{request: "TOKEN $A LOGOUT OTHER-DEVICES REFRESH $R", wantAnswer: "revoked", wantRevoked: "O"},
		{request: "USER $U LOGOUT EVERYWHERE", wantAnswer: "revoked", wantRevoked: "ARO"},
		{request: "USER $U LOGOUT SESSION", wantAnswer: "REFUSED"},
		{request: "TENANT t LOGOUT EVERYWHERE", wantAnswer: "needs TOKEN or USER"},
		{request: "TOKEN $A LOGOUT ALL", wantAnswer: "LOGOUT is"},
		{request: "TOKEN $A LOGOUT SESSION SCOPE USER", wantAnswer: "syntax error"},
		{request: "TOKEN $A LOGOUT SESSION LOGOUT EVERYWHERE", wantAnswer: "syntax error"},
	} {
		user := "canary-" + string(rune('a'+i))
		tokens := map[rune]string{
			'A': s.Mint(devissuer.Params{Sub: user, Sid: user + "1"}), 'R': s.Mint(devissuer.Params{Sub: user}),
			'O': s.Mint(devissuer.Params{Sub: user, Sid: user + "2"}),
		}

		request, answer := strings.NewReplacer("$A", tokens['A'], "$R", tokens['R'], "$U", user).Replace(c.request), ""
		if request[0] == '{' {
			_, answer = s.Send("POST", apitest.RevocationPath+"Logout", "application/json", request)
		} else {
			answer = redis.Do(append([]string{"REVOKD.REVOKE"}, strings.Fields(request)...)...)
		}
		if !strings.Contains(answer, c.wantAnswer) {
			t.Errorf("logout %s = %s, want %q in it", c.request, answer, c.wantAnswer)
		}

		for name, raw := range tokens {
			if strings.ContainsRune(c.wantRevoked, name) {
				s.wantVerdict(raw, "REVOKED")
			} else {
				s.wantVerdict(raw, "ACTIVE")
			}
		}
	}

	// A logout fails if the sidecar's replica does not get it.
	body := `{"token":"` + s.Mint(devissuer.Params{Sub: "canary"}) + `"}`
	s.up.lagging.Store(true)
	if r := s.Post("Logout", body); r.Detail.GetKind() != "no_node" {
		t.Errorf("Logout while the replica lags = %+v, want the error kind no_node", r)
	}
}

// REVOKD.REVOKE fails where the API's Revoke does, at a sidecar and at a node, and the others in its pipeline do not.
func TestRedisRevokeFailsLikeAPI(t *testing.T) {
	t.Parallel()
	s := startSidecar(t, "writer")
	atNode := apitest.DialRedis(t, s.node.ServeRedis())
	atNode.Script("AUTH " + apitest.TokenOf("writer") + " -> +OK")

	// No cutoff covers a token that is dated so far ahead.
	ahead := s.Mint(devissuer.Params{Sub: "canary", IssuedAt: apitest.Noon.Add(50 * time.Second)})
	want := s.Post("Revoke", `{"token":"`+ahead+`","scope":"SCOPE_SUBJECT"}`).Detail
	if want.GetKind() != "incomplete" {
		t.Fatalf("Revoke = %v, want the error kind incomplete", want)
	}

	for _, c := range []*apitest.RedisConn{atNode, apitest.DialRedis(t, s.redis)} {
		c.Send("REVOKD.REVOKE", "ID", "a")
		c.Send("REVOKD.REVOKE", "TOKEN", ahead, "SCOPE", "USER")
		c.Send("SETEX", "blacklist:b", "60", "1")
		for i, part := range []string{`"outcome"`, want.GetLimit(), "+OK"} {
			if got := c.Answer(); !strings.Contains(got, part) {
				t.Errorf("reply %d = %s, want %q in it", i, got, part)
			}
		}
	}
}
