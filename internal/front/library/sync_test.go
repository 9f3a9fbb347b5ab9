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

type syncResponse struct {
	Run      string
	Position uint64
	Changed  []int
	FreshMS  int `json:"fresh_ms"`
	Holds    bool
	Lagging  bool
	Cluster  bool
	Recall   bool
	Limit    string
	QuorumMS int   `json:"quorum_ms"`
	NoQuorum bool  `json:"no_quorum"`
	LeaseMS  int   `json:"lease_ms"`
	PauseMS  int   `json:"pause_ms"`
	TimeMS   int64 `json:"time_ms"`
	Features []string
	Answers  []struct {
		Verdict, Cause, Hint string
		KeepMS               int `json:"keep_ms"`
		Slots                []int
		Retained             bool
	}
}

// callSync calls /v1/sync, continuing at the position of the earlier response from. members holds further JSON fields
// for the request, with a leading comma.
func callSync(f *apitest.Fixture, t testing.TB, from syncResponse, members string) (s syncResponse) {
	t.Helper()
	body := fmt.Sprintf(`{"run":%q,"position":%d%s}`, from.Run, from.Position, members)
	res, text := f.Send(http.MethodPost, library.Path, "application/json", body)
	d := json.NewDecoder(strings.NewReader(text))
	d.DisallowUnknownFields()
	if err := d.Decode(&s); err != nil || res.StatusCode != http.StatusOK || s.Changed == nil || s.Answers == nil {
		t.Errorf("POST /v1/sync = %s %s (%v), want 200 with changed and answers", res.Status, text, err)
	}
	return s
}

// hasMetric reports whether the metrics have a line.
func hasMetric(f *apitest.Fixture, line string) bool {
	_, page := f.Send(http.MethodGet, "/metrics", "", "")
	return strings.Contains(page, "\n"+line+"\n")
}

// A node with peers says so in its sync response.
func TestSyncReportsThatNodeHasPeers(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) { c.Paired = true })
	apitest.Eventually(t, "the node has peers", func() bool { return callSync(f, t, syncResponse{}, "").Cluster })
}

// /v1/sync returns verdicts that a library may cache, each with the hash buckets (slots) of its token. Later responses
// list the slots that new revocations have invalidated.
func TestSyncInvalidatesCachedVerdictsAfterLogout(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	alice, bob := f.Mint(devissuer.Params{Sub: "alice"}), f.Mint(devissuer.Params{Sub: "bob"})

	// The first call reports slot 0, which invalidates the whole cache.
	first := callSync(f, t, syncResponse{}, apitest.SyncTokens(alice))
	wholeCacheInvalid := slices.Equal(first.Changed, []int{0})
	upToDateLoneNode := first.FreshMS == 30_000 && first.Holds && !first.Lagging && !first.Cluster
	activeForFiveMinutes := first.Answers[0].Verdict == "active" && first.Answers[0].KeepMS == 300_000
	if !wholeCacheInvalid || !upToDateLoneNode || !activeForFiveMinutes {
		t.Fatalf("first sync = %+v, want slot 0, an up-to-date lone node fresh for 30 s, and active for 5 min", first)
	}

	// The first revocation by a new set of claim names also invalidates the whole cache.
	f.LogOut(t, bob)
	second := callSync(f, t, first, apitest.SyncTokens(alice, bob))
	if !slices.Equal(second.Changed, []int{0}) || second.Answers[0].Verdict != "active" ||
		second.Answers[1].Verdict != "revoked" || second.Answers[1].KeepMS == 0 {
		t.Fatalf("sync after bob's logout = %+v, want slot 0, alice active, and bob revoked and cacheable", second)
	}

	// A poll that times out invalidates nothing, and the client may poll again at once.
	if s := callSync(f, t, second, `,"wait_ms":1`); len(s.Changed) > 0 || s.Position != second.Position ||
		s.PauseMS != 0 {
		t.Fatalf("sync without a change = %+v, want no slots, the same position and no pause", s)
	}

	// The next logout ends a long poll, and invalidates only a slot of its token.
	woken := make(chan syncResponse)
	go func() { woken <- callSync(f, t, second, `,"wait_ms":10000`) }()
	apitest.Eventually(t, "the call waits", func() bool { return hasMetric(f, "revokd_sync_waiting 1") })
	f.LogOut(t, alice)
	third := <-woken
	if len(third.Changed) != 1 || !slices.Contains(second.Answers[0].Slots, third.Changed[0]) {
		t.Fatalf("long poll = %+v, want one of alice's slots %v", third, second.Answers[0].Slots)
	}
	if s := callSync(f, t, third, apitest.SyncTokens(alice)); s.Answers[0].Verdict != "revoked" {
		t.Fatalf("sync after alice's logout = %+v, want revoked", s)
	}
}

