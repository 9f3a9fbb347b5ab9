package library_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/app/edge/edgetest"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clock/clocktest"
	"github.com/revokd/revokd/internal/testkit/sweep"
	"github.com/revokd/revokd/internal/testkit/tokenmix"
	"github.com/revokd/revokd/internal/token"
)

// filterLab is a node with a fake clock, and a library that follows it.
type filterLab struct {
	follower
	node  *edgetest.Node
	clock *clocktest.Fake
}

func startFilterLab(t testing.TB) *filterLab {
	t.Helper()
	clock := clocktest.New(time.Unix(1_800_000_000, 0))
	n, err := edgetest.Start(clock, tokenmix.Policy())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := n.Close(); err != nil {
			t.Error(err)
		}
	})

	l := &filterLab{follower{t: t, url: n.URL}, n, clock}
	l.advance(0)
	l.call("")
	return l
}

func (l *filterLab) advance(d time.Duration) {
	l.t.Helper()
	if err := l.node.Advance(l.clock, d); err != nil {
		l.t.Fatal(err)
	}
}

// rotateKey makes the node write under a new fingerprint key. The records under the former stay.
func (l *filterLab) rotateKey() {
	l.t.Helper()
	key := revocation.Key{2}
	for _, change := range []node.KeyChange{{Add: key}, {Use: key.ID()}} {
		if err := l.node.ChangeKeys(l.t.Context(), change, 0); err != nil {
			l.t.Fatal(err)
		}
	}
}

// verdict returns what Check says.
func (l *filterLab) verdict(q question) revocation.Status {
	c, err := token.ParseUnverified(q.Signed + ".AA")
	if q.Signed == "" {
		c, err = revocation.ParseClaims([]byte(q.Payload))
	}
	if err != nil {
		return revocation.Unknown
	}
	if q.KeyID != nil {
		c.SetHeaderKID(*q.KeyID)
	}
	return l.node.Check(c).Status
}

// revoke revokes the tokens of the issuer "a" with each of these values in a claim.
func (l *filterLab) revoke(claim string, values ...string) {
	l.t.Helper()
	for batch := range slices.Chunk(values, 500) {
		var list []revocation.Request
		for _, value := range batch {
			match, _ := revocation.ParseMatch("iss=a," + claim + "=" + value)
			list = append(list, revocation.Request{Match: match})
		}
		results, _, err := l.node.Write(l.t.Context(), list, node.WriteOptions{})
		if err != nil || results[0].Err != nil {
			l.t.Fatalf("Write(%v) = %v, %v", list[0], results, err)
		}
	}
}

// token returns a token of the issuer "a" that was issued ten seconds ago. claims ends with a comma.
func (l *filterLab) token(claims string) question {
	now := l.clock.Now().Unix()
	payload := fmt.Sprintf(`{"iss":"a",%s"iat":%d,"exp":%d}`, claims, now-10, now+500)
	return question{Signed: tokenmix.Token{Payload: payload}.Signed()}
}

// The filter clears no token that Check does not find active, whatever the layout, the form and the revocations, and
// also during a rotation of the fingerprint key.
func TestFilterClearsOnlyActiveTokens(t *testing.T) {
	t.Parallel()
	var cleared, stopped, all int
	for seed := range uint64(sweep.Size(t, 10, 300)) {
		l, mix := startFilterLab(t), tokenmix.New(seed)
		var tokens []tokenmix.Token
		for round := range 12 {
			for range 100 {
				tokens = append(tokens, mix.Token(l.clock.Now()))
			}
			for _, next := range tokens[len(tokens)-6:] {
				if list := mix.Requests(next, l.clock.Now()); len(list) > 0 {
					_, _, _ = l.node.Write(t.Context(), list, node.WriteOptions{}) // odd values may be refused
				}
			}
			if round == 3 {
				l.load() // so that some records come in pages, and some are added
			}
			if round == int(2+seed%7) && seed%2 == 0 {
				l.rotateKey()
			}
			l.advance(1300 * time.Millisecond)
			if round < 3 {
				continue
			}

			l.call("")
			for i, next := range tokens[len(tokens)-300:] {
				q := question{Signed: next.Signed()}
				if seed%3 == 2 {
					q = question{Payload: next.Payload}
				}
				if seed%3 == 2 && next.KeyID != "" {
					q.KeyID = &next.KeyID
				}

				active, fits := l.clears(q, l.clock.Now())
				switch verdict := l.verdict(q); {
				case active && verdict != revocation.Active:
					t.Fatalf("seed %d: the filter clears %+v, and Check says %v", seed, next, verdict)
				case active:
					cleared++
				case fits && verdict != revocation.Active:
					stopped++
				case !fits && i%8 == 0:
					l.ask(q, l.clock.Now())
				}
				all++
			}
		}
	}

	t.Logf("of %d checks, %d were cleared, and %d fitted a stencil and were not active", all, cleared, stopped)
	if cleared < all/5 || stopped < all/20 {
		t.Errorf("too few of these verdicts could have been wrong")
	}
}

