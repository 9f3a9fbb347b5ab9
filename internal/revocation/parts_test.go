package revocation

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// testNode is a table with a log of everything that it has merged, so that a test can replicate that in any order.
type testNode struct {
	*Table
	log []shapedRecord
}

// shapedRecord is a record with its shape, which a table must know before it can merge the record.
type shapedRecord struct {
	Record
	shape Shape
}

// merge stores a record and appends it to the log.
func (r *testNode) merge(t testingT, s shapedRecord) {
	t.Helper()
	if _, err := r.Define(s.shape, s.RetainUntil(), t0, Unbound); err != nil {
		t.Fatalf("Define: %v", err)
	}
	if _, err := r.Merge(s.Record, 1, t0, false); err != nil {
		t.Fatalf("Merge: %v", err)
	}
	r.log = append(r.log, s)
}

// tryWrite plans a request and stores its records, as a node does. It returns the error of the planner.
func (r *testNode) tryWrite(t testingT, req Request, now int64) (Plan, error) {
	t.Helper()
	plan, err := r.Plan(req, bothClocks(now))
	if err != nil || plan.AlreadyExpired {
		return plan, err
	}

	var records []Record
	for _, rev := range plan.Revocations {
		records = append(records, r.Record(rev))
		if ring := r.Ring(); rev.stored == nil && ring.Record(rev) != r.Record(rev) {
			t.Fatalf("Ring.Record(%+v) = %+v, want %+v as from Table.Record", rev, ring.Record(rev), r.Record(rev))
		}
	}
	if _, err := r.StampPlan(plan, records, 0, now, now); err != nil {
		t.Fatalf("StampPlan: %v", err)
	}

	for i, rec := range records {
		r.merge(t, shapedRecord{rec, plan.Revocations[i].Shape})
	}
	return plan, nil
}

// mustWrite is like tryWrite, but fails the test if the request is refused.
func (r *testNode) mustWrite(t testingT, req Request, now int64) Plan {
	t.Helper()
	plan, err := r.tryWrite(t, req, now)
	if err != nil {
		t.Fatalf("Plan(%+v) = %v, want no error", req, err)
	}
	return plan
}

// syncFrom merges the records that from has and r lacks, in a random order that seed determines.
func (r *testNode) syncFrom(t testingT, from *testNode, seed uint64) {
	for _, i := range rand.New(rand.NewPCG(seed, 0)).Perm(len(from.log)) {
		s := from.log[i]
		if !slices.ContainsFunc(r.log, func(o shapedRecord) bool { return o.Record == s.Record }) {
			r.merge(t, s)
		}
	}
}

// filterClient is the Rest of a client that has only a Bloom filter. A record is Doubtful until the client has fetched
// it, which it does between two rounds of a check.
type filterClient struct {
	table   *Table
	fetched map[Fingerprint]bool // fetched already
	toFetch map[Fingerprint]bool // needed by a check before they were fetched
}

func (a *filterClient) Held(f Fingerprint) (Record, Holding) {
	r, ok := a.table.Get(f, t0)
	switch {
	case !ok && f.Hi%64 != 0: // the filter has a false positive for one in 64 absent records
		return Record{}, Absent
	case !a.fetched[f]:
		a.toFetch[f] = true
		return Record{}, Doubtful
	case ok:
		return r, Present
	}
	return Record{}, Absent
}

// status returns the node's verdict for c at t0. It fails the test unless a client that has only a Bloom filter, and
// fetches records on demand, reaches the same verdict within three rounds.
func (r *testNode) status(t testingT, c *Claims) Status {
	t.Helper()
	want := r.Check(c, t0)

	client := newRingTable(t, r.Ring(), *r.Policy())
	for _, l := range r.LiveClasses(t0) {
		if err := client.Await(l, t0); err != nil {
			t.Fatalf("Await: %v", err)
		}
	}

	a := &filterClient{table: r.Table, fetched: map[Fingerprint]bool{}, toFetch: map[Fingerprint]bool{}}
	got := client.CheckWith(c, t0, a)
	for round := 1; round < 3 && got.Cause == CauseUnanswered; round++ {
		for f := range a.toFetch {
			a.fetched[f] = true
		}
		got = client.CheckWith(c, t0, a)
	}

	if got.Status != want.Status || got.Cause != want.Cause {
		t.Fatalf("CheckWith(a filter) = %s (%s), want %s (%s) as from Check",
			got.Status, got.Cause, want.Status, want.Cause)
	}
	return want.Status
}

// twoNodes returns two nodes that have the same two fingerprint keys. A random draw decides whether they write under
// the same one.
func twoNodes(t *rapid.T) [2]*testNode {
	first := withKeyAdded(t, NewRing(testKey), otherKey)
	other := first
	if rapid.Bool().Draw(t, "keys differ") {
		other = withPrimaryKey(t, first, otherKey)
	}
	return [2]*testNode{{Table: newRingTable(t, first, Policy{})}, {Table: newRingTable(t, other, Policy{})}}
}