// Each token in a request gets its own verdict and cache time. A malformed token does not affect the others. The
// metrics count the verdicts.
func TestSyncGivesEachTokenItsVerdictAndCacheTime(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	write := func(match string) {
		t.Helper()
		if r := f.Post("Revoke", `{"match":{"claims":{"iss":"`+devissuer.Name+`",`+match+`}}}`); r.Code != "ok" {
			t.Fatalf("Revoke(%s) = %+v, want ok", match, r)
		}
	}

	// Revoke a token by the hash of its header and payload. A library sends only those two parts, in the field
	// "signed".
	whole := f.Mint(devissuer.Params{Sub: "canary-ann"})
	write(`"token.sha256":"` + fmt.Sprintf("%x", sha256.Sum256([]byte(whole[:strings.LastIndex(whole, ".")]))) + `"`)
	if a := callSync(f, t, syncResponse{}, apitest.SyncTokens(whole)).Answers[0]; a.Verdict != "revoked" {
		t.Errorf("sync of a token that was revoked by its hash = %+v, want revoked", a)
	}

	// Revoke a user whose id does not fit a float64, and a signing key. Then send all rows in one request.
	write(`"sub":"9007199254740993"`)
	write(`"header.kid":"stolen"`)

	// payload returns a request item whose iat and exp are from and to after now. more holds further JSON fields.
	payload := func(sub string, from, to time.Duration, more string) string {
		return fmt.Sprintf(`{"payload":%q%s}`, fmt.Sprintf(`{"iss":%q,"jti":"j","sub":%s,"iat":%d,"exp":%d}`,
			devissuer.Name, sub, apitest.Noon.Add(from).Unix(), apitest.Noon.Add(to).Unix()), more)
	}
	const key, minute = `,"key_id":"good"`, time.Minute
	rows := []struct {
		token, verdict, cause string
		keepMS                int // keep_ms; the clock is at a half second, so an exp in a minute leaves 59.5 s
	}{
		{token: payload(`"u"`, -minute, minute, key), verdict: "active", keepMS: 59_500},
		{token: `{"signed":"canary-1"}`, verdict: "unknown", cause: "malformed", keepMS: 0},
		{token: `{"signed":"` + whole + `"}`, verdict: "unknown", cause: "malformed", keepMS: 0},
		{token: `{"payload":"canary-1"}`, verdict: "unknown", cause: "malformed", keepMS: 0},
		{token: payload(`9007199254740993`, -minute, minute, key), verdict: "revoked", keepMS: 59_500},
		{token: payload(`9007199254740992`, -minute, minute, key), verdict: "active", keepMS: 59_500},
		{token: payload(`"u"`, -minute, minute, `,"key_id":"stolen"`), verdict: "revoked", keepMS: 59_500},
		{token: payload(`"u"`, -minute, minute, ""), verdict: "unknown", cause: "text", keepMS: 0},
		{token: payload(`1.5`, -minute, minute, key), verdict: "active", keepMS: 0},
		{
			token: payload(`{"no":9007199254740993}`, -minute, minute, key), verdict: "unknown", cause: "claim",
			keepMS: 0,
		},
		{token: payload(`"u"`, -minute, 1000*time.Hour, key), verdict: "unknown", cause: "lifetime", keepMS: 0},
		{token: payload(`"u"`, -2*minute, -minute, key), verdict: "active", keepMS: 0},
		{token: payload(`"u"`, -30*minute, -20*minute, key), verdict: "expired", keepMS: 0},
	}

	var tokens []string
	for _, r := range rows {
		tokens = append(tokens, r.token)
	}
	answers := callSync(f, t, syncResponse{}, `,"tokens":[`+strings.Join(tokens, ",")+`]`).Answers
	for i, r := range rows {
		a := answers[i]
		if a.Verdict != r.verdict || a.Cause != r.cause || a.KeepMS != r.keepMS || (a.Hint == "") != (r.cause == "") {
			t.Errorf("sync of %s = %+v, want %s, cause %q, keep_ms %d, and a hint only with a cause",
				r.token, a, r.verdict, r.cause, r.keepMS)
		}
		f.NoSecrets("the hint", a.Hint)
	}

	// The 14 verdicts are the 13 rows and the token revoked by its hash. That token and the 4 rows with a keep_ms are
	// cacheable. The 3 malformed rows count as invalid.
	for _, line := range []string{
		`revokd_sync_verdicts_total{remembered="yes"} 5`, `revokd_sync_verdicts_total{remembered="no"} 9`,
		`revokd_checks_total{cause="",verdict="invalid"} 3`, `revokd_sync_resets_total{cause="other_run"} 0`,
	} {
		if !hasMetric(f, line) {
			t.Errorf("GET /metrics lacks a line, want %s", line)
		}
	}
}

