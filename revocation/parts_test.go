package revocation

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// replica is a table with everything that it has merged, so that a test can pass that on in any order.
type replica struct {
	*Table
	log []shaped
}

type shaped struct {
	Record
	of Shape
}

func (r *replica) merge(t testing_, s shaped) {
	t.Helper()
	if _, err := r.Define(s.of, s.RetainUntil(), t0, Unbound); err != nil {
		t.Fatalf("Define: %v", err)
	}
	if _, err := r.Merge(s.Record, 1, t0, false); err != nil {
		t.Fatalf("Merge: %v", err)
	}
	r.log = append(r.log, s)
}

// try carries out a request as a node does.
func (r *replica) try(t testing_, q Request, now int64) (Plan, error) {
	t.Helper()
	plan, err := r.Spell(q, now, now)
	if err != nil || plan.AlreadyExpired {
		return plan, err
	}
	var records []Record
	for _, rev := range plan.Revocations {
		records = append(records, r.Record(rev))
		if ring := r.Ring(); rev.stored == nil && ring.Record(rev) != r.Record(rev) {
			t.Fatalf("the ring and the table make different records of %+v", rev)
		}
	}
	if _, err := r.StampPlan(plan, records, 0, now, now); err != nil {
		t.Fatalf("StampPlan: %v", err)
	}
	for i, rec := range records {
		r.merge(t, shaped{rec, plan.Revocations[i].Shape})
	}
	return plan, nil
}

func (r *replica) do(t testing_, q Request, now int64) Plan {
	t.Helper()
	plan, err := r.try(t, q, now)
	if err != nil {
		t.Fatalf("%+v: %v", q, err)
	}
	return plan
}

func (r *replica) learn(t testing_, from *replica, seed uint64) {
	for _, i := range rand.New(rand.NewPCG(seed, 0)).Perm(len(from.log)) {
		if s := from.log[i]; !slices.ContainsFunc(r.log, func(o shaped) bool { return o.Record == s.Record }) {
			r.merge(t, s)
		}
	}
}

// asker is the Rest of a client with a filter: it learns the records that a check has asked for, round by round.
type asker struct {
	table          *Table
	known, missing map[Fingerprint]bool
}

func (a *asker) Held(f Fingerprint) (Record, Holding) {
	r, ok := a.table.Get(f, t0)
	switch {
	case !ok && f.Hi%64 != 0: // the filter is wrong about the others
		return Record{}, Absent
	case !a.known[f]:
		a.missing[f] = true
		return Record{}, Doubtful
	case ok:
		return r, Present
	}
	return Record{}, Absent
}

// status is the verdict of a replica. A client with a filter must reach the same one in its three rounds.
func (r *replica) status(t testing_, c *Claims) Status {
	t.Helper()
	want, client := r.Check(c, t0), ringTable(t, r.Ring(), *r.Policy())
	for _, l := range r.LiveClasses(t0) {
		if err := client.Await(l, t0); err != nil {
			t.Fatalf("Await: %v", err)
		}
	}
	a := &asker{table: r.Table, known: map[Fingerprint]bool{}, missing: map[Fingerprint]bool{}}
	got := client.CheckWith(c, t0, a)
	for round := 1; round < 3 && got.Cause == CauseUnanswered; round++ {
		for f := range a.missing {
			a.known[f] = true
		}
		got = client.CheckWith(c, t0, a)
	}
	if got.Status != want.Status || got.Cause != want.Cause {
		t.Fatalf("the table says %s (%s), a filter %s (%s)", want.Status, want.Cause, got.Status, got.Cause)
	}
	return want.Status
}

// twoReplicas returns replicas that write under different keys of one ring, or under the same.
func twoReplicas(t *rapid.T) [2]*replica {
	first := added(t, NewRing(testKey), otherKey)
	other := first
	if rapid.Bool().Draw(t, "keys differ") {
		other = used(t, first, otherKey)
	}
	return [2]*replica{{Table: ringTable(t, first, Policy{})}, {Table: ringTable(t, other, Policy{})}}
}