// A token is exempt only if every cutoff since its issue exempts it. That holds for any times of the cutoffs, on
// whichever node they are written and in whichever order their records arrive.
func TestExemptionAppliesOnlyToItsOwnCutoff(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		type cutoff struct {
			at    int64
			keeps []string // its exemptions
		}

		// Write random cutoffs on two nodes that are connected only some of the time.
		var all []cutoff
		nodes := twoNodes(t)
		names := rapid.SampledFrom([]string{"sid=a", "sid=b", "jti=x", "jti=y"})
		for range rapid.IntRange(1, 6).Draw(t, "cutoffs") {
			c := cutoff{
				t0 - rapid.Int64Range(0, 3).Draw(t, "age")*minute,
				rapid.SliceOfN(names, 0, 3).Draw(t, "keeps"),
			}
			r := Request{Match: match(t, "iss=i,sub=u"), IssuedBefore: c.at}
			for _, k := range c.keeps {
				r.Keep = append(r.Keep, match(t, k))
			}
			n := rapid.IntRange(0, 1).Draw(t, "node")
			nodes[n].mustWrite(t, r, t0)
			all = append(all, c)
			if rapid.Bool().Draw(t, "connected") {
				nodes[1-n].syncFrom(t, nodes[n], 0)
			}
		}
		nodes[0].syncFrom(t, nodes[1], rapid.Uint64().Draw(t, "order"))

		// Compare the verdicts of random tokens with a model that applies each cutoff by itself.
		for range 4 {
			iat := t0 - rapid.Int64Range(0, 4).Draw(t, "token's age")*minute
			sid := rapid.SampledFrom([]string{"a", "b"}).Draw(t, "sid")
			jti := rapid.SampledFrom([]string{"x", "y"}).Draw(t, "jti")
			want := Active
			for _, c := range all {
				if iat < c.at && !slices.Contains(c.keeps, "sid="+sid) && !slices.Contains(c.keeps, "jti="+jti) {
					want = Revoked
				}
			}
			c := token(t, iat, map[string]any{"iss": "i", "sub": "u", "sid": sid, "jti": jti})
			if got := nodes[0].status(t, c); got != want {
				t.Fatalf("Check(iat %d, sid %s, jti %s) = %s, want %s after the cutoffs %v",
					iat, sid, jti, got, want, all)
			}
		}
	})
}

// An exemption from a later cutoff does not save a token from an earlier one, however soon after the token's issue that
// came. A cutoff that is not after the issue leaves the token alone.
func TestEarlierCutoffRevokesExemptTokenToTheMillisecond(t *testing.T) {
	user := match(t, "iss=i,sub=u")
	for _, iat := range []int64{t0 - minute, t0 - minute + 250} { // in whole seconds, and with a fraction
		for delay, want := range map[int64]Status{
			-second: Active, -1: Active, 0: Active,
			1: Revoked, 500: Revoked, second - 1: Revoked, second: Revoked,
		} {
			n := &testNode{Table: newTable(t, Policy{})}
			n.mustWrite(t, Request{Match: user, IssuedBefore: iat + delay}, t0)
			n.mustWrite(t, Request{Match: user, IssuedBefore: t0, Keep: []Match{match(t, "sid=a")}}, t0)

			c := token(t, iat, map[string]any{"iss": "i", "sub": "u", "sid": "a"})
			if got := n.status(t, c); got != want {
				t.Errorf("Check(exempt token, iat %s) with an earlier cutoff at iat%+d ms = %s, want %s",
					numericDate(iat), delay, got, want)
			}
		}
	}
}

// A cutoff from a release without parts still counts after a newer write for the same user. A session stays exempt only
// if both cutoffs exempt it.
func TestExemptionDoesNotHideCutoffWithoutParts(t *testing.T) {
	user, session := match(t, "iss=i,sub=u"), []Match{match(t, "sid=a")}
	old := token(t, t0-hour/2, map[string]any{"iss": "i", "sub": "u", "sid": "a"})

	for name, c := range map[string]struct {
		earlier, now Request // written without parts, and a minute later with parts
		want         Status  // for a token of the session from before both
	}{
		"only the new cutoff exempts the session: revoked": {
			earlier: Request{},
			now:     Request{Keep: session},
			want:    Revoked,
		},
		"both cutoffs exempt the session: active": {
			earlier: Request{Keep: session},
			now:     Request{Keep: session},
			want:    Active,
		},
		"only the old cutoff exempts the session, and the new one is backdated: revoked": {
			earlier: Request{Keep: session},
			now:     Request{IssuedBefore: t0 - 10*minute},
			want:    Revoked,
		},
	} {
		n := &testNode{Table: newTable(t, Policy{})}
		c.earlier.Match, c.now.Match = user, user
		write(t, n.Table, c.earlier, t0-minute) // write uses Table.Plan, which adds no parts
		n.mustWrite(t, c.now, t0)
		if got := n.status(t, old); got != c.want {
			t.Errorf("%s: Check(an old token of the session) = %s, want %s", name, got, c.want)
		}
	}
}

