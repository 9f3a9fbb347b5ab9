package edge

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/front/library"
)

type synced struct {
	Run      string
	Position uint64
	Changed  []int
	FreshMS  int `json:"fresh_ms"`
	Holds    bool
	PauseMS  int `json:"pause_ms"`
	Features []string
	Answers  []struct {
		Verdict, Cause, Hint string
		KeepMS               int `json:"keep_ms"`
		Slots                []int
	}
}

// sync calls /v1/sync from the position of an earlier answer. members begins with a comma.
func (f *fixture) sync(t testing.TB, from synced, members string) (s synced) {
	t.Helper()
	body := fmt.Sprintf(`{"run":%q,"position":%d%s}`, from.Run, from.Position, members)
	res, text := f.send(http.MethodPost, library.Path, "application/json", body)
	d := json.NewDecoder(strings.NewReader(text))
	d.DisallowUnknownFields()
	if err := d.Decode(&s); err != nil || res.StatusCode != http.StatusOK || s.Changed == nil || s.Answers == nil {
		t.Errorf("%s %s: %v", res.Status, text, err)
	}
	return s
}

// vouch returns the member tokens for these tokens.
func vouch(tokens ...string) string {
	var list []string
	for _, token := range tokens {
		list = append(list, fmt.Sprintf(`{"signed":%q}`, token[:strings.LastIndex(token, ".")]))
	}
	return `,"tokens":[` + strings.Join(list, ",") + `]`
}

func (f *fixture) logOut(t testing.TB, token string) {
	t.Helper()
	const path = revocationPath + "Revoke"
	if res, body := f.send(http.MethodPost, path, "application/json", `{"token":"`+token+`"}`); res.StatusCode != 200 {
		t.Fatal(res.Status, body)
	}
}

// shows reports whether the metrics have a line.
func (f *fixture) shows(line string) bool {
	_, page := f.send(http.MethodGet, "/metrics", "", "")
	return strings.Contains(page, "\n"+line+"\n")
}

func TestSync(t *testing.T) {
	f := start(t)
	alice, bob := f.mint(devissuer.Params{Sub: "alice"}), f.mint(devissuer.Params{Sub: "bob"})
	first := f.sync(t, synced{}, vouch(alice))
	if a := first.Answers[0]; !slices.Equal(first.Changed, []int{0}) || first.FreshMS != 30_000 || !first.Holds ||
		a.Verdict != "active" || a.KeepMS != 300_000 {
		t.Fatalf("the first call: %+v", first)
	}
	f.logOut(t, bob)
	second := f.sync(t, first, vouch(alice, bob))
	if !slices.Equal(second.Changed, []int{0}) || second.Answers[0].Verdict != "active" ||
		second.Answers[1].Verdict != "revoked" || second.Answers[1].KeepMS == 0 {
		t.Fatalf("after the first record of a shape: %+v", second)
	}
	if s := f.sync(t, second, `,"wait_ms":1`); len(s.Changed) > 0 || s.Position != second.Position || s.PauseMS != 0 {
		t.Fatalf("without a change: %+v", s)
	}
	woken := make(chan synced)
	go func() { woken <- f.sync(t, second, `,"wait_ms":10000`) }()
	eventually(t, "the call waits", func() bool { return f.shows("revokd_sync_waiting 1") })
	f.logOut(t, alice)
	third := <-woken
	if len(third.Changed) != 1 || !slices.Contains(second.Answers[0].Slots, third.Changed[0]) {
		t.Fatalf("the follower got %+v, and the token has the slots %v", third, second.Answers[0].Slots)
	}
	if s := f.sync(t, third, vouch(alice)); s.Answers[0].Verdict != "revoked" {
		t.Fatalf("after the logout: %+v", s)
	}
}