// Each cutoff is judged by itself, whatever the dates, the nodes and the order of arrival.
func TestKeepExemptsFromItsOwnCutoff(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		type cutoff struct {
			at    int64
			keeps []string
		}
		var all []cutoff
		nodes := twoReplicas(t)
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
			nodes[n].do(t, r, t0)
			all = append(all, c)
			if rapid.Bool().Draw(t, "connected") {
				nodes[1-n].learn(t, nodes[n], 0)
			}
		}
		nodes[0].learn(t, nodes[1], rapid.Uint64().Draw(t, "order"))
		for range 4 {
			iat := t0 - rapid.Int64Range(0, 4).Draw(t, "token's age")*minute
			sid, jti := rapid.SampledFrom([]string{"a", "b"}).Draw(t, "sid"), rapid.SampledFrom([]string{"x", "y"}).Draw(t, "jti")
			want := Active
			for _, c := range all {
				if iat < c.at && !slices.Contains(c.keeps, "sid="+sid) && !slices.Contains(c.keeps, "jti="+jti) {
					want = Revoked
				}
			}
			c := token(t, iat, map[string]any{"iss": "i", "sub": "u", "sid": sid, "jti": jti})
			if got := nodes[0].status(t, c); got != want {
				t.Fatalf("%s, want %s", got, want)
			}
		}
	})
}

// Table.Plan writes what earlier releases wrote.
func TestKeepAfterACutoffWithoutParts(t *testing.T) {
	user, session := match(t, "iss=i,sub=u"), []Match{match(t, "sid=a")}
	old := token(t, t0-hour/2, map[string]any{"iss": "i", "sub": "u", "sid": "a"})
	for name, c := range map[string]struct {
		earlier, now Request
		want         Status
	}{
		"a keep revives nothing": {Request{}, Request{Keep: session}, Revoked},
		"the same keep again":    {Request{Keep: session}, Request{Keep: session}, Active},
		"a late event":           {Request{Keep: session}, Request{IssuedBefore: t0 - 10*minute}, Revoked},
	} {
		n := &replica{Table: newTable(t, Policy{})}
		c.earlier.Match, c.now.Match = user, user
		write(t, n.Table, c.earlier, t0-minute)
		n.do(t, c.now, t0)
		if got := n.status(t, old); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}

// A withdrawal takes back the thresholds that its node has seen, above the one that it states. All others count.
func TestWithdrawThresholds(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		nodes, user := twoReplicas(t), match(t, "iss=i,sub=u")
		values := rapid.SampledFrom([]int64{1, 2, 15, 16, 17, 4096, 1 << 62})
		var counts []int64
		now := t0 - minute
		for range rapid.IntRange(1, 8).Draw(t, "steps") {
			now += second
			n, value := rapid.IntRange(0, 1).Draw(t, "node"), values.Draw(t, "value")
			if rapid.IntRange(0, 2).Draw(t, "withdraws") > 0 { // perhaps on a node that lacks the last withdrawal
				nodes[n].do(t, Request{Match: user, Below: &Below{"ver", value}}, now)
				counts = append(counts, value)
				continue
			}
			if rapid.Bool().Draw(t, "none remains") {
				value = NoThreshold
			}
			nodes[n].learn(t, nodes[1-n], 0)
			_, err := nodes[n].try(t, Request{Action: Withdraw, Match: user, Below: &Below{"ver", value}}, now)
			if found := len(counts) > 0 && slices.Max(counts) > value; found != (err == nil) || !found && err != ErrNoRule {
				t.Fatalf("%v, with %v in force", err, counts)
			}
			if err == nil {
				counts = slices.DeleteFunc([]int64{value}, func(n int64) bool { return n == NoThreshold })
			}
		}
		nodes[0].learn(t, nodes[1], rapid.Uint64().Draw(t, "order"))
		for _, ver := range []any{nil, 0, 1, 2, 15, 16, 17, 4095, 4096, 1 << 62} {
			want := Active
			if n, ok := ver.(int); len(counts) > 0 && (!ok || int64(n) < slices.Max(counts)) {
				want = Revoked
			}
			if got := nodes[0].status(t, token(t, t0, map[string]any{"iss": "i", "sub": "u", "ver": ver})); got != want {
				t.Fatalf("version %v: %s, with %v in force", ver, got, counts)
			}
		}
	})
}

