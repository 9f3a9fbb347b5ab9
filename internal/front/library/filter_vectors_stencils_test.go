package library_test

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/tokenmix"
	"github.com/revokd/revokd/internal/testkit/wait"
)

// outcome is what a library makes of a token.
type outcome string

const (
	cleared outcome = "cleared" // it is active without a call
	ahead   outcome = "ahead"   // it is dated in the future, and so is cleared only in an outage
	listed  outcome = "listed"  // one of its tags does not pass
	limited outcome = "limited" // its times are beyond the limits of the stencil
	unfit   outcome = "unfit"   // it has another context, or does not match the pattern
)

// layout is the example of a stencil, with variants of it. The node's clock stands at 1800000000.
type layout struct {
	name     string
	example  string // the payload; the key id is keyID
	claims   bool   // the library sends the payload, and not the signed token
	variants []variant
}

// variant is a token that has the text to in place of from, in the example's payload or key id.
type variant struct {
	name     string
	want     outcome
	from, to string
	age      int // of the stencil, in seconds
}

const (
	keyID      = "key-1"
	usualTimes = `"iat":1799999990,"exp":1800000500`
)

// leaked is revoked by its hash.
var leaked = tokenmix.Token{KeyID: keyID, Payload: `{"iss":"a","sub":"ann","jti":"leaked",` + usualTimes + `}`}

// longName has the most characters that a stencil takes with an emoji.
var longName = `"` + strings.Repeat("я", 128) + `"`

