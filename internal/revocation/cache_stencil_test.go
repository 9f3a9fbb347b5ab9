package revocation

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/shared/tagfilter"
)

// signedClaims returns the claims of a token that was checked whole. Its key id is k0, and its payload stands for its
// signing input.
func signedClaims(t *testing.T, payload string) *Claims {
	t.Helper()
	c := claims(t, payload)
	c.SetHeaderKID("k0")
	c.SetSigningInput(sha256.Sum256([]byte(payload)))
	return c
}

// tableNaming returns a table with a deny and a cutoff for each list of claim names, such as "iss,sub", under each key
// of the ring. The two need a lookup each, but share a tag. No token has their values.
func tableNaming(t *testing.T, ring Ring, nameLists ...string) *Table {
	t.Helper()
	table := newRingTable(t, ring, Policy{})
	for _, list := range nameLists {
		var m Match
		for _, name := range slices.Sorted(strings.SplitSeq(list, ",")) {
			m.claims = append(m.claims, claim{name, String("nobody")})
		}

		deny := Revocation{Match: m, Shape: Shape{Names: m.Names()}, Class: ClassDeny, ExpiresAt: uint32(t0/1000 + 60)}
		cutoff := deny
		cutoff.Shape.Compared, cutoff.Class = IAT, ClassIssuedBefore
		for _, key := range ring.Keys() {
			putUnderKey(t, table, key.Number, deny, t0)
			putUnderKey(t, table, key.Number, cutoff, t0)
		}
	}
	return table
}

// libraryStencil is a stencil as a library receives and uses it, by the rules of docs/contributing/sync.md.
type libraryStencil struct {
	tagfilter.Stencil
	pattern *regexp.Regexp
}

// compiledPatterns maps the patterns of stencils to their *regexp.Regexp. Compiling would take most of the tests' time.
var compiledPatterns sync.Map

// receiveStencil sends a stencil through JSON, and compiles its pattern.
func receiveStencil(t *testing.T, sent *tagfilter.Stencil) *libraryStencil {
	t.Helper()
	s := new(libraryStencil)
	if err := json.Unmarshal(must(json.Marshal(sent)), &s.Stencil); err != nil {
		t.Fatalf("Unmarshal(a stencil) = %v, want no error", err)
	}

	compiled, ok := compiledPatterns.Load(s.Pattern)
	if !ok {
		// Go's engine refuses so many nested repetitions, so lists get no limit.
		compiled = regexp.MustCompile(`^(?:` + strings.ReplaceAll(s.Pattern, "{0,999}", "*") + `)$`)
		compiledPatterns.Store(s.Pattern, compiled)
	}
	s.pattern = compiled.(*regexp.Regexp)
	return s
}

// mustStencil returns the stencil of the signed token with this payload. wall and now are the node's two clocks.
func mustStencil(t *testing.T, table *Table, payload string, wall, now int64) *libraryStencil {
	t.Helper()
	s, err := sourceOf(table).Stencil(payload, signedClaims(t, payload), wall, now)
	if err != nil {
		t.Fatalf("Stencil(%s) = %v, want no error", payload, err)
	}
	return receiveStencil(t, s)
}

// stencilReading is what a library learns about a token from a stencil.
type stencilReading struct {
	issued, end int64    // Unix seconds
	tags        []uint32 // those of Stencil.Tags, and then those of Stencil.Hashes
}

// read applies s to a payload in ASCII. ok is false if the pattern does not match.
func (s *libraryStencil) read(payload string) (r stencilReading, ok bool) {
	groups := s.pattern.FindStringSubmatch(payload)
	if groups == nil {
		return r, false
	}

	if s.Issued != 0 {
		r.issued = must(strconv.ParseInt(groups[s.Issued], 10, 64))
	}
	r.end = must(strconv.ParseInt(groups[s.End], 10, 64))
	r.tags = slices.Clone(s.Tags)
	for _, h := range s.Hashes {
		r.tags = append(r.tags, finishHash(h, groups))
	}
	return r, true
}

// admitsTimes reports whether the times of r are within the limits of s, when s is age seconds old.
func (s *libraryStencil) admitsTimes(r stencilReading, age int64) bool {
	return r.issued <= r.end && r.end-r.issued <= s.Life && s.Earliest+age <= r.end && r.end <= s.Latest
}