func TestWithdrawSparesAnUnseenThreshold(t *testing.T) {
	a, b, user := &replica{Table: newTable(t, Policy{})}, &replica{Table: newTable(t, Policy{})}, match(t, "sub=u")
	b.do(t, Request{Match: user, Below: &Below{"ver", 8}}, t0-2*second)
	a.do(t, Request{Match: user, Below: &Below{"ver", 7000}}, t0-second)
	if notes := a.do(t, Request{Match: user, Below: &Below{"ver", 7}}, t0).Notes; len(notes) != 1 ||
		notes[0].Kind != NoteHigherThreshold {
		t.Errorf("the notes of a lower threshold: %v", notes)
	}
	a.do(t, Request{Action: Withdraw, Match: user, Below: &Below{"ver", 7}}, t0)
	a.learn(t, b, 0)
	for ver, want := range map[int]Status{7: Revoked, 8: Active} {
		if got := a.status(t, token(t, t0, map[string]any{"sub": "u", "ver": ver})); got != want {
			t.Errorf("version %d: %s", ver, got)
		}
	}
}

func TestKeepBesideAnotherKey(t *testing.T) {
	n := &replica{Table: newTable(t, Policy{})}
	n.do(t, Request{Match: match(t, "iss=i,header.kid=k1")}, t0-second)
	n.do(t, Request{Match: match(t, "iss=i,header.kid=k2"), Keep: []Match{match(t, "sid=s")}}, t0)
	wantUnknown(t, "without a key id", n.Check(token(t, t0-minute, map[string]any{"iss": "i", "sid": "s"}), t0), CauseText)
}

func TestIDsAsOthersWriteThem(t *testing.T) {
	const uuid = "0a1b2c3d-0000-4000-8000-00000000000a"
	for _, c := range []struct {
		revoked, token string
		want           Status
	}{
		{"jti=" + strings.ToUpper(uuid), `"jti":"` + uuid + `"`, Revoked},
		{"sid=" + strings.ToUpper(uuid), `"sid":"` + uuid + `"`, Revoked},
		{"sub=7", `"nameid":["7","7"]`, Revoked},
		{"tenant_id=a", `"tid":["b","a"]`, Revoked},
		{"sub=ann", `"nameid":["7"],"email":"ann"`, Revoked},
		{"sub=ann", `"email":"ann","nameid":["7"]`, Revoked},
		{"sub=7", `"nameid":["7"],"sub":"ann"`, Active},
		{"sub=7", `"sub":["ann"],"nameid":"7"`, Active},
	} {
		n := &replica{Table: newTable(t, Policy{})}
		n.do(t, Request{Match: match(t, c.revoked)}, t0)
		wantStatus(t, c.token, n.Check(claims(t, payloadOf(c.token)), t0), c.want)
	}
}

