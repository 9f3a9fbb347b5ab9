package node

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/admission"
	"github.com/revokd/revokd/internal/clock/clocktest"
	"github.com/revokd/revokd/revocation"
)

// oneFlagNode returns a node whose tokens without iat are stated to live that long.
func oneFlagNode(t *testing.T, stated time.Duration) *Node {
	t.Helper()
	settings := revocation.Settings{AgesOut: true, MaxTokenLifetime: 30 * 24 * time.Hour, LifetimeWithoutIAT: stated}
	return testNode(t, Config{Clock: clocktest.New(start), Policy: revocation.Policy{Together: true, Default: settings}})
}

func tryWrite(t *testing.T, n *Node, r revocation.Request, o WriteOptions) Result {
	t.Helper()
	results, _, err := n.Write(t.Context(), []revocation.Request{r}, o)
	if err != nil {
		t.Fatal(err)
	}
	return results[0]
}

func TestBelowAndTheNextLogin(t *testing.T) {
	const stamp = `"ver":"a3bb189e-8bf9-3888-9912-ace4e6543002"`
	for _, c := range []struct {
		seen           []string
		refusal, notes string
	}{
		{[]string{`"ver":1`, `"ver":"1"`, `"ver":1.0`}, "", ""},
		{nil, "", "needs_version"},
		{[]string{`"ver":1`, `"type":"refresh"`}, "", "needs_version"},
		{[]string{`"ver":1`, stamp}, "", "needs_version"},
		{[]string{`"tokenVersion":1,"role":"x"`}, "The tokens have sub, role, tokenVersion; whole numbers are in tokenVersion", ""},
		{[]string{`"role":"x"`}, "", "needs_version"},
		{slices.Repeat([]string{`"role":"x"`}, 100), "no token that this node has seen has the claim ver", ""},
		{[]string{stamp}, "ver is no whole number", ""},
		{[]string{`"ver":1.5`}, "ver is no whole number", ""},
	} {
		n := oneFlagNode(t, 0)
		for _, claims := range c.seen {
			n.Saw(parsed(t, `{"sub":8,%s,"iat":%d}`, claims, start.Unix()))
		}
		r := tryWrite(t, n, revocation.Request{Match: match(t, "sub=8"), Below: &revocation.Below{Claim: "ver", Value: 2}}, WriteOptions{})
		if refused := errors.Is(r.Err, ErrLockout); refused != (c.refusal != "") || refused && !strings.Contains(r.Err.Error(), c.refusal) {
			t.Errorf("%s: %v, want %q", c.seen, r.Err, c.refusal)
		}
		if got := noteKinds(r.Notes()); got != c.notes {
			t.Errorf("%s: notes %q, want %q", c.seen, got, c.notes)
		}
	}
}

