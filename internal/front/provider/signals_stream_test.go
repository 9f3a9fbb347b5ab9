package provider

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/shared/health"
)

// If a provider pauses or disables its Shared Signals stream, the node reports that events are missed, until a newer
// message arrives. The report never quotes the provider's text, here "canary".
func TestStoppedStreamIsReportedUntilNewerMessage(t *testing.T) {
	const updated, verification = "stream-updated", "verification"
	var log strings.Builder
	v, _ := verifier(t, issuer("https://id.example"))
	s := newLogoutStats(nil, time.Now, hclog.New(&hclog.LoggerOptions{Output: &log}))

	// The messages arrive in this order. iatOffset is a message's iat in seconds after now.
	for _, c := range []struct {
		name           string
		iatOffset      int64
		event, members string
		wantMissed     bool
	}{
		{name: "a new stream", event: verification, members: ``, wantMissed: false},
		{name: "paused", event: updated, members: `"status":"paused"`, wantMissed: true},
		{name: "a message from the same second", event: verification, members: ``, wantMissed: true},
		{name: "enabled", iatOffset: 1, event: updated, members: `"status":"enabled"`, wantMissed: false},
		{name: "a replay of the pause", event: updated, members: `"status":"paused"`, wantMissed: false},
		{
			name:       "disabled",
			iatOffset:  2,
			event:      updated,
			members:    `"status":"disabled","reason":"canary"`,
			wantMissed: true,
		},
		{
			name:       "a replay of the enabling",
			iatOffset:  1,
			event:      updated,
			members:    `"status":"enabled"`,
			wantMissed: true,
		},
		{name: "a later message", iatOffset: 3, event: verification, members: ``, wantMissed: false},
		{
			name:       "disabled by Keycloak",
			iatOffset:  4,
			event:      updated,
			members:    `"status":{"stream_id":"s","status":"disabled"}`,
			wantMissed: true,
		},
		{name: "a message dated next year", iatOffset: 4e7, event: verification, members: ``, wantMissed: true},
		{
			name:       "enabled by Keycloak",
			iatOffset:  4,
			event:      updated,
			members:    `"status":{"stream_id":"s","status":"enabled"}`,
			wantMissed: false,
		},
	} {
		report, err := v.VerifyReport(t.Context(), sign(`{"alg":"HS256","typ":"secevent+jwt","kid":"k"}`, fmt.Sprintf(
			`{"iss":"https://id.example","iat":%d,"events":{"%sssf/event-type/%s":{%s}}}`,
			noon.Unix()+c.iatOffset, eventPrefix, c.event, c.members)))
		if err != nil {
			t.Fatal(err)
		}
		s.recordStreamState(report, noon.UnixMilli())
		s.reportStreams()

		notes := ""
		for _, condition := range health.Gather(s.Conditions) {
			notes += condition.Private()
		}
		if got := strings.Contains(notes, "are missed"); got != c.wantMissed {
			t.Errorf("%s: the conditions are %q, want missed events: %t", c.name, notes, c.wantMissed)
		}
		if got := notes + log.String(); strings.Contains(got, "canary") {
			t.Errorf("%s: the conditions and the log are %q, want none of the transmitter's text", c.name, got)
		}
	}
}
