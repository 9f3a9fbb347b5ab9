package provider

import (
	"encoding/json"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

// Events recorded from Keycloak 26.7.3 revoke the expected tokens. TestNightlyKeycloak compares those verdicts with
// Keycloak's introspection, and writes the file with -keycloak.record. Empty lines in it separate realms.
func TestRecordedEventsRevokeWhatKeycloakRejects(t *testing.T) {
	t.Parallel()
	b, err := os.ReadFile("testdata/keycloak.jsonl")
	if err != nil {
		t.Fatal(err)
	}

	type verdict struct {
		Way     string // what was done in Keycloak, as a name for the case
		Revoked bool
		Token   struct {
			Sub, Sid, Azp, JTI string
			Username           string `json:"preferred_username"`
			IAT                int64
		}
	}
	for round := range strings.SplitSeq(strings.TrimSpace(string(b)), "\n\n") {
		// Each line is either an event or an expected verdict.
		w, verdicts := newWatcher(t, validSecret), []verdict(nil)
		for line := range strings.Lines(round) {
			var v verdict
			if json.Unmarshal([]byte(line), &v) == nil && v.Way != "" {
				verdicts = append(verdicts, v)
			} else {
				w.add(line)
			}
		}

		// Poll once, and see which tokens the targets cover.
		w.now = w.admin[0].Time
		targets, _ := w.pollAfter(t, time.Minute)
		for _, v := range verdicts {
			c := v.Token
			got := slices.ContainsFunc(targets, func(t target) bool {
				fits := func(wanted, value string) bool { return wanted == "" || wanted == value }
				issuedInTime := c.IAT*1000 <= t.until
				idsMatch := fits(t.user, c.Sub) && fits(t.username, c.Username) &&
					fits(t.session, c.Sid) && fits(t.client, c.Azp) && fits(t.jti, c.JTI)
				exempt := c.Sid != "" && slices.Contains(t.exemptSessions[:], c.Sid)
				return issuedInTime && idsMatch && !exempt
			})
			if got != v.Revoked {
				t.Errorf("%s: the token %+v is revoked: %t, want %t", v.Way, c, got, v.Revoked)
			}
		}
	}
}