// finishHash returns the tag that h gives for the groups of a match. Group 0 is the payload.
func finishHash(h tagfilter.Hash, groups []string) uint32 {
	var message []byte
	addString := func(s string) {
		message = append(binary.BigEndian.AppendUint16(append(message, 1), uint16(len(s))), s...)
	}
	for _, part := range h.Parts {
		switch n, isGroup := part.(float64); {
		case !isGroup:
			message = append(message, must(hex.DecodeString(part.(string)))...)
		case n == 0:
			addString(fmt.Sprintf("%x", sha256.Sum256([]byte(groups[0]))))
		case n > 0:
			addString(groups[int(n)])
		default:
			number := must(strconv.ParseUint(groups[int(-n)], 10, 64))
			message = binary.BigEndian.AppendUint64(append(message, 2, 0, 8), number)
		}
	}

	// SipHash pads the message to whole words, and ends it with its length.
	size := byte(int(h.Size) + len(message))
	message = append(append(message, make([]byte, 7-len(message)%8)...), size)

	var v [4]uint64
	must(binary.Decode(must(hex.DecodeString(h.State)), binary.LittleEndian, &v))
	state := sip{v[0], v[1], v[2], v[3]}
	for word := range slices.Chunk(message, 8) {
		state.absorbWord(binary.LittleEndian.Uint64(word))
	}
	return uint32(state.fingerprint().Lo)
}

// lookupLog is a Rest without records, which notes the fingerprints that a check looks up.
type lookupLog map[Fingerprint]bool

func (l lookupLog) Held(f Fingerprint) (Record, Holding) {
	l[f] = true
	return Record{}, Absent
}

// compareWithLookups returns an error unless tags are those that a check of c looks up in a table from tableNaming.
func compareWithLookups(table *Table, c *Claims, tags []uint32) error {
	lookups := lookupLog{}
	if v := table.CheckWith(c, t0, lookups); v.Status != Active {
		return fmt.Errorf("the check gives %s (%s)", v.Status, v.Cause)
	}

	// A fingerprint is the hash of a match, XORed with the tweak of a step.
	for f := range lookups {
		hasTag := func(st step) bool { return slices.Contains(tags, uint32(f.Lo^st.tweak.Lo)) }
		if !slices.ContainsFunc(table.snapshot.Load().steps, hasTag) {
			return fmt.Errorf("the lookup of %x has no tag", f)
		}
	}
	if len(lookups) != 2*len(tags) {
		return fmt.Errorf("the check has %d lookups, two for each match", len(lookups))
	}
	return nil
}

// fillLayout replaces each $s in a layout by a random string, each $n by a random integer, and each $N by a large one.
func fillLayout(r *rand.Rand, layout string) string {
	return placeholder.ReplaceAllStringFunc(layout, func(kind string) string {
		switch kind {
		case "$n":
			return strconv.Itoa(r.IntN(1e9))
		case "$N":
			return strconv.FormatInt(1e11+r.Int64N(8e18), 10)
		}
		return fmt.Sprintf(`"%s%x"`, strings.Repeat("-", r.IntN(20)), r.Uint32()) // ends anywhere in a word of the hash
	})
}

var placeholder = regexp.MustCompile(`\$[snN]`)