// A withdrawal takes back the thresholds that its node has seen, down to the one that it states. Thresholds that are
// written later count, even on a node that has not seen the withdrawal.
func TestWithdrawalTakesBackOnlySeenThresholds(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		nodes := twoNodes(t)
		user := match(t, "iss=i,sub=u")
		// The thresholds differ in their number of hexadecimal digits, and so in their depth in the trie.
		values := rapid.SampledFrom([]int64{1, 2, 15, 16, 17, 4096, 1 << 62})

		var inForce []int64 // the model: the thresholds that should count
		now := t0 - minute
		for range rapid.IntRange(1, 8).Draw(t, "steps") {
			now += second
			n := rapid.IntRange(0, 1).Draw(t, "node")
			value := values.Draw(t, "value")
			if rapid.IntRange(0, 2).Draw(t, "withdraws") > 0 { // perhaps on a node that lacks the last withdrawal
				nodes[n].mustWrite(t, Request{Match: user, Below: &Below{"ver", value}}, now)
				inForce = append(inForce, value)
				continue
			}

			// Withdraw on a node that has seen all writes. That must fail if no threshold is above the stated one.
			if rapid.Bool().Draw(t, "none remains") {
				value = NoThreshold
			}
			nodes[n].syncFrom(t, nodes[1-n], 0)
			_, err := nodes[n].tryWrite(t, Request{Action: Withdraw, Match: user, Below: &Below{"ver", value}}, now)
			wantOK := len(inForce) > 0 && slices.Max(inForce) > value
			if wantOK && err != nil {
				t.Fatalf("Plan(withdraw to %d) with %v in force = %v, want no error", value, inForce, err)
			}
			if !wantOK && err != ErrNoRule {
				t.Fatalf("Plan(withdraw to %d) with %v in force = %v, want ErrNoRule", value, inForce, err)
			}
			if err == nil {
				inForce = slices.DeleteFunc([]int64{value}, func(n int64) bool { return n == NoThreshold })
			}
		}

		nodes[0].syncFrom(t, nodes[1], rapid.Uint64().Draw(t, "order"))
		for _, ver := range []any{nil, 0, 1, 2, 15, 16, 17, 4095, 4096, 1 << 62} {
			want := Active
			if n, ok := ver.(int); len(inForce) > 0 && (!ok || int64(n) < slices.Max(inForce)) {
				want = Revoked
			}
			c := token(t, t0, map[string]any{"iss": "i", "sub": "u", "ver": ver})
			if got := nodes[0].status(t, c); got != want {
				t.Fatalf("Check(version %v) with %v in force = %s, want %s", ver, inForce, got, want)
			}
		}
	})
}

// A withdrawal does not take back a threshold that its node has not seen, even an earlier one.
func TestWithdrawalLeavesUnseenThresholdInForce(t *testing.T) {
	a, b := &testNode{Table: newTable(t, Policy{})}, &testNode{Table: newTable(t, Policy{})}
	user := match(t, "sub=u")

	// b writes the threshold 8. a does not learn of that, and writes 7000 by mistake.
	b.mustWrite(t, Request{Match: user, Below: &Below{"ver", 8}}, t0-2*second)
	a.mustWrite(t, Request{Match: user, Below: &Below{"ver", 7000}}, t0-second)

	// Writing the intended 7 does not correct the mistake, and a note says that it takes a withdrawal.
	notes := a.mustWrite(t, Request{Match: user, Below: &Below{"ver", 7}}, t0).Notes
	if len(notes) != 1 || notes[0].Kind != NoteHigherThreshold {
		t.Errorf("Notes of a lower threshold = %v, want one NoteHigherThreshold", notes)
	}

	// a withdraws down to 7, and only then learns of 8.
	a.mustWrite(t, Request{Action: Withdraw, Match: user, Below: &Below{"ver", 7}}, t0)
	a.syncFrom(t, b, 0)
	for ver, want := range map[int]Status{7: Revoked, 8: Active} {
		if got := a.status(t, token(t, t0, map[string]any{"sub": "u", "ver": ver})); got != want {
			t.Errorf("Check(version %d) = %s, want %s", ver, got, want)
		}
	}
}

// An exemption from one signing key's cutoff does not apply to a check without a key id, because the token may be
// signed by another revoked key.
func TestExemptionDoesNotApplyWithoutKeyID(t *testing.T) {
	n := &testNode{Table: newTable(t, Policy{})}
	n.mustWrite(t, Request{Match: match(t, "iss=i,header.kid=k1")}, t0-second)
	n.mustWrite(t, Request{Match: match(t, "iss=i,header.kid=k2"), Keep: []Match{match(t, "sid=s")}}, t0)

	c := token(t, t0-minute, map[string]any{"iss": "i", "sid": "s"})
	wantUnknown(t, "without a key id", n.Check(c, t0), CauseText)
}

// The revocation of a UUID in upper case finds a token that has it in lower case.
func TestRevocationMatchesUUIDInOtherCase(t *testing.T) {
	const uuid = "0a1b2c3d-0000-4000-8000-00000000000a"
	for _, claim := range []string{"jti", "sid"} {
		n := &testNode{Table: newTable(t, Policy{})}
		n.mustWrite(t, Request{Match: match(t, claim+"="+strings.ToUpper(uuid))}, t0)
		wantStatus(t, claim, n.Check(claims(t, datedPayload(fmt.Sprintf("%q:%q", claim, uuid))), t0), Revoked)
	}
}

