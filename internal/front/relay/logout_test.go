package relay_test

import (
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/testkit/apitest"
)

func TestForwardsLogouts(t *testing.T) {
	t.Parallel()
	s := startSidecar(t, "writer")
	s.node.Advance(499 * time.Millisecond) // so that a logout hardly waits
	redis := apitest.DialRedis(t, s.redis)
	for i, c := range []struct {
		request string // JSON, or the arguments of REVOKD.REVOKE
		answer  string
		revoked string // of A, its refresh token R, and O on another device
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
			t.Errorf("%s: %s", c.request, answer)
		}
		for name, raw := range tokens {
			if strings.ContainsRune(c.revoked, name) {
				s.wantVerdict(raw, "REVOKED")
			} else {
				s.wantVerdict(raw, "ACTIVE")
			}
		}
	}
	body := `{"token":"` + s.Mint(devissuer.Params{Sub: "canary"}) + `"}`
	s.up.lagging.Store(true)
	if r := s.Post("Logout", body); r.Detail.GetKind() != "no_node" {
		t.Errorf("the replica lags: %+v", r)
	}
	s.up.earlier.Store(true)
	if r := s.Post("Logout", body); r.Detail.GetKind() != "earlier_node" {
		t.Errorf("the node lacks the method: %+v", r)
	}
}