func TestWithdrawKey(t *testing.T) {
	a, b := &replica{Table: newTable(t, Policy{})}, &replica{Table: newTable(t, Policy{})}
	key := func(kid string) Match { return match(t, "iss=i,header.kid="+kid) }
	want := func(what, sub, kid string, status Status) {
		t.Helper()
		c := token(t, t0-hour/2, map[string]any{"iss": "i", "sub": sub})
		if kid != "" {
			c.SetHeaderKID(kid)
		}
		if got := a.status(t, c); got != status {
			t.Errorf("%s: %s, want %s", what, got, status)
		}
	}
	asksForKeyID := func(p Plan) bool {
		return slices.ContainsFunc(p.Notes, func(n Note) bool { return n.Kind == NoteKeyIDNeeded })
	}
	a.do(t, Request{Match: key("k1")}, t0-9*second)
	a.do(t, Request{Match: key("k2")}, t0-8*second)
	a.do(t, Request{Match: match(t, "iss=i,sub=gone")}, t0-7*second)
	b.learn(t, a, 0)
	if !asksForKeyID(a.do(t, Request{Action: Withdraw, Match: key("k1")}, t0-6*second)) {
		t.Error("no note says that the other key still needs key ids")
	}
	want("withdrawn", "u", "k1", Active)
	want("the other key", "u", "k2", Revoked)
	want("ended by another rule", "gone", "k1", Revoked)
	want("without a key id", "u", "", Unknown)
	if _, err := a.try(t, Request{Action: Withdraw, Match: key("k1")}, t0); !errors.Is(err, ErrNoRule) {
		t.Errorf("a second withdrawal: %v", err)
	}
	if asksForKeyID(a.do(t, Request{Action: Withdraw, Match: key("k2")}, t0-5*second)) {
		t.Error("a note says that key ids are needed")
	}
	want("without a key id, when no key is revoked", "u", "", Active)

	b.do(t, Request{Match: key("k1")}, t0-20*second) // the node lacks the withdrawal, and its clock is behind
	a.learn(t, b, 0)
	want("revoked again", "u", "k1", Revoked)
	want("revoked again, without a key id", "u", "", Unknown)

	write(t, a.Table, Request{Match: key("k3")}, t0-second) // by an earlier release
	a.do(t, Request{Action: Withdraw, Match: key("k3")}, t0)
	want("a revocation without a stamp", "u", "k3", Active)
}

// The record of an earlier release does not say for which keys it stands.
func TestWithdrawKeyBesideOneWithoutParts(t *testing.T) {
	n := &replica{Table: newTable(t, Policy{})}
	shadow, _ := n.Policy().withoutKey(Request{Match: match(t, "iss=i,header.kid=old")})
	write(t, n.Table, Request{Match: shadow, Cutoff: true}, t0-minute)
	n.do(t, Request{Match: match(t, "iss=i,header.kid=new")}, t0-second)
	n.do(t, Request{Action: Withdraw, Match: match(t, "iss=i,header.kid=new")}, t0)
	wantUnknown(t, "without a key id", n.Check(token(t, t0-hour/2, map[string]any{"iss": "i"}), t0), CauseText)
}

func TestWithdrawOnlyRulesForLaterTokens(t *testing.T) {
	n := &replica{Table: newTable(t, Policy{})}
	for _, text := range []string{"iss=i,jti=1,exp:=1", "iss=i,token.sha256=" + strings.Repeat("a", 64)} {
		n.do(t, Request{Match: match(t, text)}, t0)
		_, err := n.try(t, Request{Action: Withdraw, Match: match(t, text)}, t0)
		wantField(t, err, "match", "not_allowed")
	}
}

func TestStampFromAClockThatWasAhead(t *testing.T) {
	n, user := &replica{Table: newTable(t, Policy{})}, match(t, "sub=u")
	n.do(t, Request{Match: user, Below: &Below{"ver", 2}}, t0+day)
	n.do(t, Request{Match: user, Below: &Below{"ver", 3}}, t0)
	wantStatus(t, "version 2", n.Check(token(t, t0, map[string]any{"sub": "u", "ver": 2}), t0), Revoked)
}