// A revocation finds an id in an array under a fallback claim, which stands in for the revoked claim if the token lacks
// that one.
func TestRevocationMatchesArraysInFallbackClaims(t *testing.T) {
	for _, c := range []struct {
		revoked string // the match of the revocation
		token   string // claims of the checked token
		want    Status
	}{
		// nameid stands in for sub, and tid for tenant_id, also as arrays.
		{revoked: "sub=7", token: `"nameid":["7","7"]`, want: Revoked},
		{revoked: "tenant_id=a", token: `"tid":["b","a"]`, want: Revoked},
		// An array in nameid does not hide the user in email, in either order.
		{revoked: "sub=ann", token: `"nameid":["7"],"email":"ann"`, want: Revoked},
		{revoked: "sub=ann", token: `"email":"ann","nameid":["7"]`, want: Revoked},
		// The token has sub, so nameid does not count.
		{revoked: "sub=7", token: `"nameid":["7"],"sub":"ann"`, want: Active},
		{revoked: "sub=7", token: `"sub":["ann"],"nameid":"7"`, want: Active},
	} {
		n := &testNode{Table: newTable(t, Policy{})}
		n.mustWrite(t, Request{Match: match(t, c.revoked)}, t0)
		wantStatus(t, c.token, n.Check(claims(t, datedPayload(c.token)), t0), c.want)
	}
}

// Withdrawing the revocation of a signing key accepts that key's tokens again. The subtests pin how far that goes.
func TestWithdrawnSigningKeyIsAcceptedAgain(t *testing.T) {
	key := func(kid string) Match { return match(t, "iss=i,header.kid="+kid) }
	withdraw := func(kid string) Request { return Request{Action: Withdraw, Match: key(kid)} }
	// newNode returns a node that has revoked the keys k1 and k2, and the user "gone".
	newNode := func(t *testing.T) *testNode {
		n := &testNode{Table: newTable(t, Policy{})}
		n.mustWrite(t, Request{Match: key("k1")}, t0-9*second)
		n.mustWrite(t, Request{Match: key("k2")}, t0-8*second)
		n.mustWrite(t, Request{Match: match(t, "iss=i,sub=gone")}, t0-7*second)
		return n
	}
	// want checks an old token of the user sub that is signed by kid. An empty kid is an unknown key id.
	want := func(t *testing.T, n *testNode, sub, kid string, status Status) {
		t.Helper()
		c := token(t, t0-hour/2, map[string]any{"iss": "i", "sub": sub})
		if kid != "" {
			c.SetHeaderKID(kid)
		}
		if got := n.status(t, c); got != status {
			t.Errorf("Check(sub %q, key id %q) = %s, want %s", sub, kid, got, status)
		}
	}
	asksForKeyID := func(p Plan) bool {
		return slices.ContainsFunc(p.Notes, func(n Note) bool { return n.Kind == NoteKeyIDNeeded })
	}

	t.Run("other rules stay in force", func(t *testing.T) {
		n := newNode(t)
		n.mustWrite(t, withdraw("k1"), t0-6*second)
		want(t, n, "u", "k1", Active)
		want(t, n, "u", "k2", Revoked)
		want(t, n, "gone", "k1", Revoked)
	})

	t.Run("a second withdrawal finds no rule", func(t *testing.T) {
		n := newNode(t)
		n.mustWrite(t, withdraw("k1"), t0-6*second)
		if _, err := n.tryWrite(t, withdraw("k1"), t0); !errors.Is(err, ErrNoRule) {
			t.Errorf("Plan(withdraw k1 again) = %v, want ErrNoRule", err)
		}
	})

	t.Run("checks need a key id until the last key is withdrawn", func(t *testing.T) {
		n := newNode(t)
		if !asksForKeyID(n.mustWrite(t, withdraw("k1"), t0-6*second)) {
			t.Error("the withdrawal of k1 has no NoteKeyIDNeeded, want one because k2 is still revoked")
		}
		want(t, n, "u", "", Unknown)

		if asksForKeyID(n.mustWrite(t, withdraw("k2"), t0-5*second)) {
			t.Error("the withdrawal of k2 has a NoteKeyIDNeeded, want none because no key is revoked")
		}
		want(t, n, "u", "", Active)
	})

	t.Run("a node that lacks the withdrawal can revoke the key again", func(t *testing.T) {
		a, b := newNode(t), &testNode{Table: newTable(t, Policy{})}
		b.syncFrom(t, a, 0)
		a.mustWrite(t, withdraw("k1"), t0-6*second)
		a.mustWrite(t, withdraw("k2"), t0-5*second)

		b.mustWrite(t, Request{Match: key("k1")}, t0-20*second) // even with a clock that is behind
		a.syncFrom(t, b, 0)
		want(t, a, "u", "k1", Revoked)
		want(t, a, "u", "", Unknown)
	})

	t.Run("a revocation by a release without parts can be withdrawn too", func(t *testing.T) {
		// Withdraw k1 and k2, and let another node revoke k1 again. The tombstones that this leaves must not
		// hinder the withdrawal of k3.
		n, other := newNode(t), &testNode{Table: newTable(t, Policy{})}
		other.syncFrom(t, n, 0)
		n.mustWrite(t, withdraw("k1"), t0-6*second)
		n.mustWrite(t, withdraw("k2"), t0-5*second)
		other.mustWrite(t, Request{Match: key("k1")}, t0-20*second)
		n.syncFrom(t, other, 0)

		write(t, n.Table, Request{Match: key("k3")}, t0-second) // write adds no parts
		n.mustWrite(t, withdraw("k3"), t0)
		want(t, n, "u", "k3", Active)
	})
}

