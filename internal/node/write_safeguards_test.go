package node

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/admission"
	"github.com/revokd/revokd/internal/shared/clock/clocktest"
	"github.com/revokd/revokd/ttlstore"
)

// nodeWithStatedLifetime returns a node whose policy states that tokens without iat live that long, as --token-lifetime
// does. 0 states nothing. Matches and tokens need no iss there (Together), and tokens may lack iat or exp (AgesOut).
func nodeWithStatedLifetime(t *testing.T, stated time.Duration) *Node {
	t.Helper()
	settings := revocation.Settings{AgesOut: true, MaxTokenLifetime: 30 * 24 * time.Hour, LifetimeWithoutIAT: stated}
	return testNode(t, Config{
		Clock: clocktest.New(start), Policy: revocation.Policy{Together: true, Default: settings},
	})
}

// tryWrite carries out one request and returns its result, which may be a refusal.
func tryWrite(t *testing.T, n *Node, r revocation.Request, o WriteOptions) Result {
	t.Helper()
	results, _, err := n.Write(t.Context(), []revocation.Request{r}, o)
	if err != nil {
		t.Fatalf("Write: %v", err)
	}
	return results[0]
}

// A revocation of the tokens whose claim ver is below a threshold is always carried out. It gets the note needs_version
// unless all tokens seen have ver as an integer, because the next login might be rejected too.
func TestThresholdWarnsIfTokensLackItsClaim(t *testing.T) {
	const uuidVersion = `"ver":"a3bb189e-8bf9-3888-9912-ace4e6543002"`
	const someLackIt = "some or all tokens that this node has seen do not"
	for _, c := range []struct {
		seen []string // the claims of the tokens that the node has seen, besides sub and iat
		says string   // a part of the note; empty: no note needs_version
	}{
		// No note if every token has an integer, in whatever form.
		{seen: []string{`"ver":1`, `"ver":"1"`, `"ver":1.0`}, says: ""},

		{seen: nil, says: "has seen no token"},

		// Some tokens lack the claim, in whichever order they come, or have no integer in it.
		{seen: []string{`"ver":1`, `"type":"refresh"`}, says: someLackIt},
		{seen: []string{`"type":"refresh"`, `"ver":1`}, says: someLackIt},
		{seen: []string{`"ver":1`, uuidVersion}, says: someLackIt},

		// No token has the claim, and the note lists those that they do have.
		{seen: []string{`"tokenVersion":1,"role":"x"`}, says: "They have sub, role, tokenVersion"},
		{seen: slices.Repeat([]string{`"role":"x"`}, 100), says: someLackIt},

		// The claim is never an integer.
		{seen: []string{uuidVersion}, says: someLackIt},
		{seen: []string{`"ver":1.5`}, says: someLackIt},
	} {
		n := nodeWithStatedLifetime(t, 0)
		for _, claims := range c.seen {
			n.Saw(parseClaimsf(t, `{"sub":8,%s,"iat":%d}`, claims, start.Unix()), 0, "")
		}

		below := &revocation.Below{Claim: "ver", Value: 2}
		r := tryWrite(t, n, revocation.Request{Match: match(t, "sub=8"), Below: below}, WriteOptions{})
		if r.Outcome != OutcomeRevoked {
			t.Errorf("Write after %s = %+v, want revoked", c.seen, r)
		}
		if (noteKinds(r.Notes()) == "needs_version") != (c.says != "") {
			t.Errorf("Write after %s has the notes %v, want needs_version: %v", c.seen, r.Notes(), c.says != "")
		}
		if !strings.Contains(fmt.Sprint(r.Notes()), c.says) {
			t.Errorf("Write after %s has the notes %v, want one with %q", c.seen, r.Notes(), c.says)
		}
	}
}

