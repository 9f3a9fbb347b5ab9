package revocation

import (
	"fmt"
	"strings"
	"testing"
	"unsafe"

	"pgregory.net/rapid"

	"github.com/revokd/revokd/ttlstore"
)

// One remembered check takes at most 512 bytes, so the number of checks bounds a Sample's memory.
func TestSampledCheckHasBoundedSize(t *testing.T) {
	if n := unsafe.Sizeof(sampledCheck{}); n > 512 {
		t.Errorf("Sizeof(sampledCheck) = %d, want at most 512", n)
	}
}

// knownClaims lists each claim at its knownIndex. Sample.Add relies on that to find a claim's name.
func TestKnownClaimsAreListedAtTheirIndex(t *testing.T) {
	for i, name := range knownClaims {
		if knownIndex(name) != i {
			t.Errorf("knownIndex(%q) = %d, want %d", name, knownIndex(name), i)
		}
	}
}

// A full Sample drops its oldest checks, so a dry run counts only the latest ones.
func TestSampleKeepsOnlyLatestChecks(t *testing.T) {
	// Of 25 checks at the times 1000 to 1024, the last 10 remain.
	s := NewSample(10)
	for i := range 25 {
		c := sampleToken(t, `{"iss":"i","sub":"alice","iat":1}`)
		s.Add(new(Policy), c, Active, int64(1000+i))
	}
	plan := planOf(t, Request{Action: Block, Match: matchOfText(t, "iss=i,sub=alice")})
	if got, want := s.Catch(plan, Match{}, 0), (Caught{Checks: 10, Since: 1015, Refused: 10}); got != want {
		t.Errorf("Catch(since 0) = %+v, want %+v", got, want)
	}

	// A start time narrows them further, to the checks at 1020 to 1024.
	if c := s.Catch(plan, Match{}, 1020); c.Checks != 5 || c.Refused != 5 {
		t.Errorf("Catch(since 1020) = %+v, want 5 checks, all refused", c)
	}
}

// Adding a check to a Sample allocates nothing, even for a token with an array and an object.
func TestSampleAddAllocatesNothing(t *testing.T) {
	s := NewSample(10)
	c := sampleToken(t, `{"iss":"i","sub":"alice","aud":["a","b","c"],"x":{"y":1},"iat":1}`)
	if n := testing.AllocsPerRun(100, func() { s.Add(new(Policy), c, Active, 5000) }); n != 0 {
		t.Errorf("Add makes %v allocations, want 0", n)
	}
}

// A Sample stores only hashes of claim values, so it does not reveal who was checked.
func TestSampleStoresNoClaimValueInTheClear(t *testing.T) {
	s := NewSample(10)
	nested := sampleToken(t, `{"iss":"i","sub":"alice","aud":["a","b","c"],"x":{"y":1},"iat":1}`)
	s.Add(new(Policy), nested, Active, 5000)
	if text := fmt.Sprintf("%+v", s.checks); strings.Contains(text, "alice") {
		t.Error(`the sample contains "alice", want only hashes of claim values`)
	}
}

// sampleToken parses a JSON payload.
func sampleToken(t testing.TB, payload string) *Claims {
	t.Helper()
	c, err := ParseClaims([]byte(payload))
	if err != nil {
		t.Fatalf("ParseClaims: %v", err)
	}
	return c
}

// matchOfText parses a match such as "iss=i,sub=alice".
func matchOfText(t testing.TB, text string) Match {
	t.Helper()
	m, err := ParseMatch(text)
	if err != nil {
		t.Fatalf("ParseMatch: %v", err)
	}
	return m
}

// sampleNow is the time of the tests in this file, in Unix milliseconds.
const sampleNow = 1_800_000_000_000

// planOf plans r under the default policy at sampleNow.
func planOf(t testing.TB, r Request) Plan {
	t.Helper()
	var p Policy
	if err := p.Validate(); err != nil {
		t.Fatalf("Validate: %v", err)
	}
	plan, err := p.planMatch(r, clocks{wall: sampleNow, filtered: sampleNow})
	if err != nil {
		t.Fatalf("plan: %v", err)
	}
	return plan
}