// Revoking a signing key also writes a rule, shared by all keys, that makes checks without a key id Unknown. If a
// release without parts wrote that rule, nothing says which keys it stands for. So it stays in force after another key
// is revoked and withdrawn.
func TestKeyWithdrawalLeavesNoKIDRuleWithoutParts(t *testing.T) {
	n := &testNode{Table: newTable(t, Policy{})}

	// Write the rule for checks without a key id as an earlier release does: write adds no parts.
	noKeyID, _ := n.Policy().noKeyIDMatch(Request{Match: match(t, "iss=i,header.kid=old")})
	write(t, n.Table, Request{Match: noKeyID, Cutoff: true}, t0-minute)

	// Revoke another key, and withdraw that.
	n.mustWrite(t, Request{Match: match(t, "iss=i,header.kid=new")}, t0-second)
	n.mustWrite(t, Request{Action: Withdraw, Match: match(t, "iss=i,header.kid=new")}, t0)

	c := token(t, t0-hour/2, map[string]any{"iss": "i"})
	wantUnknown(t, "without a key id", n.Check(c, t0), CauseText)
}

// The deny of one specific token cannot be withdrawn. Only rules that also reject later logins can.
func TestDenyOfSingleTokenCannotBeWithdrawn(t *testing.T) {
	n := &testNode{Table: newTable(t, Policy{})}
	// A jti together with an exp, or the hash of a token, names one specific token.
	for _, text := range []string{"iss=i,jti=1,exp:=1", "iss=i,token.sha256=" + strings.Repeat("a", 64)} {
		t.Run(text, func(t *testing.T) {
			n.mustWrite(t, Request{Match: match(t, text)}, t0)
			_, err := n.tryWrite(t, Request{Action: Withdraw, Match: match(t, text)}, t0)
			wantFieldError(t, err, "match", "not_allowed")
		})
	}
}

// A threshold that was written while the clock was a day ahead does not prevent a later, higher threshold from being
// written and enforced.
func TestThresholdCanBeRaisedAfterClockWasAhead(t *testing.T) {
	n, user := &testNode{Table: newTable(t, Policy{})}, match(t, "sub=u")
	n.mustWrite(t, Request{Match: user, Below: &Below{"ver", 2}}, t0+day)
	n.mustWrite(t, Request{Match: user, Below: &Below{"ver", 3}}, t0)
	wantStatus(t, "version 2", n.Check(token(t, t0, map[string]any{"sub": "u", "ver": 2}), t0), Revoked)
}

// The effect of a withdrawal says which versions are accepted again, and lists the thresholds that it takes back.
func TestWithdrawalEffectListsThresholds(t *testing.T) {
	n, user := &testNode{Table: newTable(t, Policy{})}, match(t, "sub=u")
	n.mustWrite(t, Request{Match: user, Below: &Below{"ver", 7000}}, t0)
	n.mustWrite(t, Request{Match: user, Below: &Below{"ver", 3}}, t0)

	plan := n.mustWrite(t, Request{Action: Withdraw, Match: user, Below: &Below{"ver", 2}}, t0)
	for _, want := range []string{"from 2 to 6999 are accepted again", "thresholds 3, 7000"} {
		if !strings.Contains(plan.Effect, want) {
			t.Errorf("Effect = %q, want it to contain %q", plan.Effect, want)
		}
	}
}

// A withdrawal lasts as long as the record that it applies to. The withdrawn threshold stays in that record, and each
// later revocation extends the record's life, here far beyond the 400 days of the first tombstone.
func TestWithdrawalOutlivesItsRule(t *testing.T) {
	n := &testNode{Table: newTable(t, Policy{Default: Settings{MaxTokenLifetime: 200 * 24 * time.Hour}})}
	user := match(t, "sub=u")

	// Write the thresholds 7000 and 3, and withdraw both, down to 2.
	n.mustWrite(t, Request{Match: user, Below: &Below{"ver", 7000}}, t0)
	n.mustWrite(t, Request{Match: user, Below: &Below{"ver", 3}}, t0)
	n.mustWrite(t, Request{Action: Withdraw, Match: user, Below: &Below{"ver", 2}}, t0)

	// Each write keeps the record for the token lifetime of 200 days, so writing the threshold 3 every 150 days keeps
	// it alive. The threshold 7000 must never come back.
	for now := t0; now < t0+900*day; now += 150 * day {
		n.mustWrite(t, Request{Match: user, Below: &Below{"ver", 3}}, now)
		later := now + 149*day
		wantStatus(t, "version 3", n.Check(token(t, later, map[string]any{"sub": "u", "ver": 3}), later), Active)
		wantStatus(t, "version 2", n.Check(token(t, later, map[string]any{"sub": "u", "ver": 2}), later), Revoked)
	}
}