// For every token that fits it, a stencil gives exactly the tags that a check of that token looks up, each once. That
// holds for any claims that the records name, and under both keys of a rotation.
func TestStencilGivesTheTagsThatACheckLooksUp(t *testing.T) {
	layouts := []string{
		`"iss":"i","sub":$s,"jti":$s,"sid":$s,"aud":$s`,
		`"sub":$n,"jti":$N,"org":$n,"iss":"https://issuer.example"`,
		`"user_id":$s,"session_id":$n,"azp":$s`, // fallback claims, and no issuer
		`"iss":"i","sub":"","email":$s,"jti":$s,"sid":null`,
		`"iss":"i","sub":$s,"aud":[$s,$s],"org":[$n,$s]`,
		`"iss":"i","jti":$s,"aud":[],"org":-5,"user":{"id":$s},"roles":[$s,$s],"admin":true`,
		`"iss":"i","sub":$n,"org":[$n,$n],"groups":[$N,$N]`,
		`"iss":"","aud":$s,"jti":$s,"org":""`,
	}
	nameLists := []string{
		"iss", "iss,jti", "iss,sub", "iss,sid", "sub", "client_id,iss", "aud", "aud,org", "aud,iss,sub", "iss,org,sub",
		"jti,org", "/user/id", "exp,sub", "iss,absent",
		"iss," + HeaderKID, "aud," + HeaderKID, "iss," + TokenSHA256, "sub," + TokenSHA256, "iss," + tokenNoUser,
	}

	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 0))
		ring := []Ring{NewRing(testKey), twoKeyRing(t)}[r.IntN(2)]
		r.Shuffle(len(nameLists), func(i, j int) { nameLists[i], nameLists[j] = nameLists[j], nameLists[i] })
		named := nameLists[:1+r.IntN(3)]
		table := tableNaming(t, ring, named...)

		layout := datedPayload(layouts[r.IntN(len(layouts))])
		example := fillLayout(r, layout)
		s := mustStencil(t, table, example, t0, t0)

		for _, payload := range []string{example, fillLayout(r, layout), fillLayout(r, layout)} {
			reading, ok := s.read(payload)
			if !ok {
				t.Fatalf("Stencil(%s) does not match %s, want a match", example, payload)
			}
			if err := compareWithLookups(table, signedClaims(t, payload), reading.tags); err != nil {
				t.Fatalf("Stencil(%s) with records on %q gives %s the tags %x, want those of its check: %v",
					example, named, payload, reading.tags, err)
			}
		}
	}
}

// A stencil states the tags that all its tokens share, and has a hash for each other one. With the hash comes the
// example's tag, by which a library tests its own code.
func TestStencilHashesOnlyWhatVaries(t *testing.T) {
	table := tableNaming(t, NewRing(testKey), "iss", "iss,sub")
	s := mustStencil(t, table, datedPayload(`"iss":"i","sub":"u"`), t0, t0)

	if want := []uint32{tagOf(t, testKey, "iss=i")}; !slices.Equal(s.Tags, want) {
		t.Errorf("Stencil() has the tags %x, want %x", s.Tags, want)
	}
	if want := tagOf(t, testKey, "iss=i,sub=u"); len(s.Hashes) != 1 || s.Hashes[0].Tag != want {
		t.Fatalf("Stencil() has the hashes %+v, want one with the tag %d", s.Hashes, want)
	}
	if want := longestValidity.Milliseconds(); s.KeepMS != want {
		t.Errorf("Stencil() has KeepMS %d, want %d", s.KeepMS, want)
	}
}

// The key id is the same in all tokens of a stencil, even if it looks like the marker of a value in the payload
// (tagfilter.Template). Otherwise a library would hash that value in its place, and miss a revoked signing key.
func TestStencilTakesNoKeyIDForAMarker(t *testing.T) {
	const kid = "m3"
	payload := datedPayload(`"iss":"i","sub":"u"`)
	if must(tagfilter.NewTemplate(payload)).StringHole(kid) == nil {
		t.Fatalf("StringHole(%q) = nil, want the hole of sub", kid)
	}

	c := claims(t, payload)
	c.SetHeaderKID(kid)
	s, err := sourceOf(tableNaming(t, NewRing(testKey), "iss,"+HeaderKID)).Stencil(payload, c, t0, t0)
	if err != nil {
		t.Fatalf("Stencil(%s) = %v, want no error", payload, err)
	}
	if want := []uint32{tagOf(t, testKey, "iss=i,header.kid="+kid)}; !slices.Equal(s.Tags, want) || len(s.Hashes) > 0 {
		t.Errorf("Stencil() has the tags %x and the hashes %+v, want %x and none", s.Tags, s.Hashes, want)
	}
}

// A stencil without lookups has empty lists, because libraries do not expect null.
func TestStencilOfEmptyTableHasEmptyLists(t *testing.T) {
	s := mustStencil(t, newTable(t, Policy{}), datedPayload(`"sub":"u"`), t0, t0)
	if got, want := string(must(json.Marshal(s.Stencil))), `"tags":[],"hashes":[]`; !strings.Contains(got, want) {
		t.Errorf("Stencil() = %s, want it to have %s", got, want)
	}
}

// A stencil fits only the issuer of its example, because another one may have other lifetimes.
func TestStencilFitsOnlyItsIssuer(t *testing.T) {
	table := newTable(t, Policy{Issuers: map[string]Settings{"short": {MaxTokenLifetime: 2 * time.Hour}}})
	s := mustStencil(t, table, datedPayload(`"iss":"short"`), t0, t0)
	if s.Life != 2*3600 {
		t.Errorf("Stencil() has Life %d, want the issuer's %d", s.Life, 2*3600)
	}
	if _, ok := s.read(datedPayload(`"iss":"other"`)); ok {
		t.Error("Stencil() matches a token of another issuer, want no match")
	}
}