// If the lifetime of tokens without iat is stated, a cutoff promises a time for the next login, whatever tokens the
// node has seen. Tokens with little time left may just be old ones, which anybody can send, so they must not change the
// result.
func TestCutoffPromisesNextLoginIfLifetimeIsStated(t *testing.T) {
	const month = 30 * 24 * time.Hour
	// spread returns count remaining lifetimes, which begin at first and are step apart.
	spread := func(count int, first, step time.Duration) (left []time.Duration) {
		for i := range count {
			left = append(left, first+time.Duration(i)*step)
		}
		return left
	}
	// 20 tokens that have about 15 minutes left, followed by 20 that have about a month.
	twoLifetimes := append(spread(20, 15*time.Minute, time.Second), spread(20, month, -time.Hour)...)

	for name, c := range map[string]struct {
		stated  time.Duration   // the lifetime that the policy states; 0: none
		dated   bool            // the node has seen a token with iat
		undated []time.Duration // the time left on each token without iat that it has seen
		want    string          // "promised" if the result has UsableAfter, and the kinds of its notes
	}{
		"all tokens have iat: a promise and no note": {stated: month, dated: true, want: "promised"},

		// With a stated lifetime, any other tokens add the note needs_iat, but the promise stays.
		"no token seen": {stated: month, want: "promised needs_iat"},
		"tokens of the stated lifetime, of all ages": {
			stated: month, undated: spread(700, time.Hour, time.Hour), want: "promised needs_iat",
		},
		"one old token, checked often": {
			stated: month, undated: spread(100, time.Minute, 0), want: "promised needs_iat",
		},
		"one short-lived and one long-lived token": {
			stated: month, undated: []time.Duration{15 * time.Minute, month}, want: "promised needs_iat",
		},
		"many tokens of two lifetimes": {stated: month, undated: twoLifetimes, want: "promised needs_iat"},
		"only short-lived tokens":      {stated: month, undated: twoLifetimes[:20], want: "promised needs_iat"},
		"tokens with and without iat":  {stated: month, dated: true, undated: twoLifetimes, want: "promised needs_iat"},

		// Without a stated lifetime, the promise depends on the tokens.
		"nothing stated, some tokens have iat: a promise": {
			dated: true, undated: twoLifetimes[:1], want: "promised needs_iat",
		},
		"nothing stated, no token has iat: a refusal": {undated: twoLifetimes[:1], want: "refused"},
	} {
		n := nodeWithStatedLifetime(t, c.stated)
		if c.dated {
			n.Saw(parseClaimsf(t, `{"sub":1,"iat":%d}`, start.Unix()), 0, "")
		}
		for _, left := range c.undated {
			n.Saw(parseClaimsf(t, `{"sub":1,"exp":%d}`, start.Add(left).Unix()), 0, "")
		}

		r := tryWrite(t, n, revocation.Request{Match: match(t, "sub=1")}, WriteOptions{})
		got := noteKinds(r.Notes())
		if r.Outcome != OutcomeRevoked {
			got = "refused"
		} else if r.UsableAfter != 0 {
			got = strings.TrimSpace("promised " + got)
		}
		if got != c.want {
			t.Errorf("%s: Write = %q, want %q", name, got, c.want)
		}
	}
}

// The UsableAfter of a cutoff takes the other rules for the same tokens into account. A later cutoff raises it. A block
// or a revoked session clears it, and adds the note still_blocked.
func TestUsableAfterAccountsForOtherRules(t *testing.T) {
	n := nodeWithStatedLifetime(t, 0)
	n.Saw(parseClaimsf(t, `{"sub":1,"sid":"s","client_id":"web","ver":1,"iat":%d}`, start.Unix()), 0, "")

	// The other rules: user 1 is blocked, session s is revoked, user 2 has a version threshold, and the client web has
	// a cutoff 4 s from now. later is the UsableAfter of that cutoff, and now that of an ordinary one.
	mustWrite(t, n, revocation.Request{Match: match(t, "sub=1"), Action: revocation.Block})
	mustWrite(t, n, revocation.Request{Match: match(t, "sid=s")})
	mustWrite(t, n, revocation.Request{Match: match(t, "sub=2"), Below: &revocation.Below{Claim: "ver", Value: 2}})
	laterCutoff := revocation.Request{Match: match(t, "client_id=web"), IssuedBefore: n.Now() + 4000}
	later := mustWrite(t, n, laterCutoff).UsableAfter
	now := mustWrite(t, n, revocation.Request{Match: match(t, "sub=3")}).UsableAfter

	// Write a cutoff for each match, and compare its UsableAfter.
	for text, want := range map[string]int64{
		"sub=1":               0,     // blocked
		"sub=1,client_id=app": 0,     // blocked too
		"sid=s":               0,     // revoked
		"sub=2":               now,   // a new login can pass the threshold
		"sub=3,client_id=web": later, // the client has a later cutoff
	} {
		r := mustWrite(t, n, revocation.Request{Match: match(t, text), Cutoff: true})
		if r.UsableAfter != want || (noteKinds(r.Notes()) == "still_blocked") != (want == 0) {
			t.Errorf("Write(%s): UsableAfter = %d with the notes %+v; want %d, and still_blocked only with 0",
				text, r.UsableAfter, r.Notes(), want)
		}
	}
}

