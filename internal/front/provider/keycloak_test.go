package provider

import (
	"fmt"
	"strings"
	"testing"
)

// A pushed LOGOUT or PUSH_NOT_BEFORE action revokes its client's tokens or its sessions. Other messages are refused.
func TestKeycloakActionRevokesClientOrSessions(t *testing.T) {
	v, policy := verifier(t, issuer("https://id.example/realms/shop"))
	start := fmt.Sprintf(`{"id":"1","expiration":%d,"resource":"shop",`, noon.Unix()+30)
	// Each key is the end of an action's JSON, in which HOUR is the time an hour ago. Each value is the revoked claim
	// with its cutoff relative to now, "" if nothing is revoked, or the beginning of the error.
	for rest, want := range map[string]string{
		`"action":"LOGOUT","notBefore":HOUR}`:                           "client_id:shop -1h0m0s",
		`"action":"PUSH_NOT_BEFORE","notBefore":HOUR}`:                  "client_id:shop -1h0m0s",
		`"action":"PUSH_NOT_BEFORE","notBefore":0}`:                     "",
		`"action":"LOGOUT","notBefore":0,"keycloakSessionIds":["s"]}`:   "sid:s 0s",
		`"action":"TEST_AVAILABILITY"}`:                                 "action: malformed",
		`"action":"LOGOUT","notBefore":HOUR,"iss":"https://a.example"}`: "action: malformed",
	} {
		raw := sign(`{"alg":"HS256","typ" : "JWT","kid" : "k"}`, hourAgo.Replace(start+rest))
		report, err := v.VerifyAction(t.Context(), raw)
		if err != nil {
			t.Fatal(err)
		}

		report.Issuer = "https://id.example" // describeLogout omits this issuer
		l, err := keycloakActionLogout(report, policy, noon.UnixMilli())
		got := describeLogout(t, l, err)
		isWantedError := err != nil && want != "" && strings.HasPrefix(got, want)
		if got != want && !isWantedError {
			t.Errorf("keycloakActionLogout(%s) = %q, want %q", rest, got, want)
		}
	}
}