// An invalid request gets 400, with a message that states the rule and quotes nothing from the request.
func TestSyncValidatesRequests(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	many := func(n int) string {
		return `{"tokens":[` + strings.Repeat(`{"payload":"{}"},`, n-1) + `{"payload":"{}"}]}`
	}

	// An expected text that begins with a quote is part of a successful response. The others are error messages.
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
			t.Errorf("sync of %.50q = %s %.200s, want %d with %s", body, res.Status, got, status, want)
		}
	}
}

// A library names its earlier writes in the field "after", so that its checks see them. A node that lacks such a write
// answers with "holds": false, and does not let the library cache its verdict (keep_ms is 0).
func TestSyncReportsMissingAwaitedWrite(t *testing.T) {
	t.Parallel()
	// Two standalone nodes with the same key behave like two partitioned nodes of one cluster.
	writer, behind := apitest.Start(t), apitest.Start(t)
	token := writer.Mint(devissuer.Params{Sub: "ann"})
	res, _ := writer.Send(http.MethodPost, apitest.RevocationPath+"Revoke", "application/json", `{"token":"`+token+`"}`)
	after := res.Header.Get("Revokd-After")
	members := fmt.Sprintf(`,"wait_ms":10000,"after":[%q]`, after) + apitest.SyncTokens(token)

	if s := callSync(writer, t, syncResponse{}, members); !s.Holds || s.Answers[0].Verdict != "revoked" {
		t.Errorf("sync at the node with the write = %+v, want holds and revoked", s)
	}
	if s := callSync(behind, t, syncResponse{}, members); s.Holds || s.Answers[0].Cause != "after" ||
		s.Answers[0].KeepMS != 0 {
		t.Errorf("sync at the node without the write = %+v, want not holds, the cause after, and keep_ms 0", s)
	}

	// Too many values in Revokd-After also count as a missing write, even at the node that has it.
	tooLong := strings.Repeat(after+",", 100)
	_, body := writer.Send(http.MethodPost, library.Path, "", "{}", "Revokd-After", tooLong)
	if !strings.Contains(body, `"holds":false`) {
		t.Errorf("sync with an overlong Revokd-After = %s, want holds false", body)
	}
}

// A node that is not ready says that it lags, and does not let the library cache its verdict.
func TestSyncForbidsCachingWhileNotReady(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(s *apitest.Setup) { s.NoRun = true })
	s := callSync(f, t, syncResponse{}, apitest.SyncTokens(f.Mint(devissuer.Params{Sub: "ann"})))
	if s.FreshMS != 0 || !s.Lagging || s.Answers[0].Cause != "not_ready" || s.Answers[0].KeepMS != 0 {
		t.Errorf("sync = %+v, want fresh_ms 0, lagging, the cause not_ready and keep_ms 0", s)
	}
}