// A dry run counts a remembered check as refused, already revoked, unclear or unaffected, according to the planned
// rule. It says unclear where the hashes in the sample cannot decide.
func TestDryRunClassifiesSampledChecks(t *testing.T) {
	// Two values of iat: 100 seconds before and after the planned write.
	old, young := fmt.Sprint(sampleNow/1000-100), fmt.Sprint(sampleNow/1000+100)

	// many has 30 further claims, more than the maxSampledClaims that a sample keeps.
	many := `{"iss":"i","sub":"alice","iat":` + old
	for i := range 30 {
		many += fmt.Sprintf(`,"c%d":%d`, i, i)
	}
	many += "}"

	cutoff := Request{Match: matchOfText(t, "iss=i,sub=alice")}
	withExemption := cutoff
	withExemption.Keep = []Match{matchOfText(t, "iss=i,sid=s1")}
	below := cutoff
	below.Below = &Below{Claim: "ver", Value: 7}

	for _, tc := range []struct {
		name    string
		r       Request
		payload string
		status  Status // the verdict of the remembered check
		want    string // the counter of Caught that goes up; empty if the check is unaffected
	}{
		{
			name:    "another user is unaffected",
			r:       cutoff,
			payload: `{"iss":"i","sub":"bob","iat":` + old + `}`,
			status:  Active,
			want:    "",
		},
		{
			name:    "the string 1 is unaffected by a rule for the number 1",
			r:       Request{Action: Block, Match: matchOfText(t, "iss=i,sub:=1")},
			payload: `{"iss":"i","sub":"1"}`,
			status:  Active,
			want:    "",
		},
		{
			name:    "an active token from before the cutoff is refused",
			r:       cutoff,
			payload: `{"iss":"i","sub":"alice","iat":` + old + `}`,
			status:  Active,
			want:    "refused",
		},
		{
			name:    "a token that was unknown is refused",
			r:       cutoff,
			payload: `{"iss":"i","sub":"alice","iat":` + old + `}`,
			status:  Unknown,
			want:    "refused",
		},
		{
			name:    "a token that was revoked counts as already revoked",
			r:       cutoff,
			payload: `{"iss":"i","sub":"alice","iat":` + old + `}`,
			status:  Revoked,
			want:    "already",
		},
		{
			name:    "a token from after the cutoff is unaffected",
			r:       cutoff,
			payload: `{"iss":"i","sub":"alice","iat":` + young + `}`,
			status:  Active,
			want:    "",
		},
		{
			name:    "a token without iat is refused",
			r:       cutoff,
			payload: `{"iss":"i","sub":"alice"}`,
			status:  Active,
			want:    "refused",
		},
		{
			name:    "a block refuses even a later token",
			r:       Request{Action: Block, Match: matchOfText(t, "iss=i,sub=alice")},
			payload: `{"iss":"i","sub":"alice","iat":` + young + `}`,
			status:  Active,
			want:    "refused",
		},
		{
			name:    "an unblock refuses nothing",
			r:       Request{Action: Unblock, Match: matchOfText(t, "iss=i,sub=alice")},
			payload: `{"iss":"i","sub":"alice","iat":` + young + `}`,
			status:  Active,
			want:    "",
		},
		{
			name:    "an empty match refuses a token of any issuer",
			r:       Request{},
			payload: `{"iss":"x","iat":` + old + `}`,
			status:  Active,
			want:    "refused",
		},
		{
			name:    "an array with the value is refused",
			r:       Request{Match: matchOfText(t, "iss=i,aud=b")},
			payload: `{"iss":"i","aud":["a","b"],"iat":` + old + `}`,
			status:  Active,
			want:    "refused",
		},
		{
			name:    "an array without the value is unaffected",
			r:       Request{Match: matchOfText(t, "iss=i,aud=c")},
			payload: `{"iss":"i","aud":["a","b"],"iat":` + old + `}`,
			status:  Active,
			want:    "",
		},
		{
			name:    "a nested claim that a JSON pointer names is refused",
			r:       Request{Match: matchOfText(t, "iss=i,/act/sub=x")},
			payload: `{"iss":"i","act":{"sub":"x"},"iat":` + old + `}`,
			status:  Active,
			want:    "refused",
		},
		{
			name:    "a fraction in a matched claim is unclear",
			r:       Request{Match: matchOfText(t, "iss=i,x=1")},
			payload: `{"iss":"i","x":1.5,"iat":` + old + `}`,
			status:  Active,
			want:    "unclear",
		},
		{
			name:    "the exempt session is unaffected",
			r:       withExemption,
			payload: `{"iss":"i","sub":"alice","sid":"s1","iat":` + old + `}`,
			status:  Active,
			want:    "",
		},
		{
			name:    "another session than the exempt one is refused",
			r:       withExemption,
			payload: `{"iss":"i","sub":"alice","sid":"s2","iat":` + old + `}`,
			status:  Active,
			want:    "refused",
		},
		{
			name:    "a version is unclear, because the sample has only its hash",
			r:       below,
			payload: `{"iss":"i","sub":"alice","ver":6,"iat":` + old + `}`,
			status:  Active,
			want:    "unclear",
		},
		{
			name:    "a token without the version claim is refused",
			r:       below,
			payload: `{"iss":"i","sub":"alice","iat":` + old + `}`,
			status:  Active,
			want:    "refused",
		},
		{
			name:    "a claim that the sample has dropped is unclear",
			r:       Request{Match: matchOfText(t, "iss=i,c29:=29")},
			payload: many,
			status:  Active,
			want:    "unclear",
		},
		{
			name:    "another issuer is unclear too if the sample has dropped claims",
			r:       Request{Match: matchOfText(t, "iss=j,sub=alice")},
			payload: many,
			status:  Active,
			want:    "unclear",
		},
	} {
		s := NewSample(4)
		s.Add(new(Policy), sampleToken(t, tc.payload), tc.status, sampleNow)
		got := s.Catch(planOf(t, tc.r), Match{}, 0)

		want := Caught{Checks: 1, Since: sampleNow}
		switch tc.want {
		case "refused":
			want.Refused = 1
		case "already":
			want.Already = 1
		case "unclear":
			want.Unclear = 1
		}
		if got != want {
			t.Errorf("%s: Catch() = %+v, want %+v", tc.name, got, want)
		}
	}
}