// FuzzStencil looks for a token that fits the stencil of another, and is cleared although it is not active.
//
//fuzz:executions 5000
func FuzzStencil(f *testing.F) {
	for _, seed := range [][2]string{
		{`"sub":"x",`, `"sub":"u1",`},
		{`"sub":1,`, `"sub":5,`},
		{`"sub":"x","uid":"u1",`, `"sub":"","uid":"u1",`},
		{`"sub":"é",`, `"sub":"\u00751",`},
		{`"aud":["x"],`, `"aud":["x","c1"],`},
		{`"l":["x"],"jti":"x",`, `"l":["x","y"],"jti":"j1",`},
		{`"user":{"id":"x"},`, `"user":{"id":"u1"},`},
		{`"name":"😀",`, `"name":"\ud83d\ude00",`},
		{`"l":[1],"sub":1,`, `"l":[1,2],"sub":5,`},
	} {
		f.Add(seed[0], seed[1])
	}
	l := startFilterLab(f)
	l.revoke("sub", "u1", "5")
	l.revoke("jti", "j1")
	l.revoke("aud", "c1")
	l.load()

	f.Fuzz(func(t *testing.T, example, other string) {
		if len(example)+len(other) > 4<<10 {
			return
		}
		l.t, l.stencils = t, nil
		l.ask(l.token(example), l.clock.Now())
		active, _ := l.clears(l.token(other), l.clock.Now())
		if verdict := l.verdict(l.token(other)); active && verdict != revocation.Active {
			t.Errorf("the stencil of %s clears %s, and Check says %v", example, other, verdict)
		}
	})
}

// A token that has no stencil gets the reason, which quotes none of its values.
func TestNoStencilSaysWhy(t *testing.T) {
	t.Parallel()
	l := startFilterLab(t)
	l.revoke("sub", "u1")
	l.revoke("aud", "c1")

	backdated := question{Payload: `{"iss":"backdated","iat":1799999000,"exp":1800000100}`}
	for want, q := range map[string]question{
		"an act claim":        l.token(`"act":{"sub":"secret"},`),
		"a refresh token":     l.token(`"type":"refresh",`),
		"the user's id":       l.token(`"sub":"20240101-secret-and-as-long-as-uuids",`),
		`["iss" "sub"]`:       l.token(`"sub":"secret-é",`),
		`["aud" "iss"]`:       l.token(`"aud":"secret-é",`),
		"more than 16":        l.token(`"aud":[` + strings.Repeat(`"secret",`, 16) + `"x"],`),
		"too many claims":     l.token(`"list":[` + strings.Repeat(`1.5,`, 900) + `1],`),
		"too long":            l.token(`"text":"` + strings.Repeat("secret", 1500) + `",`),
		"backdates its token": backdated,
	} {
		a := l.call("stencil=0", q).Answers[0]
		if a.Verdict != "active" || a.Stencil != nil || !strings.Contains(a.NoStencil, want) ||
			strings.Contains(a.NoStencil, "secret") {
			t.Errorf("the answer is %+v, want active without a stencil, because of %q", a, want)
		}
	}
}