// The limits of a stencil's times follow from the issuer's lifetime and from the stricter of the node's two clocks.
func TestStencilLimitsTheTimes(t *testing.T) {
	const (
		at     = t0 / 1000 // 1800000000
		never  = tagfilter.NoFloor
		latest = never - 1 // a later time of issue would pass even the floor of a deny
	)
	type limits struct {
		issued, end            int // the groups
		life, earliest, latest int64
	}
	anHour := Settings{MaxTokenLifetime: time.Hour}
	oneDate := Settings{MaxTokenLifetime: time.Hour, OneDate: true}
	agesOut := Settings{MaxTokenLifetime: time.Hour, AgesOut: true}
	tenMinutes := Settings{MaxTokenLifetime: time.Hour, OneDate: true, LifetimeWithoutIAT: 10 * time.Minute}
	raised := Settings{OneDate: true, Earlier: []Limit{{t0 - second, time.Hour, 0}, {t0, 2 * time.Hour, 0}}}
	shortSessions := Settings{MaxSessionLifetime: time.Hour}

	// One clock is 10.5 s ahead of the other. So the earliest end is at+11, and a token without iat may have been
	// issued at at+60, which is the leeway.
	const early, late = t0, t0 + 10_500
	for _, c := range []struct {
		settings Settings
		payload  string
		want     limits
	}{
		{anHour, `{"iat":1800000000,"exp":1800000100}`, limits{1, 2, 3600, at + 11, latest}},
		{anHour, `{"exp":1800000100,"iat":1800000000.5}`, limits{2, 1, 3600, at + 11, latest}},
		{anHour, `{"iat":1800000000,"exp":1800000100.5}`, limits{1, 2, 3599, at + 11, latest}},
		{anHour, `{"orig_iat":1800000000,"exp":1800000100}`, limits{1, 2, 3600, at + 11, latest}},
		{oneDate, `{"iat":1800000000}`, limits{1, 1, never, at + 11 - 3600, latest}},
		{agesOut, `{"iat":1800000000}`, limits{1, 1, never, at + 11 - 3600, latest}},
		{oneDate, `{"exp":1800000100}`, limits{0, 1, never, at + 11, at + 60 + 3600}},
		{oneDate, `{"exp":1800000100.5}`, limits{0, 1, never, at + 11, at + 60 + 3599}},
		{tenMinutes, `{"exp":1800000100}`, limits{0, 1, never, at + 11, at + 60 + 600}},
		{raised, `{"iat":1800000000,"exp":1800000100}`, limits{1, 2, 3600, at + 11, latest}},
		{raised, `{"iat":1800000000}`, limits{1, 1, never, at + 11 - 3600, latest}},
		{raised, `{"exp":1800000100}`, limits{0, 1, never, at + 11, at + 60 + 3600}},
		{shortSessions, `{"sid":"s","iat":1800000000,"exp":1800000100}`, limits{1, 2, 3600, at + 11, latest}},
		{shortSessions, `{"iat":1800000000,"exp":1800000100}`, limits{1, 2, 24 * 3600, at + 11, latest}},
	} {
		table := newTable(t, Policy{Default: c.settings})
		for _, clocks := range [][2]int64{{early, late}, {late, early}} {
			s := mustStencil(t, table, c.payload, clocks[0], clocks[1])
			if got := (limits{s.Issued, s.End, s.Life, s.Earliest, s.Latest}); got != c.want {
				t.Errorf("Stencil(%s, wall %d, now %d) with %+v has the limits %+v, want %+v",
					c.payload, clocks[0], clocks[1], c.settings, got, c.want)
			}
		}
	}
}