// The withdrawn threshold stays in its record, whose life each later revocation lengthens.
func TestWithdrawalOutlivesItsRule(t *testing.T) {
	n, user := &replica{Table: newTable(t, Policy{Default: Settings{MaxTokenLifetime: 200 * 24 * 3600e9}})}, match(t, "sub=u")
	n.do(t, Request{Match: user, Below: &Below{"ver", 7000}}, t0)
	n.do(t, Request{Match: user, Below: &Below{"ver", 3}}, t0)
	plan := n.do(t, Request{Action: Withdraw, Match: user, Below: &Below{"ver", 2}}, t0)
	if !strings.Contains(plan.Effect, "from 2 to 6999 are accepted again") || !strings.Contains(plan.Effect, "thresholds 3, 7000") {
		t.Errorf("the effect: %s", plan.Effect)
	}
	for now := t0; now < t0+900*day; now += 150 * day {
		n.do(t, Request{Match: user, Below: &Below{"ver", 3}}, now)
		later := now + 149*day
		wantStatus(t, "version 3", n.Check(token(t, later, map[string]any{"sub": "u", "ver": 3}), later), Active)
		wantStatus(t, "version 2", n.Check(token(t, later, map[string]any{"sub": "u", "ver": 2}), later), Revoked)
	}
}

// A claim that cannot be compared matters only if the other claims of a record fit.
func TestOtherClaimsExclude(t *testing.T) {
	for _, r := range []Request{{Action: Block}, {}, {Below: &Below{"ver", 2}}} {
		n := &replica{Table: newTable(t, Policy{})}
		r.Match = match(t, "iss=a,tenant_id=acme,groups=contractors")
		n.do(t, r, t0)
		n.do(t, Request{Match: match(t, "iss=a,sub=ann")}, t0)
		for _, c := range []struct {
			iss, sub, tenant, groups any
			want                     Status
		}{
			{"a", "u", "acme", rounded, Unknown},
			{"a", "u", "acme", []any{"staff", rounded}, Unknown},
			{"a", "u", "acme", []any{rounded, "contractors"}, Revoked},
			{"a", "u", rounded, "contractors", Unknown},
			{"a", "u", rounded, rounded, Unknown},
			{"a", map[string]any{"no": "ann"}, "zeta", "staff", Unknown},
			{"a", rounded, "zeta", "staff", Active},
			{"a", "u", "zeta", rounded, Active},
			{"a", "u", rounded, "staff", Active},
			{"b", "u", "acme", rounded, Active},
			{"b", rounded, rounded, []any{1.5}, Active},
		} {
			payload := map[string]any{"iss": c.iss, "sub": c.sub, "tenant_id": c.tenant, "groups": c.groups}
			if got := n.status(t, token(t, t0-minute, payload)); got != c.want {
				t.Errorf("%+v, %v: %s, want %s", r, payload, got, c.want)
			}
		}
		// A record of an earlier release has no markers, so it may concern anybody.
		write(t, n.Table, Request{Match: match(t, "iss=a,sid=bea")}, t0)
		if got := n.status(t, token(t, t0-minute, map[string]any{"iss": "b", "sid": rounded})); got != Unknown {
			t.Errorf("beside a record without markers: %s", got)
		}
	}
}

func TestNarrowed(t *testing.T) {
	n := &replica{Table: newTable(t, Policy{})}
	by := func(tenant string, action Action, text string) {
		grant := "iss=i,tenant_id=" + tenant
		n.do(t, Request{Action: action, Match: match(t, grant+text), Within: match(t, grant)}, t0-minute)
	}
	want := func(payload string, age int64, narrowed bool) {
		t.Helper()
		c := claims(t, fmt.Sprintf(`{%s,"iat":%d,"exp":%d}`, payload, (t0-age)/1000, t0/1000+1))
		if got := n.Narrowed(c, t0); got != narrowed {
			t.Errorf("%s, %d ms old: %v", payload, age, got)
		}
	}
	by("acme", Revoke, ",jti=1")
	by("acme", Revoke, ",sub=ann")
	by("acme", Revoke, "")
	want(`"iss":"i","jti":"1"`, 0, true)
	want(`"iss":"i","jti":"2"`, hour, false)
	want(`"iss":"other","jti":"1"`, 0, false)
	want(`"iss":"i","jti":"1","tenant_id":"zeta"`, 0, false)
	want(`"iss":"i","sub":"ann"`, hour, true)
	want(`"iss":"i","sub":"ann"`, 0, false)

	by("acme", Block, ",sub=7")
	by("zeta", Block, ",sub=7")
	by("zeta", Unblock, ",sub=7")
	want(`"iss":"i","sub":7`, 0, true)
	n.do(t, Request{Action: Unblock, Match: match(t, "iss=i,tenant_id=acme,sub=7")}, t0-minute) // by an admin
	want(`"iss":"i","sub":7`, 0, false)
	by("zeta", Block, ",sub=7")
	want(`"iss":"i","sub":"7"`, 0, true)

	grant := match(t, "iss=i,tenant_id=zeta")
	n.do(t, Request{Action: Block, Match: match(t, "iss=i,tenant_id=zeta,sub=7"), Within: grant, ExpiresAt: t0 + hour}, t0)
	if c := claims(t, `{"iss":"i","sub":7}`); !n.Narrowed(c, t0) || n.Narrowed(c, t0+2*hour) {
		t.Error("a block that was shortened")
	}

	n = &replica{Table: newTable(t, oneFlag)} // questions have no issuer here
	n.do(t, Request{Match: match(t, "iss=i,jti=1")}, t0)
	want(`"jti":"1"`, 0, true)
	want(`"jti":"2"`, 0, false)
}