// The dry run of a plan that is AlreadyExpired, and so has no revocations, counts nothing.
func TestDryRunOfExpiredPlanCountsNothing(t *testing.T) {
	if c := NewSample(4).Catch(Plan{AlreadyExpired: true}, Match{}, 0); c != (Caught{}) {
		t.Errorf("Catch(an expired plan) = %+v, want all counts zero", c)
	}
}

// For random tokens and rules, a dry run predicts the verdict that the table gives once the revocation is stored.
func TestDryRunPredictsTheTablesVerdict(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		// Draw a token.
		name := rapid.SampledFrom([]string{"a", "b", "c"})
		value := rapid.SampledFrom([]string{`"x"`, `"y"`, `1`, `true`, `["x","y"]`, `{"z":1e30}`, `1e30`})
		payload := fmt.Sprintf(`{"iss":"i","exp":%d`, sampleNow/1000+60)
		if rapid.Bool().Draw(t, "iat") {
			payload += fmt.Sprintf(`,"iat":%d`, sampleNow/1000+rapid.Int64Range(-3, 3).Draw(t, "at"))
		}
		seen := map[string]bool{}
		for range rapid.IntRange(0, 3).Draw(t, "claims") {
			if n := name.Draw(t, "name"); !seen[n] {
				payload += fmt.Sprintf(`,%q:%s`, n, value.Draw(t, "value"))
				seen[n] = true
			}
		}
		claims, err := ParseClaims([]byte(payload + "}"))
		if err != nil {
			t.Fatalf("ParseClaims: %v", err)
		}

		// Draw a match, and plan its revocation or block.
		values := map[string]Value{"iss": String("i")}
		for range rapid.IntRange(0, 2).Draw(t, "matched") {
			choices := []Value{String("x"), String("y"), Int(1), Bool(true)}
			values[name.Draw(t, "match")] = rapid.SampledFrom(choices).Draw(t, "matched value")
		}
		m, err := NewMatch(values)
		if err != nil {
			t.Fatalf("NewMatch: %v", err)
		}
		var policy Policy
		if err := policy.Validate(); err != nil {
			t.Fatalf("Validate: %v", err)
		}
		action := rapid.SampledFrom([]Action{Revoke, Block}).Draw(t, "action")
		plan, err := policy.planMatch(Request{Action: action, Match: m}, clocks{wall: sampleNow, filtered: sampleNow})
		if err != nil {
			t.Fatalf("plan: %v", err)
		}

		// Make the dry run on a check of the token.
		store := ttlstore.Config{Heap: true, MaxItems: 1000}
		table, err := NewTable(TableConfig{Key: Key{1}, Policy: policy, Store: store})
		if err != nil {
			t.Fatalf("NewTable: %v", err)
		}
		defer table.Close()
		before := table.Check(claims, sampleNow)
		s := NewSample(1)
		s.Add(new(Policy), claims, before.Status, sampleNow)
		caught := s.Catch(plan, Match{}, 0)

		// Store the revocation, and compare.
		main := plan.Main()
		if _, err := table.Define(main.Shape, main.ExpiresAt, sampleNow, Unbound); err != nil {
			t.Fatalf("Define: %v", err)
		}
		if _, err := table.Merge(table.Record(main), 1, sampleNow, false); err != nil {
			t.Fatalf("Merge: %v", err)
		}
		after := table.Check(claims, sampleNow)
		if (after.Status == Revoked) != (caught.Refused == 1) {
			t.Errorf("%s: Catch() = %+v, want Refused = 1 exactly if Check says Revoked; it says %+v",
				payload, caught, after)
		}
		if (after.Cause == CauseClaim) != (caught.Unclear == 1) {
			t.Errorf("%s: Catch() = %+v, want Unclear = 1 exactly if Check has CauseClaim; it says %+v",
				payload, caught, after)
		}
	})
}