// A stencil leaves the node the tokens from which it learns whether a logout can work.
func TestStencilLeavesOtherKindsToTheNode(t *testing.T) {
	t.Parallel()
	const uuid = `"sub":"0b9c3c1e-7f1a-4c56-9d2e-5a1f0e6b7c88",`
	const another = `"sub":"F47AC10B-58CC-4372-A567-0E02B2C3D479",`
	l := startFilterLab(t)
	l.revoke("jti", "t1")
	l.load()
	for _, c := range []struct {
		example, other string
		cleared        bool
	}{
		{`"type":"access",`, `"type":"id",`, true},
		{`"type":"access",`, `"type":"refresh",`, false},
		{`"typ":"Bearer",`, `"typ":"Refresh",`, false},
		{uuid, another, true},
		{uuid, `"sub":"17",`, false},
		{`"sub":"17",`, `"sub":"4711",`, true},
		{`"sub":"17",`, `"sub":"ann@example.com",`, false},
		{`"sub":"ann@example.com",`, `"sub":"bob@example.org",`, true},
		{`"sub":"ann@example.com",`, uuid, false},
		{`"uid":"17",`, `"uid":"ann",`, false},
		{`"sub":"ann",`, `"sub":"17",`, false},
		{`"sub":"service-billing",`, `"sub":"ann@example.com",`, false},
		{`"sub":"ann",`, uuid, false},
		{`"sub":"ann",`, `"sub":"auth0|17",`, true},
		{`"sub":"ann",`, `"sub":"507f1f77bcf86cd799439011",`, true},
		{`"sub":"ann",`, `"sub":"ab-cd",`, true},
		{`"sub":"407408718192-billing.example",`, `"sub":"ann@example.com",`, false},
		{`"sub":"407408718192-billing.example",`, `"sub":"20240101-billing",`, true},
		{`"sub":"20240101-billing",`, uuid, false},
		{`"sub":"CORP\\ann",`, `"sub":"jörg",`, true},
		{`"sub":"CORP\\ann",`, `"sub":"17",`, false},
		{`"sub":"jörg",`, `"sub":"jörg@example.com",`, false},
		{`"sub":"jörg@example.com",`, `"sub":"ann\u002Bshop@example.com",`, true},
		{`"sub":"jörg@example.com",`, uuid, false},
		{`"type":"reset",`, `"type":"refresh",`, false},
	} {
		l.stencils = nil
		l.ask(l.token(c.example), l.clock.Now())
		if len(l.stencils) == 0 {
			t.Errorf("%s has no stencil", c.example)
		}
		if got, _ := l.clears(l.token(c.other), l.clock.Now()); got != c.cleared {
			t.Errorf("the stencil of %s clears %s: %v, want %v", c.example, c.other, got, c.cleared)
		}
	}
}

// A library catches up with a burst in several answers. If the node no longer has the changes, it loads a new filter,
// in several pages.
func TestFilterAfterBursts(t *testing.T) {
	t.Parallel()
	l := startFilterLab(t)
	l.revoke("jti", "first")
	l.load()

	for _, burst := range []struct {
		size int
		lost bool
	}{{10_000, false}, {100_000, true}} {
		id := func(i int) string { return fmt.Sprint("id-", burst.size, "-", i) }
		var ids []string
		for i := range burst.size {
			ids = append(ids, id(i))
		}
		l.revoke("jti", ids...)
		if a := l.call("").Filter; (a.To == nil) != burst.lost || a.More == burst.lost {
			t.Fatalf("after %d changes the answer has to %v and more %v", burst.size, a.To, a.More)
		}
		if burst.lost {
			l.load()
		} else if a := l.call("", l.token("")).Filter; *a.To-*a.From > 128 {
			t.Errorf("a check waits for %d changes, want the follower to fetch them", *a.To-*a.From)
		}
		for l.call("").Filter.More {
		}
		l.ask(l.token(`"jti":"good",`), l.clock.Now())

		falseHits := 0
		for i := 0; i < burst.size; i += burst.size / 2000 {
			if active, _ := l.clears(l.token(`"jti":"`+id(i)+`",`), l.clock.Now()); active {
				t.Fatalf("after %d changes the filter clears %s", burst.size, id(i))
			}
			if active, _ := l.clears(l.token(`"jti":"good-`+id(i)+`",`), l.clock.Now()); !active {
				falseHits++
			}
		}
		if falseHits > 12 {
			t.Errorf("after %d changes the filter stops %d of 2000 good tokens, want about 1", burst.size, falseHits)
		}
	}
}

// A record that is written while the filter is built and loaded is in its pages, or is added later.
func TestFilterMissesNoConcurrentWrite(t *testing.T) {
	t.Parallel()
	l := startFilterLab(t)
	l.revoke("jti", "first")

	const writers, each = 4, 2000
	var group sync.WaitGroup
	for w := range writers {
		group.Go(func() {
			for i := range each {
				match, _ := revocation.ParseMatch(fmt.Sprint("iss=a,jti=id-", w*each+i))
				_, _, _ = l.node.Write(t.Context(), []revocation.Request{{Match: match}}, node.WriteOptions{})
			}
		})
	}
	l.load()
	group.Wait()

	for l.call("").Filter.More {
	}
	l.ask(l.token(`"jti":"good",`), l.clock.Now())
	if active, _ := l.clears(l.token(`"jti":"also-good",`), l.clock.Now()); !active {
		t.Fatal("the filter does not clear a good token")
	}
	for i := range writers * each {
		if active, _ := l.clears(l.token(fmt.Sprintf(`"jti":"id-%d",`, i)), l.clock.Now()); active {
			t.Fatalf("the filter clears the revoked token %d", i)
		}
	}
}