// A claim that cannot be compared, such as a rounded number, makes a token Unknown only if its other claims match some
// record. The wildcard index rules out the other records.
func TestUncomparableClaimMattersOnlyIfOtherClaimsMatch(t *testing.T) {
	// A block, a cutoff or a threshold names acme's contractors, and a cutoff names the user ann. roundedFloat is a
	// number too large to be exact, so it may stand for any tenant or group.
	for _, r := range []Request{{Action: Block}, {}, {Below: &Below{"ver", 2}}} {
		n := &testNode{Table: newTable(t, Policy{})}
		r.Match = match(t, "iss=a,tenant_id=acme,groups=contractors")
		n.mustWrite(t, r, t0)
		n.mustWrite(t, Request{Match: match(t, "iss=a,sub=ann")}, t0)

		for _, c := range []struct {
			iss, sub, tenant, groups any
			want                     Status
		}{
			{"a", "u", "acme", roundedFloat, Unknown}, // the group may be contractors
			{"a", "u", "acme", []any{"staff", roundedFloat}, Unknown},
			{"a", "u", "acme", []any{roundedFloat, "contractors"}, Revoked}, // one group certainly matches
			{"a", "u", roundedFloat, "contractors", Unknown},                // the tenant may be acme
			{"a", "u", roundedFloat, roundedFloat, Unknown},
			{"a", map[string]any{"no": "ann"}, "zeta", "staff", Unknown}, // the user may be ann
			{"a", roundedFloat, "zeta", "staff", Active},                 // in sub, a number stands only for itself
			{"a", "u", "zeta", roundedFloat, Active},                     // the tenant rules the record out
			{"a", "u", roundedFloat, "staff", Active},                    // the group rules it out
			{"b", "u", "acme", roundedFloat, Active},                     // the issuer rules it out
			{"b", roundedFloat, roundedFloat, []any{1.5}, Active},
		} {
			payload := map[string]any{"iss": c.iss, "sub": c.sub, "tenant_id": c.tenant, "groups": c.groups}
			if got := n.status(t, token(t, t0-minute, payload)); got != c.want {
				t.Errorf("Check(%v) after %+v = %s, want %s", payload, r, got, c.want)
			}
		}

		// The index never has a wildcard for sid (see wildcardMask), so it cannot rule out the deny of a session, even
		// for a token of another issuer. TestUnindexedBlockStopsCausingUnknownWhenItEnds covers records that lack
		// index entries because an earlier release wrote them.
		write(t, n.Table, Request{Match: match(t, "iss=a,sid=bea")}, t0)
		if got := n.status(t, token(t, t0-minute, map[string]any{"iss": "b", "sid": roundedFloat})); got != Unknown {
			t.Errorf("Check(an uncomparable sid) after %+v = %s, want %s", r, got, Unknown)
		}
	}
}

// Narrowed tells a lookup without a tenant that a credential scoped to some tenant may have revoked the token. Each
// subtest covers one kind of rule.
func TestNarrowedFindsRevocationsOfScopedCredentials(t *testing.T) {
	// writeAs writes a minute before t0, with a credential scoped to the tenant. text has further claims.
	writeAs := func(t *testing.T, n *testNode, tenant string, action Action, text string) {
		scope := "iss=i,tenant_id=" + tenant
		n.mustWrite(t, Request{Action: action, Match: match(t, scope+text), Within: match(t, scope)}, t0-minute)
	}
	// wantNarrowed looks up a token with these claims that was issued age milliseconds before t0.
	wantNarrowed := func(t *testing.T, n *testNode, payload string, age int64, want bool) {
		t.Helper()
		c := claims(t, fmt.Sprintf(`{%s,"iat":%d,"exp":%d}`, payload, (t0-age)/1000, t0/1000+1))
		if got := n.Narrowed(c, t0); got != want {
			t.Errorf("Narrowed(%s, %d ms old) = %t, want %t", payload, age, got, want)
		}
	}
	// newNode returns a node on which the tenant acme has revoked a token, a user and all of its own tokens.
	newNode := func(t *testing.T) *testNode {
		n := &testNode{Table: newTable(t, Policy{})}
		writeAs(t, n, "acme", Revoke, ",jti=1")
		writeAs(t, n, "acme", Revoke, ",sub=ann")
		writeAs(t, n, "acme", Revoke, "")
		return n
	}

	t.Run("a deny counts for its own token only", func(t *testing.T) {
		n := newNode(t)
		wantNarrowed(t, n, `"iss":"i","jti":"1"`, 0, true)
		wantNarrowed(t, n, `"iss":"i","jti":"2"`, hour, false) // a rule for the whole tenant has no index entry
		wantNarrowed(t, n, `"iss":"other","jti":"1"`, 0, false)
		wantNarrowed(t, n, `"iss":"i","jti":"1","tenant_id":"zeta"`, 0, false) // with a tenant, Check decides
	})

	t.Run("a cutoff counts for earlier tokens only", func(t *testing.T) {
		n := newNode(t)
		wantNarrowed(t, n, `"iss":"i","sub":"ann"`, hour, true)
		wantNarrowed(t, n, `"iss":"i","sub":"ann"`, 0, false)
	})

	t.Run("an unblock lifts only the block of its own tenant", func(t *testing.T) {
		n := newNode(t)
		writeAs(t, n, "acme", Block, ",sub=7")
		writeAs(t, n, "zeta", Block, ",sub=7")
		writeAs(t, n, "zeta", Unblock, ",sub=7")
		wantNarrowed(t, n, `"iss":"i","sub":7`, 0, true)

		// An unscoped credential lifts the other block, and then zeta blocks the user again.
		n.mustWrite(t, Request{Action: Unblock, Match: match(t, "iss=i,tenant_id=acme,sub=7")}, t0-minute)
		wantNarrowed(t, n, `"iss":"i","sub":7`, 0, false)
		writeAs(t, n, "zeta", Block, ",sub=7")
		wantNarrowed(t, n, `"iss":"i","sub":"7"`, 0, true)
	})

	t.Run("a block that is shortened to an hour stops counting then", func(t *testing.T) {
		// Two tenants block the user, and both blocks are lifted. The next block shares its index entry with them.
		n := newNode(t)
		writeAs(t, n, "acme", Block, ",sub=7")
		writeAs(t, n, "zeta", Block, ",sub=7")
		writeAs(t, n, "zeta", Unblock, ",sub=7")
		n.mustWrite(t, Request{Action: Unblock, Match: match(t, "iss=i,tenant_id=acme,sub=7")}, t0-minute)

		// zeta blocks the user again, and then shortens that block, which takes an unblock.
		writeAs(t, n, "zeta", Block, ",sub=7")
		writeAs(t, n, "zeta", Unblock, ",sub=7")
		scope, blocked := match(t, "iss=i,tenant_id=zeta"), match(t, "iss=i,tenant_id=zeta,sub=7")
		n.mustWrite(t, Request{Action: Block, Match: blocked, Within: scope, ExpiresAt: t0 + hour}, t0)

		c := claims(t, `{"iss":"i","sub":7}`)
		if !n.Narrowed(c, t0) {
			t.Error("Narrowed(during the shortened block) = false, want true")
		}
		if n.Narrowed(c, t0+2*hour) {
			t.Error("Narrowed(after the shortened block) = true, want false")
		}
	})

	t.Run("a lookup may lack the issuer too if all issuers belong together", func(t *testing.T) {
		n := &testNode{Table: newTable(t, oneDomainPolicy)}
		n.mustWrite(t, Request{Match: match(t, "iss=i,jti=1")}, t0)
		wantNarrowed(t, n, `"jti":"1"`, 0, true)
		wantNarrowed(t, n, `"jti":"2"`, 0, false)
	})
}