var layouts = []layout{
	{"strings", `{"iss":"a","sub":"ann","jti":"good",` + usualTimes + `}`, false, append(
		idsOfAllLengths(),
		variant{"an id in the page", listed, "good", "in-page", 0},
		variant{"an added id", listed, "good", "added", 0},
		variant{"a listed hash of the token", listed, "good", "leaked", 0},
		variant{"below a floor in the page", listed, "ann", "page-91", 0},
		variant{"at a floor in the page", cleared, "ann", "page-90", 0},
		variant{"below an added floor", listed, "ann", "added-91", 0},
		variant{"at an added floor", cleared, "ann", "added-90", 0},
		variant{"below a floor that has risen twice", listed, "ann", "thrice", 0},
		variant{"below the issuer's floor", listed, "1799999990", "1799994999", 0},
		variant{"at the issuer's floor", cleared, "1799999990", "1799995000", 0},
		variant{"the longest life", cleared, "1800000500", "1800007190", 0},
		variant{"too long a life", limited, "1800000500", "1800007191", 0},
		variant{"issued at its end", ahead, "1799999990", "1800000500", 0},
		variant{"issued after its end", limited, "1799999990", "1800000501", 0},
		variant{"the earliest end", cleared, "1800000500", "1800000001", 0},
		variant{"too early an end", limited, "1800000500", "1800000000", 0},
		variant{"the earliest end later on", cleared, "1800000500", "1800000031", 30},
		variant{"too early an end later on", limited, "1800000500", "1800000030", 30},
		variant{"the latest end", ahead, usualTimes, `"iat":4294967000,"exp":4294967294`, 0},
		variant{"too late an end", limited, usualTimes, `"iat":4294967000,"exp":4294967295`, 0},
		variant{"issued now", cleared, "1799999990", "1800000000", 0},
		variant{"issued in a second", ahead, "1799999990", "1800000001", 0},
		variant{"issued now, later on", cleared, "1799999990", "1800000030", 30},
		variant{"issued in a second, later on", ahead, "1799999990", "1800000031", 30},
		variant{"issued in the future and listed", listed, `good","iat":1799999990`, `added","iat":1800000002`, 0},
		variant{"another key id", unfit, keyID, "key-2", 0},
		variant{"no key id", unfit, keyID, "", 0},
		variant{"another issuer", unfit, `"a"`, `"b"`, 0},
		variant{"an empty id", unfit, "good", "", 0},
		variant{"an id of 513 bytes", unfit, "good", strings.Repeat("x", 513), 0},
		variant{"a listed id with an escape", unfit, "good", `\u0061dded`, 0},
		variant{"an id beyond ASCII", unfit, "good", "göod", 0},
		variant{"a number for a string", unfit, `"ann"`, "7", 0},
		variant{"a second id", unfit, `"good"`, `"good","jti":"added"`, 0},
		variant{"a line break at the end", unfit, "}", "}\n", 0},
		variant{"a space at the start", unfit, "{", " {", 0},
	)},
	{"integers", `{"iss":"a","sub":42,"tenant_id":"t1",` + usualTimes + `}`, false, []variant{
		{"zero", cleared, "42", "0", 0},
		{"eleven digits", cleared, "42", "99999999999", 0},
		{"a listed integer", listed, "42", "7", 0},
		{"a listed pair of claims", listed, `"t1"`, `"t2"`, 0},
		{"a half of that pair", cleared, `42,"tenant_id":"t1"`, `43,"tenant_id":"t2"`, 0},
		{"a fraction", unfit, "42", "7.0", 0},
		{"a negative integer", unfit, "42", "-7", 0},
	}},
	{"large integers", `{"iss":"a","sub":9007199254740992,` + usualTimes + `}`, false, []variant{
		{"a listed one that a float would round to the example", listed, "740992", "740993", 0},
		{"the largest", cleared, "9007199254740992", "8999999999999999999", 0},
		{"beyond 64 bits", unfit, "9007199254740992", "9223372036854775808", 0},
	}},
	{"lists and names", `{"iss":"a","aud":["web","app"],"roles":["read"],"name":"Zoë","admin":true,` +
		usualTimes + `}`, false, []variant{
		{"other audiences", cleared, `"web","app"`, `"app","api"`, 0},
		{"a listed first audience", listed, `"web"`, `"old"`, 0},
		{"a listed last audience", listed, `"app"`, `"old"`, 0},
		{"a further audience", unfit, `"app"`, `"app","old"`, 0},
		{"more roles", cleared, `"read"`, `"read", "write","delete"`, 0},
		{"a name with escapes", cleared, "Zoë", `J\u00f6rg \"J\" 李`, 0},
		{"a name in Thai", cleared, "Zoë", "สมชาย", 0},
		{"a name in Devanagari", cleared, "Zoë", "प्रिया", 0},
		{"a name in Hangul", cleared, "Zoë", "현우", 0},
		{"a name with an emoji", cleared, "Zoë", "Ann 😀", 0},
		{"these names escaped", cleared, "Zoë", `\u0e2a\u092a\ud604\ud83d\uDE00`, 0},
		{"a name of 512 bytes", cleared, "Zoë", strings.Repeat("😀", 128), 0},
		{"a longer name", unfit, "Zoë", strings.Repeat("😀", 129), 0},
		{"a lone surrogate", unfit, "Zoë", `\ud83d`, 0},
		{"surrogates in the wrong order", unfit, "Zoë", `\ude00\ud83d`, 0},
		{"an overlong form", unfit, "Zoë", "\xe0\x9f\xbf", 0},
		{"a surrogate in UTF-8", unfit, "Zoë", "\xed\xa0\x80", 0},
		{"beyond Unicode", unfit, "Zoë", "\xf4\x90\x80\x80", 0},
		{"a name that ends early", unfit, "Zoë", `Zoë","jti":"added`, 0},
		{"another boolean", cleared, "true", "false", 0},
	}},
	{"lists of integers", `{"iss":"a","aud":[1,2],"groups":[3,4],` + usualTimes + `}`, false, []variant{
		{"fewer groups", cleared, "3,4", "0", 0},
		{"300 groups", cleared, "3,4", "3" + strings.Repeat(", 4", 299), 0},
		{"a string among them", unfit, "3,4", `3,"4"`, 0},
		{"a further audience", unfit, "1,2", "1,2,3", 0},
	}},
	{
		"many long names", `{"iss":"a","names":[` + strings.Repeat(`"é",`, 19) + `"é"],` + usualTimes + `}`, false,
		[]variant{{"of 128 characters", cleared, strings.Repeat(`"é",`, 19), strings.Repeat(longName+",", 19), 0}},
	},
	{"a raised lifetime", `{"iss":"raised","sub":"ann",` + usualTimes + `}`, false, []variant{
		{"the former limit", cleared, "1800000500", "1800000590", 0},
		{"beyond it", limited, "1800000500", "1800000591", 0},
	}},
	{"a known lifetime", `{"iss":"fixed","sub":"ann","exp":1800000500}`, false, []variant{
		{"issued now", cleared, "1800000500", "1800000600", 0},
		{"issued in a second", ahead, "1800000500", "1800000601", 0},
	}},
	{"fractions of seconds", `{"iss":"a","sub":"ann","iat":1799999990.25,"exp":1800000500.75}`, false, []variant{
		{"just below a floor", listed, `"ann","iat":1799999990.25`, `"page-90","iat":1799999989.25`, 0},
		{"at a floor", cleared, "ann", "page-90", 0},
		{"the longest life", cleared, "1800000500", "1800007189", 0},
		{"too long a life", limited, "1800000500", "1800007190", 0},
	}},
	{"no time of issue", `{"iss":"one-date","sub":"ann","exp":1800000500}`, false, []variant{
		{"another user", cleared, "ann", "bob", 0},
		{"a user with a cutoff", listed, "ann", "undated", 0},
		{"too late an end", limited, "1800000500", "1800010000", 0},
	}},
	{"claims", `{"iss":"a","jti":"good",` + usualTimes + `}`, true, []variant{
		{"another id", cleared, "good", "other", 0},
		{"an id in the page", listed, "good", "in-page", 0},
		{"an added id", listed, "good", "added", 0},
		{"another key id", unfit, keyID, "key-2", 0},
		{"no key id", unfit, keyID, "", 0},
	}},
}

// idsOfAllLengths returns variants whose hashed message ends at each place of a word, or has more than 255 bytes.
func idsOfAllLengths() (all []variant) {
	for _, n := range []int{1, 2, 3, 4, 5, 6, 7, 8, 9, 36, 255, 256, 512} {
		id := strings.Repeat("~0 Az!", 100)[:n]
		all = append(all, variant{fmt.Sprintf("an id of %d bytes", n), cleared, "good", id, 0})
	}
	return all
}

