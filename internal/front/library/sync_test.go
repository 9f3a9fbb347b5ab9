package library_test

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/front/library"
	"github.com/revokd/revokd/internal/testkit/apitest"
)

type synced struct {
	Run      string
	Position uint64
	Changed  []int
	FreshMS  int `json:"fresh_ms"`
	Holds    bool
	Lagging  bool
	Cluster  bool
	PauseMS  int   `json:"pause_ms"`
	TimeMS   int64 `json:"time_ms"`
	Features []string
	Answers  []struct {
		Verdict, Cause, Hint string
		KeepMS               int `json:"keep_ms"`
		Slots                []int
	}
}

// callSync calls /v1/sync from the position of an earlier answer. members begins with a comma.
func callSync(f *apitest.Fixture, t testing.TB, from synced, members string) (s synced) {
	t.Helper()
	body := fmt.Sprintf(`{"run":%q,"position":%d%s}`, from.Run, from.Position, members)
	res, text := f.Send(http.MethodPost, library.Path, "application/json", body)
	d := json.NewDecoder(strings.NewReader(text))
	d.DisallowUnknownFields()
	if err := d.Decode(&s); err != nil || res.StatusCode != http.StatusOK || s.Changed == nil || s.Answers == nil {
		t.Errorf("%s %s: %v", res.Status, text, err)
	}
	return s
}

// hasMetric reports whether the metrics have a line.
func hasMetric(f *apitest.Fixture, line string) bool {
	_, page := f.Send(http.MethodGet, "/metrics", "", "")
	return strings.Contains(page, "\n"+line+"\n")
}

func TestSyncInCluster(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) { c.Paired = true })
	apitest.Eventually(t, "the node has peers", func() bool { return callSync(f, t, synced{}, "").Cluster })
}

func TestSync(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	alice, bob := f.Mint(devissuer.Params{Sub: "alice"}), f.Mint(devissuer.Params{Sub: "bob"})
	first := callSync(f, t, synced{}, apitest.SyncTokens(alice))
	if a := first.Answers[0]; !slices.Equal(first.Changed, []int{0}) || first.FreshMS != 30_000 || !first.Holds ||
		first.Lagging || first.Cluster ||
		a.Verdict != "active" || a.KeepMS != 300_000 {
		t.Fatalf("the first call: %+v", first)
	}
	f.LogOut(t, bob)
	second := callSync(f, t, first, apitest.SyncTokens(alice, bob))
	if !slices.Equal(second.Changed, []int{0}) || second.Answers[0].Verdict != "active" ||
		second.Answers[1].Verdict != "revoked" || second.Answers[1].KeepMS == 0 {
		t.Fatalf("after the first record of a shape: %+v", second)
	}
	if s := callSync(f, t, second, `,"wait_ms":1`); len(s.Changed) > 0 || s.Position != second.Position || s.PauseMS != 0 {
		t.Fatalf("without a change: %+v", s)
	}
	woken := make(chan synced)
	go func() { woken <- callSync(f, t, second, `,"wait_ms":10000`) }()
	apitest.Eventually(t, "the call waits", func() bool { return hasMetric(f, "revokd_sync_waiting 1") })
	f.LogOut(t, alice)
	third := <-woken
	if len(third.Changed) != 1 || !slices.Contains(second.Answers[0].Slots, third.Changed[0]) {
		t.Fatalf("the follower got %+v, and the token has the slots %v", third, second.Answers[0].Slots)
	}
	if s := callSync(f, t, third, apitest.SyncTokens(alice)); s.Answers[0].Verdict != "revoked" {
		t.Fatalf("after the logout: %+v", s)
	}
}