// A stencil calls exactly those tokens dated in the future from which the node learns that they are ahead.
func TestStencilSaysWhichTokensAreDatedInTheFuture(t *testing.T) {
	const wall, now = t0, t0 - 5*second
	for _, c := range []struct {
		settings Settings
		layout   string
		want     int64
	}{
		{Settings{}, `{"sub":"u","iat":%d,"exp":1800001000}`, wall},
		{Settings{Skew: 2 * time.Second}, `{"sub":"u","iat":%d,"exp":1800001000}`, wall + 2*second},
		{Settings{OneDate: true, LifetimeWithoutIAT: time.Minute}, `{"sub":"u","exp":%d}`, wall + 60*second},
		{Settings{OneDate: true}, `{"sub":"u","exp":%d}`, 0},
	} {
		table := newTable(t, Policy{Together: true, Default: c.settings})
		if got := mustStencil(t, table, fmt.Sprintf(c.layout, t0/1000), wall, now).NewestMS; got != c.want {
			t.Errorf("Stencil(%s) with %+v has NewestMS %d, want %d", c.layout, c.settings, got, c.want)
		}
		if c.want == 0 {
			continue
		}

		stats := NewTokenStats()
		logout := &Request{Match: must(ParseMatch("sub=u"))}
		for ahead, date := range []int64{c.want / 1000, c.want/1000 + 1} {
			stats.Add(table.Policy(), claims(t, fmt.Sprintf(c.layout, date)), 0, wall)
			if got := stats.Lead(table.Policy(), logout, wall); (got > 0) != (ahead == 1) {
				t.Errorf("Lead() after %s = %d, want one: %v", fmt.Sprintf(c.layout, date), got, ahead == 1)
			}
		}
	}
}

// A check accepts all times that a stencil admits, by either of the node's clocks, and also once the stencil has aged.
// It takes no token to be issued earlier than the stencil says, or a floor would let a revoked token pass.
func TestCheckAcceptsTheTimesThatAStencilAdmits(t *testing.T) {
	admitted := map[string]int{} // by layout
	layouts := []string{
		`{"iat":$i,"exp":$e}`, `{"iat":$i.001,"exp":$e.999}`, `{"iat":$i.999,"exp":$e}`, `{"orig_iat":$i,"exp":$e}`,
		`{"iat":$e}`, `{"iat":$e.001}`, `{"exp":$e}`, `{"exp":$e.999}`, `{"sid":"s","iat":$i,"exp":$e}`,
		`{"sid":"s","iat":$e}`, `{"sid":"s","exp":$e}`,
	}

	for seed := range uint64(3000) {
		r := rand.New(rand.NewPCG(seed, 0))
		life := time.Duration(2000+r.IntN(1e6)) * time.Millisecond
		settings := Settings{
			MaxTokenLifetime: life, LifetimeWithoutIAT: life / 2 * time.Duration(r.IntN(2)),
			OneDate: r.IntN(2) == 0, AgesOut: r.IntN(2) == 0,
		}
		// Lifetimes from before a raise, which apply to some or all of the tokens, and sessions that are shorter.
		shorter := func() time.Duration { return max(life/4*time.Duration(1+r.IntN(4)), 2*time.Second) }
		settings.MaxSessionLifetime = []time.Duration{0, shorter()}[r.IntN(2)]
		for range r.IntN(3) {
			until := t0 + life.Milliseconds()*(r.Int64N(5)-3)/2
			settings.Earlier = append(settings.Earlier, Limit{until, shorter(), shorter() * time.Duration(r.IntN(2))})
		}
		table := newTable(t, Policy{Default: settings})

		layout := layouts[r.IntN(len(layouts))]
		withTimes := func(issued, end int64) string {
			return strings.NewReplacer("$i", fmt.Sprint(issued), "$e", fmt.Sprint(end)).Replace(layout)
		}
		example := withTimes(t0/1000, t0/1000+1)
		wall, now := t0+r.Int64N(3*second), t0+r.Int64N(3*second)
		sent, err := sourceOf(table).Stencil(example, claims(t, example), wall, now)
		if err != nil { // the token has one date, and the issuer must have both or has short sessions
			continue
		}
		s := receiveStencil(t, sent)

		// Try the times at and around each limit.
		for range 30 {
			age := r.Int64N(3)
			end := []int64{s.Earliest + age, s.Latest}[r.IntN(2)] + r.Int64N(3) - 1
			payload := withTimes(end-[]int64{0, min(s.Life, end-2)}[r.IntN(2)]+r.Int64N(3)-1, end)
			reading, ok := s.read(payload)
			if !ok || !s.admitsTimes(reading, age) {
				continue
			}
			admitted[layout]++

			c := claims(t, payload)
			for _, at := range []int64{wall + age*second, now + age*second} {
				if v := table.Check(c, at); v.Status != Active {
					t.Fatalf("Check(%s, %d) with %+v = %s (%s), want active as by the stencil %+v",
						payload, at, settings, v.Status, v.Cause, s.Stencil)
				}
			}
			if issued, _ := table.Policy().IssuedAt(c); reading.issued != 0 && issued < reading.issued*1000 {
				t.Fatalf("IssuedAt(%s) = %d, want at least the stencil's %d s", payload, issued, reading.issued)
			}
		}
	}

	for _, layout := range layouts {
		if admitted[layout] < 20 {
			t.Errorf("stencils admitted %d tokens like %s, want at least 20", admitted[layout], layout)
		}
	}
}

