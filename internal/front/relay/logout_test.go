package relay_test

import (
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/testkit/apitest"
)

// A logout through the sidecar, as JSON or as a Redis command, revokes the tokens of its scope at the node.
func TestForwardsLogouts(t *testing.T) {
	t.Parallel()
	s := startSidecar(t, "writer")
	s.node.Advance(499 * time.Millisecond) // so that a logout hardly waits
	redis := apitest.DialRedis(t, s.redis)

	// Each case has a new user $U with an access token $A, its refresh token $R, and a token O on another device.
	for i, c := range []struct {
		request string // JSON, or the arguments of REVOKD.REVOKE
		answer  string // a part of the expected response
		revoked string // the letters of the tokens that are revoked afterwards
	}{
		{`{"token":"$A","refreshToken":"$R"}`, "OUTCOME_REVOKED", "AR"},
		{`{"token":"$A","scope":"LOGOUT_SCOPE_OTHER_DEVICES","reason":"typo"}`, "reason_unknown", "RO"},
		{`{"token":"$A","refreshToken":"opaque"}`, "refresh token", "A"},
		{"TOKEN $A LOGOUT SESSION", "revoked", "A"},
		{"logout session refresh $R token $A REASON typo", "reason_unknown", "AR"},
		{"TOKEN $A LOGOUT EVERYWHERE", "revoked", "ARO"},
		{"TOKEN $A LOGOUT OTHER-DEVICES REFRESH $R", "revoked", "O"},
		{"USER $U LOGOUT EVERYWHERE", "revoked", "ARO"},
		{"USER $U LOGOUT SESSION", "REFUSED", ""},
		{"TENANT t LOGOUT EVERYWHERE", "needs TOKEN or USER", ""},
		{"TOKEN $A LOGOUT ALL", "LOGOUT is", ""},
		{"TOKEN $A LOGOUT SESSION SCOPE USER", "syntax error", ""},
		{"TOKEN $A LOGOUT SESSION LOGOUT EVERYWHERE", "syntax error", ""},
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
		if !strings.Contains(answer, c.answer) {
			t.Errorf("logout %s = %s, want %q in it", c.request, answer, c.answer)
		}

		for name, raw := range tokens {
			if strings.ContainsRune(c.revoked, name) {
				s.wantVerdict(raw, "REVOKED")
			} else {
				s.wantVerdict(raw, "ACTIVE")
			}
		}
	}

	// A logout fails if the sidecar's replica does not get it, or if the node is too old to have the method.
	body := `{"token":"` + s.Mint(devissuer.Params{Sub: "canary"}) + `"}`
	s.up.lagging.Store(true)
	if r := s.Post("Logout", body); r.Detail.GetKind() != "no_node" {
		t.Errorf("Logout while the replica lags = %+v, want the error kind no_node", r)
	}
	s.up.noLogout.Store(true)
	if r := s.Post("Logout", body); r.Detail.GetKind() != "earlier_node" {
		t.Errorf("Logout while the node lacks the method = %+v, want the error kind earlier_node", r)
	}
}