// Each form of a token gets the verdict of Check, and a token that cannot be read spoils no other.
func TestSyncAnswers(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	write := func(match string) {
		t.Helper()
		if r := f.Post("Revoke", `{"match":{"claims":{"iss":"`+devissuer.Name+`",`+match+`}}}`); r.Code != "ok" {
			t.Fatalf("%+v", r)
		}
	}
	whole := f.Mint(devissuer.Params{Sub: "canary-ann"})
	write(`"token.sha256":"` + fmt.Sprintf("%x", sha256.Sum256([]byte(whole[:strings.LastIndex(whole, ".")]))) + `"`)
	if a := callSync(f, t, synced{}, apitest.SyncTokens(whole)).Answers[0]; a.Verdict != "revoked" {
		t.Errorf("a token that was revoked by its text: %+v", a)
	}
	write(`"sub":"9007199254740993"`)
	write(`"header.kid":"stolen"`)
	payload := func(sub string, from, to time.Duration, more string) string {
		return fmt.Sprintf(`{"payload":%q%s}`, fmt.Sprintf(`{"iss":%q,"jti":"j","sub":%s,"iat":%d,"exp":%d}`,
			devissuer.Name, sub, apitest.Noon.Add(from).Unix(), apitest.Noon.Add(to).Unix()), more)
	}
	const key, m = `,"key_id":"good"`, time.Minute // noon is half a second past a whole one
	rows := []struct {
		token, verdict, cause string
		keep                  int
	}{
		{payload(`"u"`, -m, m, key), "active", "", 59_500},
		{`{"signed":"canary-1"}`, "unknown", "malformed", 0},
		{`{"signed":"` + whole + `"}`, "unknown", "malformed", 0},
		{`{"payload":"canary-1"}`, "unknown", "malformed", 0},
		{payload(`9007199254740993`, -m, m, key), "revoked", "", 59_500},
		{payload(`9007199254740992`, -m, m, key), "active", "", 59_500},
		{payload(`"u"`, -m, m, `,"key_id":"stolen"`), "revoked", "", 59_500},
		{payload(`"u"`, -m, m, ""), "unknown", "text", 0},
		{payload(`1.5`, -m, m, key), "active", "", 0},
		{payload(`{"no":9007199254740993}`, -m, m, key), "unknown", "claim", 0},
		{payload(`"u"`, -m, 1000*time.Hour, key), "unknown", "lifetime", 0},
		{payload(`"u"`, -2*m, -m, key), "active", "", 0},
		{payload(`"u"`, -30*m, -20*m, key), "expired", "", 0},
	}
	var tokens []string
	for _, r := range rows {
		tokens = append(tokens, r.token)
	}
	answers := callSync(f, t, synced{}, `,"tokens":[`+strings.Join(tokens, ",")+`]`).Answers
	for i, r := range rows {
		a := answers[i]
		if a.Verdict != r.verdict || a.Cause != r.cause || a.KeepMS != r.keep || (a.Hint == "") != (r.cause == "") {
			t.Errorf("%s: %+v", r.token, a)
		}
		f.NoSecrets("the hint", a.Hint)
	}
	for _, line := range []string{
		`revokd_sync_verdicts_total{remembered="yes"} 5`, `revokd_sync_verdicts_total{remembered="no"} 9`,
		`revokd_checks_total{cause="",verdict="invalid"} 3`, `revokd_sync_resets_total{cause="other_run"} 0`,
	} {
		if !hasMetric(f, line) {
			t.Errorf("the metrics lack %s", line)
		}
	}
}

func TestSyncRefuses(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	many := func(n int) string {
		return `{"tokens":[` + strings.Repeat(`{"payload":"{}"},`, n-1) + `{"payload":"{}"}]}`
	}
	for body, want := range map[string]string{
		`{}`:                              `"changed":[0]`,
		`{"run":null,"tokens":null} `:     `"changed":[0]`,
		many(library.MaxTokens):           `"cause":"lifetime"`,
		many(library.MaxTokens + 1):       "at most 100",
		``:                                "a JSON object",
		`null`:                            "a JSON object",
		`{}{}`:                            "a JSON object",
		`{"canary-1":1}`:                  "no other members",
		`{"position":-1}`:                 "a JSON object",
		"{\"run\":\"\xff\"}":              "UTF-8",
		`{"tokens":[{"token":"a.b.c"}]}`:  "no other members",
		`{"tokens":[{}]}`:                 "either signed",
		`{"wait_ms":10001}`:               "0 to 10000",
		`{"wait_ms":-1}`:                  "0 to 10000",
		strings.Repeat(" ", 1<<20) + "{}": "too large",

		`{"tokens":[{"signed":"a.b","payload":"{}"}]}`: "either signed",
		`{"tokens":[{"signed":"a.b","key_id":"k"}]}`:   "either signed",
	} {
		res, got := f.Send(http.MethodPost, library.Path, "application/json", body)
		status := http.StatusBadRequest
		if want[0] == '"' {
			status = http.StatusOK
		}
		f.NoSecrets("the answer", got)
		if res.StatusCode != status || !strings.Contains(got, want) {
			t.Errorf("%.50q: %s %.200s, want %s", body, res.Status, got, want)
		}
	}
}

// A node that lacks a write says so, and lets no verdict be remembered that the write could change.
func TestSyncAfter(t *testing.T) {
	t.Parallel()
	writer, behind := apitest.Start(t), apitest.Start(t) // two clusters with one key are like two nodes that have lost each other
	token := writer.Mint(devissuer.Params{Sub: "ann"})
	res, _ := writer.Send(http.MethodPost, apitest.RevocationPath+"Revoke", "application/json", `{"token":"`+token+`"}`)
	after := res.Header.Get("Revokd-After")
	members := fmt.Sprintf(`,"wait_ms":10000,"after":[%q]`, after) + apitest.SyncTokens(token)
	if s := callSync(writer, t, synced{}, members); !s.Holds || s.Answers[0].Verdict != "revoked" {
		t.Errorf("the writer: %+v", s)
	}
	if s := callSync(behind, t, synced{}, members); s.Holds || s.Answers[0].Cause != "after" || s.Answers[0].KeepMS != 0 {
		t.Errorf("the other node: %+v", s)
	}
	tooLong := strings.Repeat(after+",", 100)
	_, body := writer.Send(http.MethodPost, library.Path, "", "{}", "Revokd-After", tooLong)
	if !strings.Contains(body, `"holds":false`) {
		t.Errorf("with a header that cannot be read: %s", body)
	}
}

func TestSyncNotReady(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(s *apitest.Setup) { s.NoRun = true })
	s := callSync(f, t, synced{}, apitest.SyncTokens(f.Mint(devissuer.Params{Sub: "ann"})))
	if s.FreshMS != 0 || !s.Lagging || s.Answers[0].Cause != "not_ready" || s.Answers[0].KeepMS != 0 {
		t.Errorf("%+v", s)
	}
}
