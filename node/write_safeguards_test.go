package node

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/cluster"
	"github.com/revokd/revokd/internal/admission"
	"github.com/revokd/revokd/internal/shared/clock/clocktest"
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/ttlstore"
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
		t.Fatalf("Write: %v", err)
	}
	return results[0]
}

func TestBelowAndTheNextLogin(t *testing.T) {
	const stamp = `"ver":"a3bb189e-8bf9-3888-9912-ace4e6543002"`
	const some = "some or all tokens that this node has seen do not"
	for _, c := range []struct {
		seen []string
		says string
	}{
		{[]string{`"ver":1`, `"ver":"1"`, `"ver":1.0`}, ""},
		{nil, "has seen no token"},
		{[]string{`"ver":1`, `"type":"refresh"`}, some},
		{[]string{`"type":"refresh"`, `"ver":1`}, some},
		{[]string{`"ver":1`, stamp}, some},
		{[]string{`"tokenVersion":1,"role":"x"`}, "They have sub, role, tokenVersion"},
		{slices.Repeat([]string{`"role":"x"`}, 100), some},
		{[]string{stamp}, some},
		{[]string{`"ver":1.5`}, some},
	} {
		n := oneFlagNode(t, 0)
		for _, claims := range c.seen {
			n.Saw(parsed(t, `{"sub":8,%s,"iat":%d}`, claims, start.Unix()))
		}
		below := &revocation.Below{Claim: "ver", Value: 2}
		r := tryWrite(t, n, revocation.Request{Match: match(t, "sub=8"), Below: below}, WriteOptions{})
		if r.Outcome != OutcomeRevoked || (noteKinds(r.Notes()) == "needs_version") != (c.says != "") ||
			!strings.Contains(fmt.Sprint(r.Notes()), c.says) {
			t.Errorf("Write after %s = %+v, %v; want revoked, and a note with %q", c.seen, r, r.Notes(), c.says)
		}
	}
}