func TestPartsAllocateNothing(t *testing.T) {
	n, user := &replica{Table: newTable(t, Policy{})}, match(t, "iss=i,sub=u")
	n.do(t, Request{Match: user, Keep: []Match{match(t, "sid=a")}}, t0)
	n.do(t, Request{Match: user, Below: &Below{"ver", 9}}, t0)
	n.do(t, Request{Action: Withdraw, Match: user, Below: &Below{"ver", 2}}, t0)
	n.do(t, Request{Match: match(t, "iss=other,g=x,jti=1"), Within: match(t, "g=x")}, t0)
	c := token(t, t0-minute, map[string]any{"iss": "i", "sub": "u", "sid": "a", "ver": 2, "g": 1.5, "jti": "1"})
	wantStatus(t, "the token", n.Check(c, t0), Active)
	if allocs := testing.AllocsPerRun(20, func() { n.Check(c, t0); n.Narrowed(c, t0) }); allocs != 0 {
		t.Errorf("%v allocations", allocs)
	}
}

// Journals have these fingerprints, so they must never change.
func TestFormatOfParts(t *testing.T) {
	n, user := &replica{Table: newTable(t, Policy{})}, match(t, "iss=i,sub=u,tenant_id=acme")
	n.do(t, Request{Match: user, Keep: []Match{match(t, "sid=a")}, Within: match(t, "tenant_id=acme")}, t0)
	n.do(t, Request{Action: Block, Match: user, Within: match(t, "tenant_id=acme")}, t0)
	n.do(t, Request{Match: match(t, "iss=i,header.kid=k")}, t0)
	n.do(t, Request{Match: user, Below: &Below{"ver", 300}}, t0)
	n.do(t, Request{Action: Withdraw, Match: user, Below: &Below{"ver", 2}}, t0)
	var sum uint64
	records := content(n.Table, t0)
	for _, r := range records {
		sum = mix(sum^r.Fingerprint.Hi) + r.Fingerprint.Lo + uint64(r.Shape) + uint64(r.Value)
	}
	if got := fmt.Sprintf("%d %016x", len(records), sum); got != "45 fca1e0b1c0716763" {
		t.Errorf("records and their sum: %s", got)
	}
}

// A block of an earlier release has no markers. After its end, a client with a filter knows that it concerns nobody.
func TestEndedBlockWithoutMarkers(t *testing.T) {
	table := newTable(t, Policy{})
	write(t, table, Request{Action: Block, Match: match(t, "iss=a,g=x"), ExpiresAt: t0 + minute}, t0)
	client := newTable(t, Policy{})
	for _, l := range table.LiveClasses(t0) {
		if err := client.Await(l, t0); err != nil {
			t.Fatalf("Await: %v", err)
		}
	}
	for at, want := range map[int64]Status{t0 + 11*minute: Unknown, t0 + 11*minute + second: Active} {
		c := token(t, at, map[string]any{"iss": "b", "g": 1e30})
		wantStatus(t, "the table", table.Check(c, at), want)
		wantStatus(t, "a filter", client.CheckWith(c, at, older{table, at, false}), want)
	}
}