// A token gets no stencil if its verdict depends on more than its tags and the simple limits of its times.
func TestNoStencilForUnusualTokensOrSettings(t *testing.T) {
	const dates = `"iat":1800000000,"exp":1800000100`
	oneDate := Settings{OneDate: true}
	shortSessions := Settings{OneDate: true, MaxSessionLifetime: time.Hour}
	formerlyShort := Settings{OneDate: true, Earlier: []Limit{{t0, 2 * time.Hour, time.Hour}}}

	for _, c := range []struct {
		settings Settings
		members  string
		want     error
	}{
		{Settings{}, dates + `,"act":{"sub":"a"}`, errStencilActors},
		{Settings{}, dates + `,"iss":7`, errStencilIssuer},
		{Settings{}, dates + `,"iss":["i"]`, errStencilIssuer},
		{Settings{}, dates + `,"iss":"` + strings.Repeat("i", MaxValueBytes+1) + `"`, errStencilIssuer},
		{Settings{}, dates + `,"iss":"` + strings.Repeat("i", MaxValueBytes) + `"`, nil},

		{Settings{Backdated: time.Minute}, dates, errStencilBackdated},
		{shortSessions, `"sid":"s","exp":1800000100`, errStencilSessions},
		{formerlyShort, `"sid":"s","exp":1800000100`, errStencilSessions},
		{shortSessions, `"exp":1800000100`, nil},
		{formerlyShort, `"iat":1800000000,"exp":1800007201`, nil}, // the stencil's limit leaves it to the node
		{formerlyShort, `"iat":1800000000,"exp":1800007200`, nil},

		{Settings{}, `"iat":1800000000`, errStencilTimes},
		{Settings{}, `"exp":1800000100`, errStencilTimes},
		{oneDate, `"sub":"u"`, errStencilTimes},
		{oneDate, `"orig_iat":1800000000`, errStencilTimes},
		{oneDate, `"iat":1.8e9,"exp":1800000100`, errStencilTimes},
		{oneDate, `"iat":1800000000,"exp":1.8000001e9`, errStencilTimes},
		{oneDate, `"iat":1800000000,"exp":1800000100000`, errStencilTimes},
		{oneDate, `"iat":1800000000,"exp":"1800000100"`, errStencilTimes},
		{Settings{OneDate: true, MaxTokenLifetime: Unlimited}, `"exp":1800000100`, errStencilTimes},
	} {
		table, payload := newTable(t, Policy{Default: c.settings}), "{"+c.members+"}"
		if _, err := sourceOf(table).Stencil(payload, claims(t, payload), t0, t0); !errors.Is(err, c.want) {
			t.Errorf("Stencil(%.80s) with %+v = %v, want %v", payload, c.settings, err, c.want)
		}
	}
}

// A value that a library cannot hash prevents a stencil, but only if a record names its claim. The error has the name.
func TestNoStencilIfALibraryCannotHashAValue(t *testing.T) {
	for _, value := range []string{
		`"é"`, `"\u0061"`, `"` + strings.Repeat("a", MaxValueBytes+1) + `"`,
		`true`, `false`, `5.0`, `1e3`, `{"id":5}`, `["a",["b"]]`, `["a","é"]`,
	} {
		payload := datedPayload(`"iss":"i","sub":"u","org":` + value)
		mustStencil(t, tableNaming(t, NewRing(testKey), "iss,sub"), payload, t0, t0)

		table := tableNaming(t, NewRing(testKey), "iss,org")
		_, err := sourceOf(table).Stencil(payload, claims(t, payload), t0, t0)
		if err == nil || !strings.Contains(err.Error(), `["iss" "org"]`) {
			t.Errorf("Stencil(org %.20s) = %v, want an error that names iss and org", value, err)
		}
	}
}

