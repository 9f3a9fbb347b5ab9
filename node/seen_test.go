package node

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/clock/clocktest"
	"github.com/revokd/revokd/revocation"
)

func parsed(t *testing.T, payload string, args ...any) *revocation.Claims {
	t.Helper()
	c, err := revocation.ParseClaims(fmt.Appendf(nil, payload, args...))
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func noteKinds(notes []revocation.Note) string {
	var kinds []string
	for _, n := range notes {
		kinds = append(kinds, n.Kind)
	}
	return strings.Join(kinds, " ")
}

// A revocation by a claim that no token has is carried out, and the answer says so. It knows what
// tokens look like after a restart too.
func TestClaimNotSeen(t *testing.T) {
	dir, clk := t.TempDir(), clocktest.New(start)
	cfg := Config{Dir: dir, Clock: clk, Policy: revocation.Policy{Together: true, Default: revocation.Settings{AgesOut: true}}}
	n, stop := runNode(t, cfg)
	if r := write(t, n, revocation.Request{Match: match(t, "department=x")}); noteKinds(r.Notes()) != "needs_iat" {
		t.Errorf("no token seen: %+v", r.Notes())
	}
	n.Check(parsed(t, `{"user_id":1,"role":"admin","iat":%d,"exp":%d}`, start.Unix(), start.Unix()+60))
	if err := n.keepHouse(t.Context()); err != nil {
		t.Fatal(err)
	}
	department := "claim_not_seen" // after a restart only names that are known everywhere are remembered
	for range 2 {
		for text, want := range map[string]string{"department=x": department, "sub=1": "", "role=admin": "", "client_id=web": "claim_not_seen", "jti=7": "claim_not_seen"} {
			r := write(t, n, revocation.Request{Match: match(t, text)})
			if got := noteKinds(r.Notes()); got != want || want != "" && !strings.Contains(r.Notes()[0].Message, "user_id") {
				t.Errorf("%s: %+v, want %q", text, r.Notes(), want)
			}
		}
		stop()
		n, stop = runNode(t, cfg)
		department = ""
	}
	stop()
}

// A user who is named by another value than the tokens have is revoked, and the answer says that
// this may match nothing.
func TestFormNotSeen(t *testing.T) {
	dir, clk := t.TempDir(), clocktest.New(start)
	cfg := Config{Dir: dir, Clock: clk, Policy: revocation.Policy{Together: true, Default: revocation.Settings{AgesOut: true}}}
	n, stop := runNode(t, cfg)
	n.Check(parsed(t, `{"id":1,"tid":"8f1c2f7e-6d7e-4c8c-9f53-0000000000ab","azp":"web","iat":%d}`, start.Unix()))
	if err := n.keepHouse(t.Context()); err != nil {
		t.Fatal(err)
	}
	for range 2 { // a restart forgets nothing of it
		for text, want := range map[string]string{
			"sub=2": "", "sub:=2": "", "sub=ann@example.com": "this user is an e-mail address", "sub=ann": "the user is a number", "sub=8f1c2f7e-6d7e-4c8c-9f53-0000000000ab": "is a UUID",
			"tenant_id=8F1C2F7E-6D7E-4C8C-9F53-0000000000AC": "", "tenant_id=acme": "the tenant is a UUID", "client_id=app": "", "client_id=7": "",
		} {
			notes := write(t, n, revocation.Request{Match: match(t, text)}).Notes()
			if want == "" && len(notes) > 0 || want != "" && (noteKinds(notes) != "form_not_seen" || !strings.Contains(notes[0].Message, want)) {
				t.Errorf("%s: %+v, want %q", text, notes, want)
			}
		}
		stop()
		n, stop = runNode(t, cfg)
	}
	n.Check(parsed(t, `{"sub":1,"email":"ann@example.com","iat":%d}`, start.Unix()))
	if notes := write(t, n, revocation.Request{Match: match(t, "sub=ann@example.com")}).Notes(); noteKinds(notes) != "form_not_seen several_claims" || !strings.Contains(notes[0].Message, "also have email") {
		t.Errorf("%+v", notes)
	}
	stop()
}

// Tokens without iat all look as if they were issued before every cutoff: "log out everywhere" is
// refused until somebody says how long they live.
func TestLockout(t *testing.T) {
	everywhere := revocation.Request{Match: match(t, "sub=1")}
	together := revocation.Policy{Together: true, Default: revocation.Settings{AgesOut: true}}
	n := testNode(t, Config{Policy: together, Clock: clocktest.New(start)})
	n.Check(parsed(t, `{"sub":1,"exp":%d}`, start.Unix()+1800))
	results, _, err := n.Write(t.Context(), []revocation.Request{everywhere}, WriteOptions{})
	if err != nil || !errors.Is(results[0].Err, ErrLockout) || !strings.Contains(results[0].Err.Error(), "30m0s") {
		t.Fatalf("%+v, %v", results, err)
	}
	write(t, n, revocation.Request{Match: match(t, "jti=1")}) // that is no matter of times
	together.Default.LifetimeWithoutIAT = time.Hour
	if err := n.SetPolicy(t.Context(), together); err != nil {
		t.Fatal(err)
	}
	if r := write(t, n, everywhere); r.Outcome != OutcomeRevoked {
		t.Errorf("%+v", r)
	}
	dated := testNode(t, Config{Clock: clocktest.New(start)})
	dated.Saw(parsed(t, `{"sub":1,"exp":%d}`, start.Unix()+1800))
	dated.Saw(parsed(t, `{"sub":1,"iat":%d,"exp":%d}`, start.Unix(), start.Unix()+1800))
	write(t, dated, everywhere)
}

// A cutoff for all issuers meets the logins of each.
func TestLockoutOfOneIssuer(t *testing.T) {
	for _, c := range []struct {
		match   string
		stated  time.Duration // how long the tokens of b live
		refused bool
	}{
		{"sub=1", 0, true},
		{"sub=1", time.Hour, false},
		{"iss=a,sub=1", 0, false},
		{"iss=b,sub=1", 0, true},
	} {
		n := testNode(t, Config{Clock: clocktest.New(start), Policy: revocation.Policy{Issuers: map[string]revocation.Settings{
			"a": {OneDate: true}, "b": {OneDate: true, LifetimeWithoutIAT: c.stated},
		}}})
		n.Saw(parsed(t, `{"iss":"a","sub":1,"iat":%d,"exp":%d}`, start.Unix(), start.Unix()+1800))
		n.Saw(parsed(t, `{"iss":"b","sub":1,"exp":%d}`, start.Unix()+1800))
		results, _, err := n.Write(t.Context(), []revocation.Request{{Match: match(t, c.match)}}, WriteOptions{})
		if err != nil || errors.Is(results[0].Err, ErrLockout) != c.refused {
			t.Errorf("%s, stated %s: %v, %v", c.match, c.stated, results[0].Err, err)
		}
	}
}