// Tokens with little time left may be old ones, which anybody can send, so they do not change the answer.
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
		"one old token, asked often": {month, false, spread(100, time.Minute, 0), "promised needs_iat"},
		"one of each lifetime":       {month, false, []time.Duration{15 * time.Minute, month}, "promised needs_iat"},
		"two lifetimes":              {month, false, both, "promised needs_iat"},
		"stated too long":            {month, false, both[:20], "promised needs_iat"},
		"iat is being added":         {month, true, both, "promised needs_iat"},
		"some have iat":              {0, true, both[:1], "promised needs_iat"},
		"nothing stated":             {0, false, both[:1], "needs_iat"},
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
		if r.Outcome != OutcomeRevoked {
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

// A cutoff for everybody takes one confirmation, whatever the tokens look like. A code that is not needed does no harm.
func TestLockoutNeedsNoConfirmation(t *testing.T) {
	n := oneFlagNode(t, 0)
	n.Saw(parsed(t, `{"sub":1,"exp":%d}`, start.Unix()+1800))
	o := WriteOptions{Writer: &Writer{Remote: true, Admin: true, ID: "a"}}
	asked, ok := errors.AsType[*admission.ConfirmError](tryWrite(t, n, revocation.Request{}, o).Err)
	if !ok {
		t.Fatal("Write for everybody asks for no confirmation")
	}

	o.Confirmation = asked.Code
	for _, request := range []revocation.Request{{Match: match(t, "sub=1")}, {}} {
		r := tryWrite(t, n, request, o)
		if r.Outcome != OutcomeRevoked || r.UsableAfter != 0 || noteKinds(r.Notes()) != "needs_iat" {
			t.Errorf("Write(%v) = %+v, %v; want revoked, with needs_iat", request.Match.Names(), r, r.Notes())
		}
	}
}

func parsed(t *testing.T, payload string, args ...any) *revocation.Claims {
	t.Helper()
	c, err := revocation.ParseClaims(fmt.Appendf(nil, payload, args...))
	if err != nil {
		t.Fatalf("revocation.ParseClaims: %v", err)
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
	if err := n.runHousekeeping(t.Context()); err != nil {
		t.Fatalf("runHousekeeping: %v", err)
	}
	department := "claim_not_seen" // after a restart only names that are known everywhere are remembered
	for range 2 {
		for text, want := range map[string]string{
			"department=x": department, "sub=1": "", "role=admin": "",
			"client_id=web": "claim_not_seen void_claim", "jti=7": "claim_not_seen",
		} {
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
	if err := n.runHousekeeping(t.Context()); err != nil {
		t.Fatalf("runHousekeeping: %v", err)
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
	notes := write(t, n, revocation.Request{Match: match(t, "sub=ann@example.com")}).Notes()
	if noteKinds(notes) != "form_not_seen several_claims" ||
		!strings.Contains(notes[1].Message, "--match email=VALUE") {
		t.Errorf("%+v", notes)
	}
	stop()
}

// Tokens without iat all look as if they were issued before every cutoff: "log out everywhere" is
// stored, and promises no new login until somebody says how long they live.
func TestLockout(t *testing.T) {
	everywhere := revocation.Request{Match: match(t, "sub=1")}
	together := revocation.Policy{Together: true, Default: revocation.Settings{AgesOut: true}}
	n := testNode(t, Config{Policy: together, Clock: clocktest.New(start)})
	n.Check(parsed(t, `{"sub":1,"exp":%d}`, start.Unix()+1800))
	if r := write(t, n, everywhere); r.UsableAfter != 0 || !strings.Contains(fmt.Sprint(r.Notes()), "30m0s") {
		t.Fatalf("Write = %+v, %v; want no UsableAfter, and a note with the lifetime seen", r, r.Notes())
	}
	write(t, n, revocation.Request{Match: match(t, "jti=1")}) // that is no matter of times
	together.Default.LifetimeWithoutIAT = time.Hour
	if err := n.SetPolicy(t.Context(), together); err != nil {
		t.Fatalf("SetPolicy: %v", err)
	}
	if r := write(t, n, everywhere); r.UsableAfter == 0 {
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
		match  string
		stated time.Duration // how long the tokens of b live
		locks  bool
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
		if r := write(t, n, revocation.Request{Match: match(t, c.match)}); (r.UsableAfter == 0) != c.locks {
			t.Errorf("Write(%s), stated %s: UsableAfter = %d; want 0: %v", c.match, c.stated, r.UsableAfter, c.locks)
		}
	}
}

// An import is told when its ids could not be compared with tokens, or have another length than generated ones.
func TestNotesOfAnImport(t *testing.T) {
	const id = "65f1c2a9e1b7d4c3a9e21043"
	for _, c := range []struct{ seen, match, want string }{
		{"", "jti=" + id, "no_token_seen"},
		{id, "sub=75f1c2a9e1b7d4c3a9e21044", ""},
		{id, "sub=ObjectId(" + id + ")", "length_not_seen"},
		{id, "jti=shop-" + id, "length_not_seen"},
		{id, "sub=" + id[:20], "length_not_seen"},
		{"ann", "sub=alexander", ""},
	} {
		n, peer := oneFlagNode(t, 0), oneFlagNode(t, 0)
		if c.seen != "" {
			n.Saw(parsed(t, `{"sub":%[1]q,"jti":%[1]q,"iat":%d}`, c.seen, start.Unix()))
		}
		peer.Learn(n.Report(), "")
		for _, n := range []*Node{n, peer} {
			for stream, want := range map[bool]string{true: c.want, false: ""} {
				o := WriteOptions{Writer: &Writer{Admin: true, Stream: stream}}
				r := tryWrite(t, n, revocation.Request{Match: match(t, c.match)}, o)
				if got := noteKinds(r.Notes()); r.Err != nil || got != want {
					t.Errorf("Write(%s) after %q, stream %v: %q, %v; want %q",
						c.match, c.seen, stream, got, r.Err, want)
				}
			}
		}
	}
}

func TestWithdrawBesideEarlierNodes(t *testing.T) {
	member := func(name string, status cluster.Status, withdraws bool) cluster.Member {
		return cluster.Member{Name: name, Status: status, Meta: cluster.Meta{Withdraws: withdraws}}
	}
	err := allWithdraw([]string{"new", "new and dead", "old", "old and dead", "never seen"}, []cluster.Member{
		member("this", cluster.Alive, true), member("new", cluster.Alive, true),
		member("new and dead", cluster.Dead, true), member("old", cluster.Alive, false),
		member("old and dead", cluster.Dead, false), member("old without a vote", cluster.Suspect, false),
		member("old and gone", cluster.Left, false),
	}, false)
	e, ok := errors.AsType[*EarlierNodeError](err)
	if want := []string{"old", "old and dead", "never seen", "old without a vote"}; !errors.Is(err, ErrEarlierNode) ||
		!ok || !slices.Equal(e.Names, want) {
		t.Errorf("%v", err)
	}
	if err := allWithdraw([]string{"new"}, []cluster.Member{member("new", cluster.Dead, true)}, false); err != nil {
		t.Errorf("allWithdraw: %v", err)
	}
	earlier := []cluster.Member{member("0.4", cluster.Alive, true)}
	if err := allWithdraw(nil, earlier, true); !errors.Is(err, ErrEarlierNode) {
		t.Errorf("the withdrawal of a session: %v", err)
	}
}

// A node that lacks a withdrawal has the withdrawn record in force. A revocation there must not count as covered.
func TestRevocationOnANodeThatLacksTheWithdrawal(t *testing.T) {
	m := newMesh(t, Config{Durability: DurabilityMemory, Key: testKey}, "a", "b")
	m.ready()
	do := func(on string, action revocation.Action, threshold int64, ack Ack, want Outcome) {
		t.Helper()
		below := &revocation.Below{Claim: "ver", Value: threshold}
		r := revocation.Request{Action: action, Match: match(t, "iss=i,sub=u"), Below: below}
		results, _, err := m.nodes[on].Write(t.Context(), []revocation.Request{r}, WriteOptions{Ack: ack})
		if err != nil || results[0].Outcome != want {
			t.Fatalf("%+v, %v", results, err)
		}
	}
	status := func(on string, version int64) revocation.Status {
		c := claimsAt(t, time.Now(), "j")
		if err := errors.Join(c.Set("sub", revocation.String("u")), c.Set("ver", revocation.Int(version))); err != nil {
			t.Fatal(err)
		}
		return m.nodes[on].table.Check(c, m.nodes[on].Now()).Status
	}
	do("a", revocation.Revoke, 7000, AckAll, OutcomeRevoked)
	m.links["ab"]()
	do("a", revocation.Withdraw, 2, AckLocal, OutcomeWithdrawn)
	do("b", revocation.Revoke, 5, AckLocal, OutcomeRevoked)
	do("b", revocation.Revoke, 4, AckLocal, OutcomeRevoked)
	m.link("a", "b")
	for _, name := range m.names {
		m.until("5 is the threshold on "+name, func() bool {
			return status(name, 4) == revocation.Revoked && status(name, 5) == revocation.Active
		})
	}
}

// Parts and spellings multiply the records of a request. The items that fit into a batch are carried out.
func TestTooManyRecordsInACall(t *testing.T) {
	t.Parallel()
	n, stop := runNode(t, Config{Dir: t.TempDir(), Store: ttlstore.Config{MaxItems: 1 << 17}})
	defer stop()
	requests := make([]revocation.Request, MaxBatch)
	for i := range requests {
		requests[i].Match = match(t, fmt.Sprintf("iss=i,sub=%d,tenant_id=7", i))
		for k := range revocation.MaxKeeps {
			requests[i].Keep = append(requests[i].Keep, match(t, fmt.Sprint("sid=", k)))
		}
	}
	results, _, err := n.Write(t.Context(), requests, WriteOptions{})
	if err != nil || results[0].Outcome != OutcomeRevoked || !errors.Is(results[MaxBatch-1].Err, revocation.ErrInvalid) {
		t.Errorf("%v", err)
	}
}