// A cutoff that would also reject the next login, because tokens have no iat, is refused. The confirmation that a
// cutoff for everybody always needs does not change that.
func TestConfirmationDoesNotAllowLockout(t *testing.T) {
	n := nodeWithStatedLifetime(t, 0)
	n.Saw(parseClaimsf(t, `{"sub":1,"exp":%d}`, start.Unix()+1800), 0, "") // a token without iat

	// An empty request is a cutoff for everybody. Send it once to get its confirmation code.
	o := WriteOptions{Writer: &Writer{Remote: true, Admin: true, ID: "a"}}
	asked, ok := errors.AsType[*admission.ConfirmError](tryWrite(t, n, revocation.Request{}, o).Err)
	if !ok {
		t.Fatal("Write for everybody asks for no confirmation, want a ConfirmError")
	}

	o.Confirmation = asked.Code
	for _, request := range []revocation.Request{{Match: match(t, "sub=1")}, {}} {
		if r := tryWrite(t, n, request, o); !errors.Is(r.Err, ErrLockout) {
			t.Errorf("Write(%v) = %+v, want ErrLockout", request.Match.Names(), r)
		}
	}
}

// parseClaimsf formats a JSON payload as fmt.Sprintf does, and parses it.
func parseClaimsf(t *testing.T, payload string, args ...any) *revocation.Claims {
	t.Helper()
	c, err := revocation.ParseClaims(fmt.Appendf(nil, payload, args...))
	if err != nil {
		t.Fatalf("revocation.ParseClaims: %v", err)
	}
	return c
}

// noteKinds returns the kinds of the notes, separated by spaces.
func noteKinds(notes []revocation.Note) string {
	var kinds []string
	for _, n := range notes {
		kinds = append(kinds, n.Kind)
	}
	return strings.Join(kinds, " ")
}

// A revocation by a claim that no token has had is carried out, with a note that lists the claims that tokens do have.
// The node still knows those after a restart.
func TestWriteWarnsOfClaimThatNoTokenHas(t *testing.T) {
	// Together lets matches and tokens omit iss, and AgesOut accepts tokens that lack iat or exp.
	policy := revocation.Policy{Together: true, Default: revocation.Settings{AgesOut: true}}
	cfg := Config{Dir: t.TempDir(), Clock: clocktest.New(start), Policy: policy}
	n, stop := runNode(t, cfg)
	if r := mustWrite(t, n, revocation.Request{Match: match(t, "department=x")}); noteKinds(r.Notes()) != "needs_iat" {
		t.Errorf("notes before any token was seen = %+v, want only needs_iat", r.Notes())
	}

	// The node sees a token, and stores its statistics.
	n.Check(parseClaimsf(t, `{"user_id":1,"role":"admin","iat":%d,"exp":%d}`, start.Unix(), start.Unix()+60))
	if err := n.runHousekeeping(t.Context()); err != nil {
		t.Fatalf("runHousekeeping: %v", err)
	}

	// Write before and after a restart. A restarted node warns only of well-known claims, which department is not.
	department := "claim_not_seen"
	for range 2 {
		for text, want := range map[string]string{
			"department=x":  department,
			"sub=1":         "", // user_id stands in for sub
			"role=admin":    "",
			"client_id=web": "claim_not_seen void_claim", // void_claim says that it matches no token
			"jti=7":         "claim_not_seen",
		} {
			r := mustWrite(t, n, revocation.Request{Match: match(t, text)})
			if got := noteKinds(r.Notes()); got != want {
				t.Errorf("Write(%s) has the notes %+v, want the kinds %q", text, r.Notes(), want)
			} else if want != "" && !strings.Contains(r.Notes()[0].Message, "user_id") {
				t.Errorf("Write(%s) has the notes %+v, want the first to name user_id", text, r.Notes())
			}
		}
		stop()
		n, stop = runNode(t, cfg)
		department = ""
	}
	stop()
}

