package provider_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/front/provider"
	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/token"
)

// A stream that its transmitter stops is reported as missed events, until a later message arrives.
func TestStoppedStream(t *testing.T) {
	t.Parallel()
	f := apitest.WithIssuers(t, token.Issuer{Name: apitest.AppIssuer})
	push := func(second time.Duration, event, members string) {
		t.Helper()
		set := apitest.Sign(t, fmt.Sprintf(`{"header":{"typ":"secevent+jwt"},%s,"sub_id":{"format":"opaque","id":"s"},`+
			`"events":{"https://schemas.openid.net/secevent/ssf/event-type/%s":{%s}}}`,
			issuedAt(second*time.Second), event, members))
		if got := fromProvider(f, provider.SignalsPath, set); got != 202 {
			t.Fatalf("POST %s {%s} = %d, want 202", event, members, got)
		}
	}
	const updated, verification = "stream-updated", "verification"
	for _, c := range []struct {
		what           string
		second         time.Duration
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
		{"disabled again", 4, updated, `"status":"disabled"`, true},
	} {
		push(c.second, c.event, c.members)
		notes := f.Post("Status", `{}`).Field("notes")
		if got := strings.Contains(notes, "are missed"); got != c.missed {
			t.Errorf("%s: Status has the notes %s, want missed events: %t", c.what, notes, c.missed)
		}
		f.NoSecrets("the status", notes)
	}

	if got := strings.Count(f.Logs.String(), "events are missed"); got != 3 {
		t.Errorf("the log reports missed events %d times, want 3", got)
	}
	apitest.Eventually(t, "the metric of the alert keeps rising", func() bool {
		text := f.ServeFrom("GET", apitest.LocalAddr, "localhost", "/metrics", "").Body.String()
		return regexp.MustCompile(`outcome="unread"} ([2-9]|\d\d)`).MatchString(text)
	})
}