// Check and Narrowed allocate nothing when they read parts: those of exemptions, withdrawals and the wildcard index.
func TestReadingPartsAllocatesNothing(t *testing.T) {
	n, user := &testNode{Table: newTable(t, Policy{})}, match(t, "iss=i,sub=u")

	// Write an exemption, a threshold with its withdrawal, and a scoped deny with wildcard index entries.
	n.mustWrite(t, Request{Match: user, Keep: []Match{match(t, "sid=a")}}, t0)
	n.mustWrite(t, Request{Match: user, Below: &Below{"ver", 9}}, t0)
	n.mustWrite(t, Request{Action: Withdraw, Match: user, Below: &Below{"ver", 2}}, t0)
	n.mustWrite(t, Request{Match: match(t, "iss=other,g=x,jti=1"), Within: match(t, "g=x")}, t0)

	// This token makes a check read all three: it is exempt, has the remaining version, and has a fraction in g.
	c := token(t, t0-minute, map[string]any{"iss": "i", "sub": "u", "sid": "a", "ver": 2, "g": 1.5, "jti": "1"})
	wantStatus(t, "the token", n.Check(c, t0), Active)
	if allocs := testing.AllocsPerRun(20, func() { n.Check(c, t0); n.Narrowed(c, t0) }); allocs != 0 {
		t.Errorf("Check and Narrowed make %v allocations, want 0", allocs)
	}
}

// The fingerprints and values of parts never change, because journals store them. The test compares a checksum over the
// records of several kinds of writes.
func TestStoredFormatOfPartsIsStable(t *testing.T) {
	n, user := &testNode{Table: newTable(t, Policy{})}, match(t, "iss=i,sub=u,tenant_id=acme")
	n.mustWrite(t, Request{Match: user, Keep: []Match{match(t, "sid=a")}, Within: match(t, "tenant_id=acme")}, t0)
	n.mustWrite(t, Request{Action: Block, Match: user, Within: match(t, "tenant_id=acme")}, t0)
	n.mustWrite(t, Request{Match: match(t, "iss=i,header.kid=k")}, t0)
	n.mustWrite(t, Request{Match: user, Below: &Below{"ver", 300}}, t0)
	n.mustWrite(t, Request{Action: Withdraw, Match: user, Below: &Below{"ver", 2}}, t0)

	var sum uint64
	records := liveRecords(n.Table, t0)
	for _, r := range records {
		sum = mix(sum^r.Fingerprint.Hi) + r.Fingerprint.Lo + uint64(r.Shape) + uint64(r.Value)
	}
	const want = "45 fca1e0b1c0716763" // the number of records, and their checksum
	if got := fmt.Sprintf("%d %016x", len(records), sum); got != want {
		t.Errorf("number of records and their checksum = %s, want %s", got, want)
	}
}

// A block of an earlier release has no wildcard index entries, so it makes every token Unknown whose claim cannot be
// compared. That ends with the block and the slack, for a client with only a filter as for the table.
func TestUnindexedBlockStopsCausingUnknownWhenItEnds(t *testing.T) {
	// write adds no parts, like an earlier release.
	table := newTable(t, Policy{})
	write(t, table, Request{Action: Block, Match: match(t, "iss=a,g=x"), ExpiresAt: t0 + minute}, t0)

	// The client knows which shapes are live, but has no records of its own.
	client := newTable(t, Policy{})
	for _, l := range table.LiveClasses(t0) {
		if err := client.Await(l, t0); err != nil {
			t.Fatalf("Await: %v", err)
		}
	}

	// The block lasts one minute, and the slack is ten. The token's g is too large to be exact, and its issuer is not
	// the blocked one, so an index would have ruled the block out.
	for at, want := range map[int64]Status{t0 + 11*minute: Unknown, t0 + 11*minute + second: Active} {
		c := token(t, at, map[string]any{"iss": "b", "g": 1e30})
		wantStatus(t, "the table", table.Check(c, at), want)
		wantStatus(t, "a filter", client.CheckWith(c, at, tableRest{table, at, false}), want)
	}
}