// A token that has neither a jti nor a hash is revoked by its times. A library cannot compute that value.
func TestNoStencilIfRecordsNameTheTimes(t *testing.T) {
	payload := datedPayload(`"iss":"i"`)
	for _, name := range []string{tokenTimes, tokenAmbiguousTimes} {
		table := tableNaming(t, NewRing(testKey), "iss,"+name)
		if _, err := sourceOf(table).Stencil(payload, claims(t, payload), t0, t0); !errors.Is(err, errStencilNoJTI) {
			t.Errorf("Stencil(a token without jti) with a record on %s = %v, want %v", name, err, errStencilNoJTI)
		}
		mustStencil(t, table, payload, t0, t0) // with its hash, the token needs no such lookup
	}
}

// A token with a stencil may need 16 lookups, and no more. Tags that need no hash count too.
func TestStencilHasAtMostSixteenTags(t *testing.T) {
	table := tableNaming(t, NewRing(testKey), "iss", "roles")
	for roles, want := range map[int]error{15: nil, 16: errStencilTags, 17: errStencilTags} {
		payload := datedPayload(`"iss":"i","roles":["a"` + strings.Repeat(`,"a"`, roles-1) + `]`)
		if _, err := sourceOf(table).Stencil(payload, claims(t, payload), t0, t0); !errors.Is(err, want) {
			t.Errorf("Stencil(an issuer and %d roles) = %v, want %v", roles, err, want)
		}
	}
}

// A token whose payload or pattern would be too long for a library gets no stencil.
func TestNoStencilForLongTokens(t *testing.T) {
	for name, members := range map[string]string{
		"a long payload": `"a":"` + strings.Repeat("a", 8<<10) + `"`,
		"a long pattern": `"a":[1.5` + strings.Repeat(",1.5", 1000) + `]`,
	} {
		payload := datedPayload(members)
		if _, err := sourceOf(newTable(t, Policy{})).Stencil(payload, claims(t, payload), t0, t0); err == nil {
			t.Errorf("Stencil(%s) = no error, want one", name)
		}
	}
}

// newPayload returns the payload of a random recent token, which the writes of the simulation may hit.
func (w *cacheSimulation) newPayload() string {
	iat := w.now - w.Int64N(90*second)
	return fmt.Sprintf(`{"iss":"i","sub":%q,"sid":%q,"jti":%q,"ver":%d,"org":%q,"groups":[%q,%q],"iat":%.3f,"exp":%d}`,
		w.id("u"), w.id("s"), w.id(w.id("j")), w.IntN(3), w.id("o"), w.id("g"), w.id("g"),
		float64(iat)/1000, iat/1000+w.Int64N(6*60))
}

// Stencils and listings together clear no token that the table does not find active. The test compares the two after
// every step of random simulations, with a filter that is scanned at some point and from then on follows Added.
func TestListingsAndStencilsClearOnlyActiveTokens(t *testing.T) {
	cleared, revoked := 0, 0
	for seed := range uint64(20) {
		w := &cacheSimulation{T: t, Rand: rand.New(rand.NewPCG(seed, 0)), now: t0}
		w.table, w.tokens = newTable(t, w.policy()), make([]*Claims, 1)
		w.kinds = w.Perm(writeKinds)[:1+w.IntN(3)]
		for range w.IntN(100) {
			w.step()
		}

		source := sourceOf(w.table)
		position := source.Begin()
		scanned, _ := scanAll(source, 10)
		for range 60 {
			w.step()
			listings := slices.Concat(scanned, addedSince(t, source, position))
			s := mustStencil(t, w.table, w.newPayload(), w.now, w.now)

			payload := w.newPayload()
			reading, ok := s.read(payload)
			isListed := slices.ContainsFunc(listings, func(l tagfilter.Listing) bool {
				return slices.Contains(reading.tags, l.Tag()) && int64(l.Floor()) > reading.issued
			})

			v := w.table.Check(signedClaims(t, payload), w.now)
			if ok && s.admitsTimes(reading, 0) && !isListed {
				wantStatus(t, fmt.Sprintf("%s, which the filter of seed %d clears", payload, seed), v, Active)
				cleared++
			} else if v.Status == Revoked {
				revoked++
			}
		}
	}

	if cleared < 100 || revoked < 100 {
		t.Errorf("the simulations had %d cleared and %d revoked tokens, want at least 100 of each", cleared, revoked)
	}
}