// BenchmarkSampleAdd measures what it costs to remember the check of a typical token.
func BenchmarkSampleAdd(b *testing.B) {
	s := NewSample(4096)
	c := sampleToken(b, `{"iss":"https://id.example","sub":"alice","jti":"0123456789abcdef","sid":"s",`+
		`"client_id":"web","aud":["a","b"],"iat":1800000000,"exp":1800003600}`)
	b.ReportAllocs()
	for b.Loop() {
		s.Add(new(Policy), c, Active, sampleNow)
	}
}

// A limited caller's dry run counts a check as unclear if the sample has dropped the claim of the grant.
func TestDryRunCountsChecksThatMayBeWithinTheGrant(t *testing.T) {
	groups := strings.Repeat(`"g",`, 30)
	for _, tc := range []struct {
		claims, grant string
		unclear       int
	}{
		{`"groups":[` + groups + `"g"],"org":"acme"`, "iss=i,org=acme", 1},
		{`"org":[` + groups + `"acme"]`, "iss=i,org=acme", 1},
		{`"groups":[` + groups + `"g"],"tenant_id":"globex"`, "iss=i,tenant_id=acme", 0},
		{`"org":"globex"`, "iss=i,org=acme", 0},
	} {
		s, grant := NewSample(1), matchOfText(t, tc.grant)
		s.Add(new(Policy), sampleToken(t, `{"iss":"i",`+tc.claims+`}`), Active, sampleNow)
		got := s.Catch(planOf(t, Request{Action: Block, Match: grant}), grant, 0)
		if got.Checks != tc.unclear || got.Unclear != tc.unclear {
			t.Errorf("Catch(%s) within %s = %+v, want %d unclear checks", tc.claims, tc.grant, got, tc.unclear)
		}
	}
}