// A revocation for an id in another format than tokens have, such as an email address where they have numbers, is
// carried out with a note that it may match nothing. The node still knows the formats after a restart.
func TestWriteWarnsOfIDInAnotherFormat(t *testing.T) {
	// Together lets matches and tokens omit iss, and AgesOut accepts tokens that lack iat or exp.
	policy := revocation.Policy{Together: true, Default: revocation.Settings{AgesOut: true}}
	cfg := Config{Dir: t.TempDir(), Clock: clocktest.New(start), Policy: policy}
	n, stop := runNode(t, cfg)
	// The node falls back on the claim id for sub, on tid for tenant_id, and on azp for client_id. So in the token that
	// it sees, the user is a number, the tenant a UUID, and the client a word.
	n.Check(parseClaimsf(t, `{"id":1,"tid":"8f1c2f7e-6d7e-4c8c-9f53-0000000000ab","azp":"web","iat":%d}`, start.Unix()))
	if err := n.runHousekeeping(t.Context()); err != nil {
		t.Fatalf("runHousekeeping: %v", err)
	}

	// Write before and after a restart. want is a part of the note, or empty for no note.
	for range 2 {
		for text, want := range map[string]string{
			"sub=2":               "",
			"sub:=2":              "", // the number 2, not the string
			"sub=ann@example.com": "this user is an e-mail address",
			"sub=ann":             "the user is a number",
			"sub=8f1c2f7e-6d7e-4c8c-9f53-0000000000ab":       "is a UUID",
			"tenant_id=8F1C2F7E-6D7E-4C8C-9F53-0000000000AC": "",
			"tenant_id=acme": "the tenant is a UUID",
			"client_id=app":  "",
			"client_id=7":    "", // where tokens have text, an id other than the user may be all digits
		} {
			notes := mustWrite(t, n, revocation.Request{Match: match(t, text)}).Notes()
			if want == "" && len(notes) > 0 {
				t.Errorf("Write(%s) has the notes %+v, want none", text, notes)
			}
			if want != "" && (noteKinds(notes) != "form_not_seen" || !strings.Contains(notes[0].Message, want)) {
				t.Errorf("Write(%s) has the notes %+v, want form_not_seen with %q", text, notes, want)
			}
		}
		stop()
		n, stop = runNode(t, cfg)
	}
	stop()
}

// If a revocation gives an email address as the user, and tokens have it in the claim email instead, a second note
// suggests revoking by that claim.
func TestWriteForEmailAddressSuggestsEmailClaim(t *testing.T) {
	// Together lets matches and tokens omit iss, and AgesOut accepts tokens that lack iat or exp.
	policy := revocation.Policy{Together: true, Default: revocation.Settings{AgesOut: true}}
	n := testNode(t, Config{Clock: clocktest.New(start), Policy: policy})

	// In the tokens that the node sees, the user (id or sub) is a number.
	n.Check(parseClaimsf(t, `{"id":1,"iat":%d}`, start.Unix()))
	n.Check(parseClaimsf(t, `{"sub":1,"email":"ann@example.com","iat":%d}`, start.Unix()))
	notes := mustWrite(t, n, revocation.Request{Match: match(t, "sub=ann@example.com")}).Notes()
	if noteKinds(notes) != "form_not_seen several_claims" ||
		!strings.Contains(notes[1].Message, "--match email=VALUE") {
		t.Errorf("notes = %+v, want form_not_seen, and several_claims that suggests the email claim", notes)
	}
}

// Tokens without iat all look as if they were issued before every cutoff. So "log out everywhere" is refused, and
// one with a time of its own promises no next login, until the policy states how long those tokens live.
func TestCutoffWithoutIATPromisesNoLoginUntilLifetimeIsStated(t *testing.T) {
	everywhere := revocation.Request{Match: match(t, "sub=1")}
	// Together lets matches and tokens omit iss, and AgesOut accepts tokens that lack iat or exp.
	policy := revocation.Policy{Together: true, Default: revocation.Settings{AgesOut: true}}
	n := testNode(t, Config{Policy: policy, Clock: clocktest.New(start)})

	// The node sees a token without iat that has 30 minutes left.
	n.Check(parseClaimsf(t, `{"sub":1,"exp":%d}`, start.Unix()+1800))
	if r := tryWrite(t, n, everywhere, WriteOptions{}); !errors.Is(r.Err, ErrLockout) {
		t.Fatalf("Write = %+v, want ErrLockout", r)
	}
	dated := revocation.Request{Match: match(t, "sub=2"), IssuedBefore: n.Now()}
	if r := mustWrite(t, n, dated); r.UsableAfter != 0 || !strings.Contains(fmt.Sprint(r.Notes()), "30m0s") {
		t.Fatalf("Write = %+v, %v; want no UsableAfter, and a note with the lifetime seen", r, r.Notes())
	}
	mustWrite(t, n, revocation.Request{Match: match(t, "jti=1")}) // a revocation by id needs no iat

	// Once the lifetime is stated, the same cutoff makes the promise.
	policy.Default.LifetimeWithoutIAT = time.Hour
	if err := n.SetPolicy(t.Context(), policy); err != nil {
		t.Fatalf("SetPolicy: %v", err)
	}
	if r := mustWrite(t, n, everywhere); r.UsableAfter == 0 {
		t.Errorf("Write with a stated lifetime = %+v, want a UsableAfter", r)
	}
}