// A release without parts writes only the record. What it revokes after a withdrawal counts.
func TestEarlierReleaseAfterAWithdrawal(t *testing.T) {
	user, key := match(t, "iss=i,sub=u"), match(t, "iss=i,header.kid=k")
	below := func(a Action, n int64) Request { return Request{Action: a, Match: user, Below: &Below{"ver", n}} }
	for name, c := range map[string]struct{ mistake, withdrawal, earlier, later Request }{
		"a threshold":  {below(Revoke, 7000), below(Withdraw, 7), below(Revoke, 9), below(Revoke, 8)},
		"none remains": {below(Revoke, 7000), below(Withdraw, NoThreshold), below(Revoke, 9), below(Revoke, 1)},
		"a key": {
			Request{Match: key}, Request{Action: Withdraw, Match: key}, Request{Match: key}, Request{Match: key},
		},
	} {
		for _, stamped := range []bool{true, false} {
			n := &replica{Table: newTable(t, Policy{})}
			tok := token(t, t0-minute, map[string]any{"iss": "i", "sub": "u", "ver": 8})
			tok.SetHeaderKID("k")
			want := func(after string, status Status) {
				t.Helper()
				listed := false
				n.EachStanding(t0, func(s Standing) bool { listed = listed || s.Value > 8; return true })
				if got := n.status(t, tok); got != status || listed != (status == Revoked) {
					t.Errorf("%s, stamped %v, after %s: %s, listed %v", name, stamped, after, got, listed)
				}
			}
			if stamped {
				n.do(t, c.mistake, t0-9*second)
			} else {
				write(t, n.Table, c.mistake, t0-9*second)
			}
			n.do(t, c.withdrawal, t0-8*second)
			want("the withdrawal", Active)
			write(t, n.Table, c.earlier, t0-7*second)
			want("the earlier release", Revoked)
			n.do(t, c.withdrawal, t0-6*second)
			want("a second withdrawal", Active)
			write(t, n.Table, c.earlier, t0-5*second)
			n.do(t, c.later, t0-4*second)
			want("a later write", Revoked)
			n.do(t, c.withdrawal, t0-3*second)
			want("a third withdrawal", Active)
		}
	}
}

func TestEarlierReleaseRevokesAWithdrawnKey(t *testing.T) {
	n, key := &replica{Table: newTable(t, Policy{})}, match(t, "iss=i,header.kid=k")
	n.do(t, Request{Match: key}, t0-3*second)
	n.do(t, Request{Action: Withdraw, Match: key}, t0-2*second)
	shadow, _ := n.Policy().withoutKey(Request{Match: key})
	write(t, n.Table, Request{Match: shadow, Cutoff: true}, t0-second)
	if got := n.status(t, token(t, t0-minute, map[string]any{"iss": "i"})); got != Unknown {
		t.Errorf("without a key id: %s", got)
	}
}

// Commit cbd89d5 withdraws a record without stamps by one tombstone with the time 0.
func TestWithdrawalOfThePromisedRelease(t *testing.T) {
	n, key := &replica{Table: newTable(t, Policy{})}, Request{Match: match(t, "iss=i,header.kid=k")}
	tok := token(t, t0-minute, map[string]any{"iss": "i"})
	tok.SetHeaderKID("k")
	rule := write(t, n.Table, key, t0-3*second).Main()
	put(t, n.Table, rule.lift(n.Table, 0, 0, t0-2*second), t0)
	wantStatus(t, "withdrawn", n.Check(tok, t0), Active)
	write(t, n.Table, key, t0-second)
	wantStatus(t, "revoked again", n.Check(tok, t0), Revoked)
}