// question returns the token of a variant as a library sends it.
func (y *layout) question(v variant) question {
	t := tokenmix.Token{
		KeyID:   strings.Replace(keyID, v.from, v.to, 1),
		Payload: strings.Replace(y.example, v.from, v.to, 1),
	}
	switch {
	case !y.claims:
		return question{Signed: t.Signed()}
	case t.KeyID == "":
		return question{Payload: t.Payload}
	}
	return question{Payload: t.Payload, KeyID: &t.KeyID}
}

type stencilVector struct {
	Name    string          `json:"name"`
	Example question        `json:"example"`
	Stencil json.RawMessage `json:"stencil"`
	Tokens  []tokenVector   `json:"tokens"`
}

type tokenVector struct {
	Token   question `json:"token"`
	Name    string   `json:"name"`
	Age     int      `json:"age"`
	Outcome outcome  `json:"outcome"`
	Reading *reading `json:"reading,omitzero"`
}

// stencilVectors returns the members "filter" of a node's answers, and its stencils for the layouts.
func stencilVectors(t *testing.T) (filter []json.RawMessage, stencils []stencilVector) {
	l := startFilterLab(t)
	filter = l.recordFilter()

	for _, y := range layouts {
		s := stencilVector{Name: y.name, Example: y.question(variant{})}
		l.stencils = nil
		if verdict := l.ask(s.Example, l.clock.Now()); len(l.stencils) == 0 {
			t.Fatalf("%s: the example is %s and has no stencil: %s", y.name, verdict, l.body)
		}
		s.Stencil = l.latestAnswer().Answers[0].Stencil

		for _, v := range y.variants {
			q := y.question(v)
			got, r := l.judge(q, time.Duration(v.age)*time.Second)
			s.Tokens = append(s.Tokens, tokenVector{q, v.name, v.age, got, r})

			verdict := l.verdict(q)
			if got != v.want || (got == cleared || got == ahead) && verdict != revocation.Active ||
				got == listed && verdict != revocation.Revoked {
				t.Errorf("%s, %s: the token is %s and Check says %v, want it %s", y.name, v.name, got, verdict, v.want)
			}
		}
		stencils = append(stencils, s)
	}
	return filter, stencils
}

// recordFilter writes the revocations that the layouts name, and returns the member "filter" of the answers with them.
func (l *filterLab) recordFilter() (filter []json.RawMessage) {
	write := func(match string, issuedBefore int64) {
		m, err := revocation.ParseMatch(match)
		if err != nil {
			l.t.Fatal(err)
		}
		list := []revocation.Request{{Match: m, IssuedBefore: 1000 * issuedBefore}}
		results, _, err := l.node.Write(l.t.Context(), list, node.WriteOptions{})
		if err != nil || results[0].Err != nil {
			l.t.Fatalf("Write(%s) = %v, %v", match, results, err)
		}
	}
	record := func() { filter = append(filter, l.latestAnswer().Filter) }

	for _, match := range []string{
		"iss=a,jti=in-page", "iss=a,sub:=7", "iss=a,sub:=9007199254740993", "iss=a,sub:=42,tenant_id=t2",
		"iss=a,aud=old", "iss=a,header.kid=stolen", "iss=one-date,sub=undated",
		fmt.Sprintf("token.sha256=%x", sha256.Sum256([]byte(leaked.Signed()))),
	} {
		write(match, 0)
	}
	write("iss=a", 1799995000)
	write("iss=a,sub=page-90", 1799999990)
	write("iss=a,sub=page-91", 1799999991)
	write("iss=a,sub=thrice", 1799999980)
	wait.For(l.t, time.Minute, "a page of the filter", func() bool { return l.call("offset=0").Filter.Page != nil })
	record()
	l.load()

	write("iss=a,jti=added", 0)
	write("iss=a,sub=added-90", 1799999990)
	write("iss=a,sub=thrice", 1799999985)
	l.call("")
	record()

	write("iss=a,sub=added-91", 1799999991)
	write("iss=a,sub=thrice", 1799999991)
	l.call("")
	record()
	return append(filter, filter[1]) // an answer that comes late lowers no floor
}

// rawAnswer has parts of an answer as the node has encoded them.
type rawAnswer struct {
	Filter  json.RawMessage
	Answers []struct{ Stencil json.RawMessage }
}

func (f *follower) latestAnswer() (a rawAnswer) {
	if err := json.Unmarshal(f.body, &a); err != nil {
		f.t.Fatal(err)
	}
	return a
}

// judge returns what the follower's only stencil makes of a token, when that stencil has an age.
func (f *follower) judge(q question, age time.Duration) (outcome, *reading) {
	s := f.stencils[0]
	switch r := s.read(q); {
	case r == nil:
		return unfit, nil
	case !s.admits(r, s.learnt.Add(age)):
		return limited, r
	case f.lists(r):
		return listed, r
	case s.isAhead(r, s.learnt.Add(age)):
		return ahead, r
	default:
		return cleared, r
	}
}