// "Log out everywhere" is not refused on a node that has seen tokens both with and without iat.
func TestCutoffIsCarriedOutIfOnlySomeTokensHaveIAT(t *testing.T) {
	everywhere := revocation.Request{Match: match(t, "sub=1")}
	mixed := testNode(t, Config{Clock: clocktest.New(start)})
	mixed.Saw(parseClaimsf(t, `{"sub":1,"exp":%d}`, start.Unix()+1800), 0, "")
	mixed.Saw(parseClaimsf(t, `{"sub":1,"iat":%d,"exp":%d}`, start.Unix(), start.Unix()+1800), 0, "")
	mustWrite(t, mixed, everywhere)
}

// A cutoff promises no time for the next login if it applies to an issuer whose tokens have no iat and no stated
// lifetime, here b. A cutoff without iss applies to all issuers, and one for b alone is refused.
func TestCutoffPromisesNoLoginIfAnyMatchingIssuerLacksIAT(t *testing.T) {
	for _, c := range []struct {
		match  string
		stated time.Duration // how long the tokens of b live
		locks  bool          // the next login may be rejected, so UsableAfter is 0
	}{
		{match: "sub=1", stated: 0, locks: true},
		{match: "sub=1", stated: time.Hour, locks: false},
		{match: "iss=a,sub=1", stated: 0, locks: false}, // the tokens of a have iat
		{match: "iss=b,sub=1", stated: 0, locks: true},
	} {
		// OneDate accepts tokens without iat. The node sees a token of a with iat, and one of b without.
		policy := revocation.Policy{Issuers: map[string]revocation.Settings{
			"a": {OneDate: true}, "b": {OneDate: true, LifetimeWithoutIAT: c.stated},
		}}
		n := testNode(t, Config{Clock: clocktest.New(start), Policy: policy})
		n.Saw(parseClaimsf(t, `{"iss":"a","sub":1,"iat":%d,"exp":%d}`, start.Unix(), start.Unix()+1800), 0, "")
		n.Saw(parseClaimsf(t, `{"iss":"b","sub":1,"exp":%d}`, start.Unix()+1800), 0, "")

		r := tryWrite(t, n, revocation.Request{Match: match(t, c.match)}, WriteOptions{})
		if (r.UsableAfter == 0) != c.locks || (r.Err != nil) != (c.match == "iss=b,sub=1") {
			t.Errorf("Write(%s), stated %s = %+v; want no UsableAfter: %v", c.match, c.stated, r, c.locks)
		}
	}
}