// A revocation that a release without parts writes after a withdrawal counts, although it leaves no timestamp. It
// survives a later write with parts, and can be withdrawn in turn.
func TestWriteWithoutPartsOverridesWithdrawal(t *testing.T) {
	user, key := match(t, "iss=i,sub=u"), match(t, "iss=i,header.kid=k")
	below := func(a Action, n int64) Request { return Request{Action: a, Match: user, Below: &Below{"ver", n}} }

	for name, c := range map[string]struct {
		mistake, withdrawal Request
		earlier             Request // written by the earlier release, without parts
		later               Request // written with parts after that
	}{
		"a threshold that is withdrawn down to 7": {
			mistake:    below(Revoke, 7000),
			withdrawal: below(Withdraw, 7),
			earlier:    below(Revoke, 9),
			later:      below(Revoke, 8),
		},
		"a threshold that is withdrawn in full": {
			mistake:    below(Revoke, 7000),
			withdrawal: below(Withdraw, NoThreshold),
			earlier:    below(Revoke, 9),
			later:      below(Revoke, 1),
		},
		"a signing key": {
			mistake:    Request{Match: key},
			withdrawal: Request{Action: Withdraw, Match: key},
			earlier:    Request{Match: key},
			later:      Request{Match: key},
		},
	} {
		for _, mistakeHasParts := range []bool{true, false} {
			n := &testNode{Table: newTable(t, Policy{})}
			// The token has version 8 and the key k, so both c.mistake and c.earlier revoke it.
			tok := token(t, t0-minute, map[string]any{"iss": "i", "sub": "u", "ver": 8})
			tok.SetHeaderKID("k")

			// want checks the verdict of the token, and that EachStanding lists a rule exactly if it is revoked.
			want := func(after string, status Status) {
				t.Helper()
				listed := false
				n.EachStanding(t0, func(s Standing) bool { listed = listed || s.Value > 8; return true })
				if got := n.status(t, tok); got != status {
					t.Errorf("%s, mistake has parts: %t: Check(after %s) = %s, want %s",
						name, mistakeHasParts, after, got, status)
				}
				if listed != (status == Revoked) {
					t.Errorf("%s, mistake has parts: %t: EachStanding(after %s) lists the rule: %t, want %t",
						name, mistakeHasParts, after, listed, !listed)
				}
			}

			// The mistake is written and withdrawn.
			if mistakeHasParts {
				n.mustWrite(t, c.mistake, t0-9*second)
			} else {
				write(t, n.Table, c.mistake, t0-9*second)
			}
			n.mustWrite(t, c.withdrawal, t0-8*second)
			want("the withdrawal", Active)

			// The earlier release revokes the token again, and that is withdrawn too.
			write(t, n.Table, c.earlier, t0-7*second)
			want("the earlier release", Revoked)
			n.mustWrite(t, c.withdrawal, t0-6*second)
			want("a second withdrawal", Active)

			// It does so once more, and a write with parts must not hide that.
			write(t, n.Table, c.earlier, t0-5*second)
			n.mustWrite(t, c.later, t0-4*second)
			want("a later write", Revoked)
			n.mustWrite(t, c.withdrawal, t0-3*second)
			want("a third withdrawal", Active)
		}
	}
}

// If a release without parts revokes a signing key after a withdrawal, checks without a key id are Unknown again.
func TestEarlierReleaseRevokesAWithdrawnKey(t *testing.T) {
	n, key := &testNode{Table: newTable(t, Policy{})}, match(t, "iss=i,header.kid=k")
	n.mustWrite(t, Request{Match: key}, t0-3*second)
	n.mustWrite(t, Request{Action: Withdraw, Match: key}, t0-2*second)

	// Write the rule for checks without a key id as the earlier release does: write adds no parts.
	noKeyID, _ := n.Policy().noKeyIDMatch(Request{Match: key})
	write(t, n.Table, Request{Match: noKeyID, Cutoff: true}, t0-second)
	if got := n.status(t, token(t, t0-minute, map[string]any{"iss": "i"})); got != Unknown {
		t.Errorf("Check(without a key id) = %s, want %s", got, Unknown)
	}
}

// A withdrawal in the format of 0.3 is honored, and a later revocation overrides it. That release withdraws a record
// without timestamps by a single tombstone with the time 0.
func TestWithdrawalInOlderFormatIsHonored(t *testing.T) {
	n, key := &testNode{Table: newTable(t, Policy{})}, Request{Match: match(t, "iss=i,header.kid=k")}
	tok := token(t, t0-minute, map[string]any{"iss": "i"})
	tok.SetHeaderKID("k")

	// Revoke the key without parts, and add by hand the tombstone that the older release would write.
	rule := write(t, n.Table, Request{Match: key.Match, ExpiresAt: t0 - 3*second + day}, t0-3*second).Main()
	putRevocation(t, n.Table, rule.tombstone(n.Table, 0, 0, t0-2*second), t0)
	wantStatus(t, "withdrawn", n.Check(tok, t0), Active)

	write(t, n.Table, key, t0-second)
	wantStatus(t, "revoked again", n.Check(tok, t0), Revoked)
}
