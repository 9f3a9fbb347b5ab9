package token

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
	"unsafe"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/sweep"
)

// ampleCacheBytes is a cache size at which a test's tokens are never evicted.
const ampleCacheBytes = 1 << 20

// cachingVerifier returns a verifier with a token cache of the given size. setKeys rewrites its keys file and reloads
// it.
func cachingVerifier(t testing.TB, bytes int64) (v *Verifier, setKeys func(...signer)) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "keys.json")
	at := now
	setKeys = func(keys ...signer) {
		t.Helper()
		at = at.Add(time.Second)
		if err := errors.Join(os.WriteFile(file, keySet(keys...), 0o600), os.Chtimes(file, at, at)); err != nil {
			t.Fatal(err)
		}
		if v != nil {
			if err := v.issuers.Load().byName[iss].readKeys(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
	}

	setKeys(signers...)
	v, err := NewVerifier(Config{Issuers: []Issuer{{Name: iss, KeysFile: file}}, Remember: bytes})
	if err != nil {
		t.Fatal(err)
	}
	return v, setKeys
}

// A cached token misses the cache if the time is outside its cached validity period, or if the keys or issuers have
// changed. Verify then judges it afresh.
func TestCachedTokenIsVerifiedAgainAfterChange(t *testing.T) {
	// The token expires in an hour, and is accepted from MaxEarly before its nbf.
	raw := ed.sign(ed.header(), payload(fmt.Sprintf(`,"nbf":%d`, now.Unix())))
	for _, c := range []struct {
		name   string
		change func(v *Verifier, setKeys func(...signer))
		later  time.Duration // time between the first and the second Verify
		miss   bool          // the second Verify misses the cache
		err    error         // the result of the second Verify
	}{
		{name: "at once"},
		{name: "just before it expires", later: time.Hour - time.Millisecond},
		{name: "it has expired", later: time.Hour, miss: true, err: ErrExpired},
		{name: "the clock went back a little", later: -time.Second},
		{name: "the clock went back to the earliest valid time", later: -MaxEarly, miss: true},
		{name: "the clock went back further", later: -MaxEarly - time.Millisecond, miss: true, err: ErrNotYetValid},
		{
			name:   "the same keys were read again",
			change: func(_ *Verifier, setKeys func(...signer)) { setKeys(signers...) },
		},
		{name: "another key was added", change: func(_ *Verifier, setKeys func(...signer)) {
			setKeys(append(signers[:len(signers):len(signers)], newSigner("HS256", "new", []byte("another")))...)
		}, miss: true},
		{
			name: "its key was removed", change: func(_ *Verifier, setKeys func(...signer)) { setKeys(rs) }, miss: true,
			err: ErrUnknownKey,
		},
		{name: "its key is another one with the same id", change: func(_ *Verifier, setKeys func(...signer)) {
			setKeys(newSigner("EdDSA", "ed", must(ed25519Key())))
		}, miss: true, err: ErrSignature},
		{name: "the issuers were read again", change: func(v *Verifier, _ func(...signer)) {
			next := newVerifier(t, nil)
			v.Replace(next)
		}, miss: true},
		{name: "its issuer was removed", change: func(v *Verifier, _ func(...signer)) {
			v.Replace(newVerifier(t, func(i *Issuer) { i.Name = "https://other.example" }))
		}, miss: true, err: ErrUnknownIssuer},
		{name: "its issuer wants another audience", change: func(v *Verifier, _ func(...signer)) {
			v.Replace(newVerifier(t, func(i *Issuer) { i.Audiences = []string{"shop"} }))
		}, miss: true, err: ErrAudience},
	} {
		t.Run(c.name, func(t *testing.T) {
			v, setKeys := cachingVerifier(t, ampleCacheBytes)
			if _, err := v.Verify(t.Context(), raw, atNow); err != nil {
				t.Fatal(err)
			}
			if c.change != nil {
				c.change(v, setKeys)
			}

			at := now.Add(c.later).UnixMilli()
			miss := !v.Find(raw, at, new(Entry))
			if _, err := v.Verify(t.Context(), raw, Options{Now: at}); !errors.Is(err, c.err) || miss != c.miss {
				t.Errorf("Verify() = %v, cache miss: %t, want %v, %t", err, miss, c.err, c.miss)
			}
		})
	}
}

// A token that differs from a cached one in a single character is not accepted.
func TestCacheMatchesOnlyExactToken(t *testing.T) {
	v, _ := cachingVerifier(t, ampleCacheBytes)
	raw := ed.token()
	if _, err := v.Verify(t.Context(), raw, atNow); err != nil {
		t.Fatal(err)
	}

	for i := range raw {
		other := "A"
		if raw[i] == 'A' {
			other = "B"
		}
		changed := raw[:i] + other + raw[i+1:]
		if _, err := v.Verify(t.Context(), changed, atNow); err == nil {
			t.Errorf("Verify(cached token with character %d changed) = nil, want an error", i)
		}
	}
	if _, err := v.Verify(t.Context(), raw+" ", atNow); err == nil {
		t.Error("Verify(cached token with a trailing space) = nil, want an error")
	}
}

// testRecord returns a record that never expires. Its digest depends on n. Its summary is version, followed by four
// copies of digest.a + version, so that a mix of two records can be detected.
func testRecord(n, version uint64) *cacheRecord {
	r := rand.New(rand.NewPCG(n, 1))
	d := digest{r.Uint64(), r.Uint32()}
	w := d.a + version
	return &cacheRecord{digest: d, validUntil: math.MaxUint32, summary: revocation.Summary{version, w, w, w, w}}
}

func (t *recordTable) bytes() (n int) {
	for i := range t.shards {
		if b := t.shards[i].buckets.Load(); b != nil {
			n += len(b.tags)*8 + len(b.slots)*int(unsafe.Sizeof(slot{}))
		}
	}
	return n
}

// A full table uses most of its size limit but no more, and does not evict a record that is read all the time.
func TestFullCacheKeepsHotToken(t *testing.T) {
	const limit = 1 << 18 // 256 KiB, room for about 4000 records
	table := newRecordTable(limit)
	hot := testRecord(0, 0) // record number 0; the others are numbered from 1
	for i := range uint64(30_000) {
		table.put(testRecord(i+1, 0), 0)
		if i == 10_000 { // the table has stopped growing
			table.put(hot, 0)
		}
		if i >= 10_000 && !table.get(hot.digest, new(cacheRecord)) {
			t.Fatalf("get(frequently read record) = false after %d other records, want true", i)
		}
	}
	if held := table.bytes(); held > limit || held < limit*3/4 {
		t.Errorf("the table takes %d bytes, want %d to %d", held, limit*3/4, limit)
	}
}

// A table with 85 bytes for each token keeps nearly all of them. With a far higher limit it takes little more memory.
func TestCacheNeeds85BytesPerToken(t *testing.T) {
	const tokens = 50_000
	for _, limit := range []int64{85 * tokens, 1 << 30} {
		table := newRecordTable(limit)
		for i := range uint64(tokens) {
			table.put(testRecord(i, 0), 0)
		}

		missed := 0
		for i := range uint64(tokens) {
			var got cacheRecord
			if want := testRecord(i, 0); !table.get(want.digest, &got) || got != *want {
				missed++
			}
		}
		// Allow 0.2% of the records to be evicted, and 100 bytes for each token.
		if missed > tokens/500 || table.bytes() > 100*tokens {
			t.Errorf("limit %d: get missed %d records and the table takes %d bytes, want at most %d and %d",
				limit, missed, table.bytes(), tokens/500, 100*tokens)
		}
	}
}

// Expired records do not make the table grow.
func TestCacheDoesNotGrowWithExpiredTokens(t *testing.T) {
	// Add one token a second, each valid for 1000 seconds.
	const tokens = 50_000
	table := newRecordTable(1 << 30) // a limit of 1 GiB, which is never reached
	for second := range uint32(tokens) {
		r := testRecord(uint64(second), 0)
		r.validUntil = second + 1000
		table.put(r, int64(second)*1000)
	}
	if held := table.bytes(); held > 300*1000 {
		t.Errorf("the table takes %d bytes for 1000 unexpired tokens, want at most 300 for each", held)
	}
}

// A reader never gets parts of two records, while writers replace and evict them.
func TestCacheReadIsNeverTorn(t *testing.T) {
	table := newRecordTable(1) // one bucket for each shard

	// Collect records that compete for the 8 slots of shard 0: six digests in two versions, and twelve more digests.
	var records []*cacheRecord
	for n := uint64(0); len(records) < 12; n++ {
		if testRecord(n, 0).digest.a%shardCount == 0 {
			records = append(records, testRecord(n, 0), testRecord(n, 1))
		}
	}
	for n := uint64(1 << 20); len(records) < 24; n++ {
		if r := testRecord(n, 0); r.digest.a%shardCount == 0 {
			records = append(records, r)
		}
	}

	var done atomic.Bool
	var writers sync.WaitGroup
	writers.Go(func() {
		for i := 0; !done.Load(); i++ {
			table.put(records[i%len(records)], 0)
		}
	})
	defer writers.Wait()
	defer done.Store(true)

	// testRecord derives the last four words of a summary from the digest and the first word. A mix of two records
	// breaks that relation.
	for i := range sweep.Size(t, 200_000, 10_000_000) {
		var r cacheRecord
		if d := records[i%len(records)].digest; table.get(d, &r) {
			if w := d.a + r.summary[0]; r.summary != (revocation.Summary{r.summary[0], w, w, w, w}) {
				t.Fatalf("get() = %x, want the summary words %x that belong to its digest and version", r, w)
			}
		}
	}
}

// Find allocates nothing, and its entry yields the same user and claims as the first verification.
func TestCachedTokenEqualsVerifiedToken(t *testing.T) {
	v, _ := cachingVerifier(t, ampleCacheBytes)
	for _, c := range []struct {
		user         string // as JSON
		keepsSummary bool   // the cache can store the user as a position in the payload, and so keeps the summary
	}{
		{user: `"a"`, keepsSummary: true},
		{user: `"an"`, keepsSummary: true},
		{user: `"ann"`, keepsSummary: true},
		{user: `"Zoë"`, keepsSummary: true},
		{user: `-7`, keepsSummary: true},
		{user: `null`, keepsSummary: true},
		// The cache can locate a user id of up to 255 bytes, if it has no JSON escapes.
		{user: `"` + strings.Repeat("ab", 127) + `c"`, keepsSummary: true},
		{user: `"` + strings.Repeat("ab", 128) + `"`, keepsSummary: false},
		{user: `"a\/b"`, keepsSummary: false},
	} {
		for pad := range 3 { // shift the user through the three byte positions of a base64 group
			for _, header := range []string{ed.header(), `{"alg":"EdDSA"}`} {
				// Verify the token, and cache it with a recognizable summary.
				raw := ed.sign(header, fmt.Sprintf(`{"iss":%q,%*s"sub":%s}`, iss, pad, "", c.user))
				var e Entry
				v.Find(raw, now.UnixMilli(), &e)
				want := must(v.Verify(t.Context(), e.raw, Options{Entry: &e}))
				e.Summary[0] = 1
				e.Keep(want)

				if n := testing.AllocsPerRun(20, func() { v.Find(raw, now.UnixMilli(), &e) }); n != 0 {
					t.Errorf("Find made %v allocations, want 0", n)
				}
				hasSummary := e.Summary[0] == 1
				if !e.cacheHit || hasSummary != c.keepsSummary {
					t.Fatalf("user %s: Find() = %t with summary %x, want true, with a summary: %t",
						c.user, e.cacheHit, e.Summary, c.keepsSummary)
				}

				// Both ways to get the token from the cached entry agree with the first verification.
				if got := must(v.Verify(t.Context(), e.raw, Options{Entry: &e})); !reflect.DeepEqual(got, want) {
					t.Errorf("user %s: the second Verify() = %+v, want %+v", c.user, got, want)
				}
				if cached := e.Cached(); c.keepsSummary && !reflect.DeepEqual(must(cached.Parse()), want) {
					t.Errorf("user %s: Cached().Parse() = %+v, want %+v", c.user, must(cached.Parse()), want)
				}
			}
		}
	}
}

// Entry.Keep caches a verified token. If the token's key is removed between the verification and Keep, the next Verify
// refuses the token all the same.
func TestKeepAfterKeyRemovalCachesNothing(t *testing.T) {
	v, setKeys := cachingVerifier(t, ampleCacheBytes)
	raw := ed.token()
	var e Entry
	v.Find(raw, now.UnixMilli(), &e)
	verified := must(v.Verify(t.Context(), e.raw, Options{Entry: &e}))

	setKeys(rs) // removes ed, which has signed the token
	e.Keep(verified)
	expectVerify(t, v, "a token of the removed key", raw, ErrUnknownKey)
}

// After Replace has installed new issuers, tokens are still cached, and a change of their keys still empties the cache.
func TestKeyChangeAfterReplaceEmptiesCache(t *testing.T) {
	served := staticTransport{"/keys": keySet(ed)}
	cfg := Config{
		Issuers: []Issuer{{Name: iss, JWKSURL: iss + "/keys"}}, HTTPClient: &http.Client{Transport: served},
		Remember: ampleCacheBytes,
	}
	v := must(NewVerifier(cfg))
	raw := ed.token()
	v.Replace(must(NewVerifier(cfg)))

	// The first round caches the token, and the second fetches a set without its key.
	for _, want := range []error{nil, ErrUnknownKey} {
		if err := v.Fetch(t.Context()); err != nil {
			t.Fatal(err)
		}
		expectVerify(t, v, "a token of the first key", raw, want)
		if cached := v.Find(raw, now.UnixMilli(), new(Entry)); cached != (want == nil) {
			t.Errorf("Find() after Verify has returned %v = %t, want %t", want, cached, want == nil)
		}
		served["/keys"] = keySet(rs)
	}
}

// Logout tokens, security events and DPoP proofs are refused with ErrKind, although their signatures are valid. They
// are recognized by the header's typ, or by a claim "events" that is an object.
func TestVerifyRefusesNonAccessTokens(t *testing.T) {
	const event = `,"events":{"http://schemas.openid.net/event/backchannel-logout":{}}`
	for _, c := range []struct {
		typ, extra string   // the header's typ, and further members of the payload
		types      []string // Issuer.Types
		want       error
	}{
		{typ: "JWT"},
		{typ: "at+jwt"},
		{typ: "JWT", extra: `,"events":["login"]`},
		{typ: "JWT", extra: `,"events":"none"`},
		{typ: "JWT", extra: event, want: ErrKind},
		{typ: "JWT", extra: `,"events":{}`, want: ErrKind},
		{typ: "logout+jwt", extra: event, want: ErrKind},
		{typ: "logout+jwt", want: ErrKind},
		{typ: "application/SecEvent+JWT", want: ErrKind},
		{typ: "dpop+jwt", want: ErrKind},
		{typ: "global-token-revocation+jwt", want: ErrKind},
		{typ: "token-introspection+jwt", want: ErrKind},
		{typ: "dpop+jwt", types: []string{"dpop+jwt"}}, // the issuer's settings name it
	} {
		v := newVerifier(t, func(i *Issuer) { i.Types = c.types })
		raw := ed.sign(fmt.Sprintf(`{"alg":"EdDSA","kid":"ed","typ":%q}`, c.typ), payload(c.extra))
		expectVerify(t, v, "typ "+c.typ+c.extra, raw, c.want)
	}
}

// Token.User comes only from the issuer's UserClaim if that is set, and otherwise from a usual claim such as sub.
func TestUserComesFromUserClaim(t *testing.T) {
	// claims is the token's payload, claim is Issuer.UserClaim, and want is the user.
	for _, c := range []struct{ claims, claim, want string }{
		{claims: `{"iss":"` + iss + `","sub":"ann","exp":9999999999}`, want: "ann"},
		{claims: `{"iss":"` + iss + `","user_id":7,"exp":9999999999}`, want: "7"},
		{claims: `{"iss":"` + iss + `","sub":"p","oid":"ann","exp":9999999999}`, claim: "oid", want: "ann"},
		{
			claims: `{"iss":"` + iss + `","sub":"p","exp":9999999999}`, claim: "oid", want: "",
		}, // p may be the oid of another user
		{
			claims: `{"iss":"` + iss + `","sub":"p","oid":9223372036854775813,"exp":9999999999}`, claim: "oid",
			want: "9223372036854775813",
		},
		{claims: `{"iss":"` + iss + `","exp":9999999999}`, want: ""},
	} {
		v := newVerifier(t, func(i *Issuer) { i.UserClaim = c.claim })
		tok, err := v.Verify(t.Context(), ed.sign(ed.header(), c.claims), atNow)
		if err != nil || tok.User != c.want || tok.Payload != c.claims {
			t.Errorf("Verify(%s) = %+v, %v, want that payload and user %q", c.claims, tok, err, c.want)
		}
	}
}

func BenchmarkRemembered(b *testing.B) {
	v, _ := cachingVerifier(b, 1<<20)
	raw, ctx := ec256.token(), b.Context()
	b.ReportAllocs()
	for b.Loop() {
		if _, err := v.Verify(ctx, raw, atNow); err != nil {
			b.Fatal(err)
		}
	}
}
