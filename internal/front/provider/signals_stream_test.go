package provider

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/shared/health"
)

// A stream that its transmitter stops is reported as missed events, until a later message arrives.
func TestStoppedStream(t *testing.T) {
	const updated, verification = "stream-updated", "verification"
	var log strings.Builder
	v, _ := verifier(t, issuer("https://id.example"))
	s := newLogoutStats(nil, time.Now, hclog.New(&hclog.LoggerOptions{Output: &log}))
	for _, c := range []struct {
		what           string
		second         int64
		event, members string
		missed         bool
	}{
		{"a new stream", 0, verification, ``, false},
		{"paused", 0, updated, `"status":"paused"`, true},
		{"a message from the same second", 0, verification, ``, true},
		{"enabled", 1, updated, `"status":"enabled"`, false},
		{"a replay of the pause", 0, updated, `"status":"paused"`, false},
		{"disabled", 2, updated, `"status":"disabled","reason":"canary"`, true},
		{"a replay of the enabling", 1, updated, `"status":"enabled"`, true},
		{"a later message", 3, verification, ``, false},
		{"disabled by Keycloak", 4, updated, `"status":{"stream_id":"s","status":"disabled"}`, true},
		{"a message dated next year", 4e7, verification, ``, true},
		{"enabled by Keycloak", 4, updated, `"status":{"stream_id":"s","status":"enabled"}`, false},
	} {
		report, err := v.VerifyReport(t.Context(), sign(`{"alg":"HS256","typ":"secevent+jwt","kid":"k"}`, fmt.Sprintf(
			`{"iss":"https://id.example","iat":%d,"events":{"%sssf/event-type/%s":{%s}}}`,
			noon.Unix()+c.second, eventPrefix, c.event, c.members)))
		if err != nil {
			t.Fatal(err)
		}
		s.recordStreamState(report, noon.UnixMilli())
		s.reportStreams()

		notes := ""
		for _, condition := range health.Gather(s.Conditions) {
			notes += condition.Private()
		}
		if got := strings.Contains(notes, "are missed"); got != c.missed {
			t.Errorf("%s: the conditions are %q, want missed events: %t", c.what, notes, c.missed)
		}
		if got := notes + log.String(); strings.Contains(got, "canary") {
			t.Errorf("%s: the conditions and the log are %q, want none of the transmitter's text", c.what, got)
		}
	}
}
