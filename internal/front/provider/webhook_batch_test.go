package provider_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/front/provider"
	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/internal/token"
)

const webhookSecret = "0123456789abcdef0123456789abcdef"

// webhookNode is a node that takes webhooks, and a token of the user canary-ann.
type webhookNode struct {
	*apitest.Fixture
	t     *testing.T
	token string
}

func startWebhookNode(t *testing.T, w token.Webhook, setup ...func(*apitest.Setup)) webhookNode {
	fileOf := func(secret string) []string {
		path := filepath.Join(t.TempDir(), "secret.txt")
		if err := os.WriteFile(path, []byte(secret), 0o600); err != nil {
			t.Fatal(err)
		}
		return []string{path}
	}

	w.SecretFiles = fileOf(webhookSecret)
	f := apitest.Start(t, append(setup, func(c *apitest.Setup) {
		c.Tokens.Issuers = []token.Issuer{
			{Name: apitest.AppIssuer, SecretFiles: fileOf(apitest.AppSecret), Webhook: &w},
		}
	})...)
	return webhookNode{f, t, apitest.Sign(t, `{"sub":"canary-ann"}`)}
}

// expect sends a webhook. want has its status, the token's verdict, and the count of refused logouts since the start.
func (n webhookNode) expect(body, want string) {
	n.t.Helper()
	w := n.ServeFrom("POST", "203.0.113.9:443", "shop.example", provider.WebhookPath, body,
		"Authorization", webhookSecret)
	n.NoSecrets("an answer", w.Body.String())

	verdict := n.Post("Check", `{"token":"`+n.token+`"}`).Field("verdict")
	metrics := n.ServeFrom("GET", apitest.LocalAddr, "localhost", "/metrics", "").Body.String()
	_, refused, _ := strings.Cut(metrics, `revokd_provider_logouts_total{outcome="refused"} `)
	refused, _, _ = strings.Cut(refused, "\n")
	if got := fmt.Sprint(w.Code, " ", strings.TrimPrefix(verdict, "VERDICT_"), " ", refused); got != want {
		n.t.Errorf("POST %.200q: status, verdict and refusals = %s, want %s; body %s", body, got, want, w.Body)
	}
}

// plainEvent returns the logout of a user in the default mapping, which happens after Noon by this much.
func plainEvent(user string, after time.Duration) string {
	return fmt.Sprintf(`{"user":%q,"time":%d}`, user, apitest.Noon.Add(after).Unix())
}

var logoutRules = token.Webhook{Rules: []token.WebhookRule{
	{If: map[string]any{"/type": "out"}, Session: "/session", Final: true},
	{If: map[string]any{"/type": []any{"out", "gone"}}, User: "/user", Final: true},
}}

// In every mapping and form of a request, unusable events are counted, and the logout between them is carried out.
func TestUnusableWebhookEventsSpareTheOthers(t *testing.T) {
	t.Parallel()
	ann := plainEvent("canary-ann", 0)
	const deleted = `{"type":"DELETE","schema":"auth","table":"users","old_record":`
	for name, c := range map[string]struct {
		mapping   token.Webhook
		good, bad string
	}{
		"no user":       {good: ann, bad: `{}`},
		"an empty user": {good: ann, bad: plainEvent("", 0)},
		"a long user":   {good: ann, bad: plainEvent(strings.Repeat("canary", 100), 0)},
		"no time":       {good: ann, bad: `{"user":"canary-bob"}`},
		"the zero time": {good: ann, bad: `{"user":"canary-bob","time":"0001-01-01T00:00:00Z"}`},
		"next year":     {good: ann, bad: plainEvent("canary-bob", 365*24*time.Hour)},
		"no object":     {good: ann, bad: `null`},
		"rules":         {logoutRules, `{"type":"gone","user":"canary-ann"}`, `{"type":"out"}`},
		"clerk": {
			token.Webhook{Provider: "clerk"},
			`{"type":"user.deleted","data":{"id":"canary-ann"}}`, `{"type":"session.ended"}`,
		},
		"supabase": {token.Webhook{Provider: "supabase"}, deleted + `{"id":"canary-ann"}}`, deleted + `null}`},
	} {
		t.Run(name, func(t *testing.T) {
			for _, form := range []string{"[%s,%s,%[1]s]", "%s\n%s\n%[1]s\n", "[%s]\n[%s,%[1]s]"} {
				n := startWebhookNode(t, c.mapping)
				n.expect(fmt.Sprintf(form, c.bad, c.bad), "400 ACTIVE 1") // a refused request counts once
				n.expect(fmt.Sprintf(form, c.bad, c.good), "204 REVOKED 3")
			}
		})
	}
}

// Of a request that is partly usable, that part is carried out. Other requests are refused.
func TestWebhookIsRefusedOnlyWithoutUsableEvent(t *testing.T) {
	t.Parallel()
	const ann = `{"type":"gone","user":"canary-ann"}`
	many := strings.Repeat(`{"type":"gone","user":"canary-bob"}`+"\n", service.MaxWrites)
	for body, want := range map[string]string{
		`{"type":"out","user":"canary-ann"}`: "204 REVOKED 1", // one of two rules fails
		`[{"type":"login"},{"type":"gone"}]`: "400 ACTIVE 1",  // it has no logout to lose, and the rule may be wrong
		`[{"type":"login"}]`:                 "204 ACTIVE 0",
		`[]`:                                 "204 ACTIVE 0",
		"{\"type\":\"gone\"}\n" + many + ann: "204 REVOKED 1",

		// In JSON Lines, a broken line is one event.
		"{\"type\":\r\n\r\n" + ann + "\r\n": "204 REVOKED 1",
		ann + "\ncanary\n{\"type\":":        "204 REVOKED 2",

		// Other broken JSON does not say where its events are.
		ann + "," + ann:                         "400 ACTIVE 1",
		"[\n" + ann + ",\n" + ann + "\n":        "400 ACTIVE 1",
		"{\n  \"undone\": [\n    " + ann + "\n": "400 ACTIVE 1",
	} {
		startWebhookNode(t, logoutRules).expect(body, want)
	}
}

// An event that is dated too far ahead becomes usable by waiting. So the sender must retry, and the others do not wait.
func TestWebhookEventFromTheFutureIsRetried(t *testing.T) {
	t.Parallel()
	early := plainEvent("canary-bob", 6*time.Minute)
	n := startWebhookNode(t, token.Webhook{})
	n.expect(early, "400 ACTIVE 1")
	n.expect(early+plainEvent("canary-old", -365*24*time.Hour), "503 ACTIVE 1")
	n.expect(early+plainEvent("canary-ann", 0), "503 REVOKED 1")

	n.token = apitest.Sign(t, `{"sub":"canary-bob"}`)
	n.Advance(6 * time.Minute)
	n.expect(early+plainEvent("canary-ann", 0), "204 REVOKED 1")
}

// An unusable event does not hide that the others could not be stored.
func TestPartlyUsableWebhookIsRetriedAfterDiskFailure(t *testing.T) {
	t.Parallel()
	disk := &apitest.FaultyFS{FS: journal.OS()}
	n := startWebhookNode(t, token.Webhook{}, func(c *apitest.Setup) {
		c.Node.Durability, c.Node.Dir, c.Node.FS = node.DurabilityDisk, t.TempDir(), disk
	})
	disk.On.Store(true)
	n.expect("{}"+plainEvent("canary-bob", 0), "503 ACTIVE 1")
}