func TestCutoffAndTheNextLogin(t *testing.T) {
	const month = 30 * 24 * time.Hour
	spread := func(count int, first, step time.Duration) (left []time.Duration) {
		for i := range count {
			left = append(left, first+time.Duration(i)*step)
		}
		return left
	}
	both := append(spread(20, 15*time.Minute, time.Second), spread(20, month, -time.Hour)...)
	for name, c := range map[string]struct {
		stated  time.Duration
		dated   bool
		undated []time.Duration // what the tokens had left
		want    string
	}{
		"iat":                        {month, true, nil, "promised"},
		"no token":                   {month, false, nil, "promised needs_iat"},
		"one lifetime, all ages":     {month, false, spread(700, time.Hour, time.Hour), "promised needs_iat"},
		"one old token, asked often": {month, false, spread(100, time.Minute, 0), "needs_iat"},
		"one of each lifetime":       {month, false, []time.Duration{15 * time.Minute, month}, "needs_iat"},
		"two lifetimes":              {month, false, both, "refused"},
		"stated too long":            {month, false, both[:20], "refused"},
		"iat is being added":         {month, true, both, "promised needs_iat"},
		"some have iat":              {0, true, both[:1], "promised needs_iat"},
		"nothing stated":             {0, false, both[:1], "refused"},
	} {
		n := oneFlagNode(t, c.stated)
		if c.dated {
			n.Saw(parsed(t, `{"sub":1,"iat":%d}`, start.Unix()))
		}
		for _, left := range c.undated {
			n.Saw(parsed(t, `{"sub":1,"exp":%d}`, start.Add(left).Unix()))
		}
		r := tryWrite(t, n, revocation.Request{Match: match(t, "sub=1")}, WriteOptions{})
		got := noteKinds(r.Notes())
		if errors.Is(r.Err, ErrLockout) {
			got = "refused"
		} else if r.UsableAfter != 0 {
			got = strings.TrimSpace("promised " + got)
		}
		if got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}

// usable_after holds against the other rules for the same tokens too.
func TestUsableAfterAmongOtherRules(t *testing.T) {
	n := oneFlagNode(t, 0)
	n.Saw(parsed(t, `{"sub":1,"sid":"s","client_id":"web","ver":1,"iat":%d}`, start.Unix()))
	write(t, n, revocation.Request{Match: match(t, "sub=1"), Action: revocation.Block})
	write(t, n, revocation.Request{Match: match(t, "sid=s")})
	write(t, n, revocation.Request{Match: match(t, "sub=2"), Below: &revocation.Below{Claim: "ver", Value: 2}})
	later := write(t, n, revocation.Request{Match: match(t, "client_id=web"), IssuedBefore: n.Now() + 4000}).UsableAfter
	now := write(t, n, revocation.Request{Match: match(t, "sub=3")}).UsableAfter
	for text, want := range map[string]int64{"sub=1": 0, "sub=1,client_id=app": 0, "sid=s": 0, "sub=2": now, "sub=3,client_id=web": later} {
		r := write(t, n, revocation.Request{Match: match(t, text), Cutoff: true})
		if r.UsableAfter != want || (noteKinds(r.Notes()) == "still_blocked") != (want == 0) {
			t.Errorf("%s: usable after %d, want %d; %+v", text, r.UsableAfter, want, r.Notes())
		}
	}
}

func TestLockoutIsConfirmed(t *testing.T) {
	n := oneFlagNode(t, 0)
	n.Saw(parsed(t, `{"sub":1,"exp":%d}`, start.Unix()+1800))
	asked := func(r Result) *admission.ConfirmError {
		t.Helper()
		e, ok := errors.AsType[*admission.ConfirmError](r.Err)
		if !ok {
			t.Fatalf("no question: %+v", r)
		}
		return e
	}
	// The code for everybody does not confirm a lockout. All calls have one key, as those of the command do.
	all, o := revocation.Request{}, WriteOptions{Writer: &Writer{Remote: true, Admin: true, ID: "a"}, IdempotencyKey: "k"}
	o.Confirmation = asked(tryWrite(t, n, all, o)).Code
	second := asked(tryWrite(t, n, all, o))
	if !errors.Is(second, ErrLockout) || !strings.Contains(second.Effect, "later logins too") {
		t.Fatalf("%v: %s", second, second.Effect)
	}
	o.Confirmation = second.Code
	for _, want := range []Outcome{OutcomeRevoked, OutcomeCovered} {
		if r := tryWrite(t, n, all, o); r.Outcome != want || r.UsableAfter != 0 || noteKinds(r.Notes()) != "needs_iat" {
			t.Errorf("%+v, %+v", r, r.Notes())
		}
		o.IdempotencyKey = ""
	}
	// A code is for one request, and a program that has the node itself gets one too.
	user := revocation.Request{Match: match(t, "sub=1")}
	asked(tryWrite(t, n, user, o))
	lockout, _ := errors.AsType[*LockoutError](tryWrite(t, n, user, WriteOptions{}).Err)
	if r := tryWrite(t, n, user, WriteOptions{Confirmation: lockout.Code}); r.Err != nil {
		t.Error(r.Err)
	}
}