// An import, which is a write in a stream, gets a note if the node has seen no token to compare its ids with. Single
// writes get no such note. A node that knows the tokens only from a peer's report does the same.
func TestImportWarnsOfUnverifiedIDs(t *testing.T) {
	const id = "65f1c2a9e1b7d4c3a9e21043" // a generated id of 24 hex digits
	// seen is the sub and jti of a token that the node has seen, and want the kind of the note for an import.
	for _, c := range []struct{ seen, match, want string }{
		{seen: "", match: "jti=" + id, want: "no_token_seen"},
		{seen: id, match: "jti=" + id, want: ""},
	} {
		n, peer := nodeWithStatedLifetime(t, 0), nodeWithStatedLifetime(t, 0)
		if c.seen != "" {
			n.Saw(parseClaimsf(t, `{"sub":%[1]q,"jti":%[1]q,"iat":%d}`, c.seen, start.Unix()), 0, "")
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

// A node that has not received a withdrawal still has the withdrawn rule in force. A new revocation there must not
// count as covered by that rule, or it would be lost when the withdrawal arrives.
func TestRevocationSurvivesConcurrentWithdrawal(t *testing.T) {
	m := newMesh(t, Config{Durability: DurabilityMemory, Key: testKey}, "a", "b")
	m.waitCaughtUp()
	writeThreshold := func(on string, action revocation.Action, threshold int64, ack Ack, want Outcome) {
		t.Helper()
		below := &revocation.Below{Claim: "ver", Value: threshold}
		r := revocation.Request{Action: action, Match: match(t, "iss=i,sub=u"), Below: below}
		results, _, err := m.nodes[on].Write(t.Context(), []revocation.Request{r}, WriteOptions{Ack: ack})
		if err != nil || results[0].Outcome != want {
			t.Fatalf("Write(threshold %d) on %s = %+v, %v; want %s", threshold, on, results, err, want)
		}
	}
	status := func(on string, version int64) revocation.Status {
		c := claimsAt(t, time.Now(), "j")
		if err := errors.Join(c.Set("sub", revocation.String("u")), c.Set("ver", revocation.Int(version))); err != nil {
			t.Fatalf("Set: %v", err)
		}
		return m.nodes[on].table.Check(c, m.nodes[on].Now()).Status
	}

	// Both nodes have a threshold that is far too high. During a partition a withdraws it, and b writes lower ones.
	writeThreshold("a", revocation.Revoke, 7000, AckAll, OutcomeRevoked)
	m.cutLink["ab"]()
	writeThreshold("a", revocation.Withdraw, 2, AckLocal, OutcomeWithdrawn)
	writeThreshold("b", revocation.Revoke, 5, AckLocal, OutcomeRevoked)
	writeThreshold("b", revocation.Revoke, 4, AckLocal, OutcomeRevoked)

	// After the partition heals, the higher of b's thresholds is in force on both nodes.
	m.link("a", "b")
	for _, name := range m.names {
		m.waitUntil("5 is the threshold on "+name, func() bool {
			return status(name, 4) == revocation.Revoked && status(name, 5) == revocation.Active
		})
	}
}

// One request can need many records, for example one for each exemption, so a call can exceed one batch of the journal.
// The requests that fit are carried out, and the others are refused.
func TestCallWithTooManyRecordsIsCarriedOutInPart(t *testing.T) {
	t.Parallel()
	n, stop := runNode(t, Config{Dir: t.TempDir(), Store: ttlstore.Config{MaxItems: 1 << 17}})
	defer stop()
	// The largest call possible: MaxBatch cutoffs, each with as many exempted sessions as are allowed.
	requests := make([]revocation.Request, MaxBatch)
	for i := range requests {
		requests[i].Match = match(t, fmt.Sprintf("iss=i,sub=%d,tenant_id=7", i))
		for k := range revocation.MaxKeeps {
			requests[i].Keep = append(requests[i].Keep, match(t, fmt.Sprint("sid=", k)))
		}
	}

	results, _, err := n.Write(t.Context(), requests, WriteOptions{})
	if err != nil {
		t.Fatalf("Write: %v", err)
	}
	if results[0].Outcome != OutcomeRevoked {
		t.Errorf("result of the first request = %+v, want revoked", results[0])
	}
	if !errors.Is(results[MaxBatch-1].Err, revocation.ErrInvalid) {
		t.Errorf("result of the last request = %+v, want ErrInvalid", results[MaxBatch-1])
	}
}

// What a limited credential has shown at one node counts at another, for its own writes and no others.
func TestTokensOfALimitedCallerCountAtEveryNode(t *testing.T) {
	n, peer := nodeWithStatedLifetime(t, 0), nodeWithStatedLifetime(t, 0)
	n.Saw(parseClaimsf(t, `{"sub":"ann@shop.test","iat":%d}`, start.Unix()), 0, "shop")
	peer.Learn(n.Report(), "")

	for id, want := range map[string]bool{"shop": true, "blog": false} {
		r := tryWrite(t, peer, revocation.Request{Match: match(t, "sub=7")}, WriteOptions{Writer: &Writer{ID: id}})
		if got := slices.ContainsFunc(r.Notes(), revocation.Note.Void); got != want {
			t.Errorf("Write by %s has the notes %v, want a void one: %v", id, r.Notes(), want)
		}
	}
}
