package provider

import (
	"encoding/json"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

// The file has what Keycloak 26.7.3 has saved for each way to throw somebody out, and for some tokens whether they must
// be revoked afterwards. TestNightlyKeycloak has compared that with Keycloak's introspection, and writes the file with
// -keycloak.record. Empty lines separate realms.
func TestRecordedEvents(t *testing.T) {
	t.Parallel()
	b, err := os.ReadFile("testdata/keycloak.jsonl")
	if err != nil {
		t.Fatal(err)
	}
	type verdict struct {
		Way     string
		Revoked bool
		Token   struct {
			Sub, Sid, Azp, JTI string
			Username           string `json:"preferred_username"`
			IAT                int64
		}
	}
	for round := range strings.SplitSeq(strings.TrimSpace(string(b)), "\n\n") {
		w, verdicts := newWatcher(t, "right"), []verdict(nil)
		for line := range strings.Lines(round) {
			var v verdict
			if json.Unmarshal([]byte(line), &v) == nil && v.Way != "" {
				verdicts = append(verdicts, v)
			} else {
				w.add(line)
			}
		}
		w.now = w.admin[0].Time
		targets, _ := w.step(t, time.Minute)
		for _, v := range verdicts {
			c := v.Token
			got := slices.ContainsFunc(targets, func(t target) bool {
				fits := func(wanted, value string) bool { return wanted == "" || wanted == value }
				return c.IAT*1000 <= t.until && fits(t.user, c.Sub) && fits(t.username, c.Username) &&
					fits(t.session, c.Sid) && fits(t.client, c.Azp) && fits(t.jti, c.JTI) &&
					(c.Sid == "" || !slices.Contains(t.exemptSessions[:], c.Sid))
			})
			if got != v.Revoked {
				t.Errorf("%s: %+v: revoked: %t", v.Way, c, got)
			}
		}
	}
}
