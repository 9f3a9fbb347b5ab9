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

	"github.com/revokd/revokd/internal/testkit/sweep"
	"github.com/revokd/revokd/revocation"
)

// remembering returns a verifier that remembers, with keys in a file that keep replaces.
func remembering(t testing.TB, bytes int64) (v *Verifier, keep func(...signer)) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "keys.json")
	at := now
	keep = func(keys ...signer) {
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
	keep(signers...)
	v, err := NewVerifier(Config{Issuers: []Issuer{{Name: iss, KeysFile: file}}, Remember: bytes})
	if err != nil {
		t.Fatal(err)
	}
	return v, keep
}

// A token is verified once, for as long as nothing has changed by which it was accepted.
func TestRemembered(t *testing.T) {
	raw := ed.sign(ed.header(), payload(fmt.Sprintf(`,"nbf":%d`, now.Unix())))
	for _, c := range []struct {
		name   string
		change func(v *Verifier, keep func(...signer))
		later  time.Duration
		again  bool // the token is verified again
		err    error
	}{
		{name: "at once"},
		{name: "until it ends", later: time.Hour - time.Millisecond},
		{name: "it has ended", later: time.Hour, again: true, err: ErrExpired},
		{name: "the clock went back a little", later: -time.Second},
		{name: "the clock went back to its beginning", later: -MaxEarly, again: true},
		{name: "the clock went back further", later: -MaxEarly - time.Millisecond, again: true, err: ErrNotYetValid},
		{name: "the same keys were read again", change: func(_ *Verifier, keep func(...signer)) { keep(signers...) }},
		{name: "another key was added", change: func(_ *Verifier, keep func(...signer)) {
			keep(append(signers[:len(signers):len(signers)], newSigner("HS256", "new", []byte("another")))...)
		}, again: true},
		{name: "its key was removed", change: func(_ *Verifier, keep func(...signer)) { keep(rs) }, again: true, err: ErrUnknownKey},
		{name: "its key is another one with the same id", change: func(_ *Verifier, keep func(...signer)) {
			keep(newSigner("EdDSA", "ed", must(ed25519Key())))
		}, again: true, err: ErrSignature},
		{name: "the issuers were read again", change: func(v *Verifier, _ func(...signer)) {
			next := newVerifier(t, nil)
			v.Replace(next)
		}, again: true},
		{name: "its issuer was removed", change: func(v *Verifier, _ func(...signer)) {
			v.Replace(newVerifier(t, func(i *Issuer) { i.Name = "https://other.example" }))
		}, again: true, err: ErrUnknownIssuer},
		{name: "its issuer wants another audience", change: func(v *Verifier, _ func(...signer)) {
			v.Replace(newVerifier(t, func(i *Issuer) { i.Audiences = []string{"shop"} }))
		}, again: true, err: ErrAudience},
	} {
		t.Run(c.name, func(t *testing.T) {
			v, keep := remembering(t, 1<<20)
			if _, err := v.Verify(t.Context(), raw, now.UnixMilli()); err != nil {
				t.Fatal(err)
			}
			if c.change != nil {
				c.change(v, keep)
			}
			at := now.Add(c.later).UnixMilli()
			again := !v.Find(raw, at, new(Entry))
			if _, err := v.Verify(t.Context(), raw, at); !errors.Is(err, c.err) || again != c.again {
				t.Errorf("%v, verified again: %v; want %v, %v", err, again, c.err, c.again)
			}
		})
	}
}

// What differs from a remembered token in one character is another one.
func TestRememberedIsExact(t *testing.T) {
	v, _ := remembering(t, 1<<20)
	raw := ed.sign(ed.header(), payload(""))
	if _, err := v.Verify(t.Context(), raw, now.UnixMilli()); err != nil {
		t.Fatal(err)
	}
	for i := range raw {
		other := "A"
		if raw[i] == 'A' {
			other = "B"
		}
		changed := raw[:i] + other + raw[i+1:]
		if _, err := v.Verify(t.Context(), changed, now.UnixMilli()); err == nil {
			t.Errorf("accepted with another character at %d", i)
		}
	}
	if _, err := v.Verify(t.Context(), raw+" ", now.UnixMilli()); err == nil {
		t.Error("accepted with a blank behind it")
	}
}

// numbered returns a record that never expires, and whose words all follow from n and version.
func numbered(n, version uint64) *record {
	r := rand.New(rand.NewPCG(n, 1))
	d := digest{r.Uint64(), r.Uint32()}
	w := d.a + version
	return &record{digest: d, validUntil: math.MaxUint32, summary: revocation.Summary{version, w, w, w, w}}
}

func (t *recordTable) bytes() (n int) {
	for i := range t.shards {
		if b := t.shards[i].buckets.Load(); b != nil {
			n += len(b.tags)*8 + len(b.slots)*int(unsafe.Sizeof(slot{}))
		}
	}
	return n
}

// The memory is bounded, and what is asked for stays in it.
func TestRememberedIsBounded(t *testing.T) {
	const room = 1 << 18
	table, often := newRecordTable(room), numbered(0, 0)
	for i := range uint64(30_000) {
		table.put(numbered(i+1, 0), 0)
		if i == 10_000 { // the table has stopped growing
			table.put(often, 0)
		}
		if i >= 10_000 && !table.get(often.digest, new(record)) {
			t.Fatalf("a token that is asked for all the time was forgotten after %d others", i)
		}
	}
	if held := table.bytes(); held > room || held < room*3/4 {
		t.Errorf("%d bytes are held, want at most %d and not much less", held, room)
	}
}

// With 85 bytes for each token nearly all are found. A table with more room takes only what it needs, and expired
// tokens do not make it grow.
func TestRememberedIsCompact(t *testing.T) {
	const tokens = 50_000
	for _, room := range []int64{85 * tokens, 1 << 30} {
		table, missed := newRecordTable(room), 0
		for i := range uint64(tokens) {
			table.put(numbered(i, 0), 0)
		}
		for i := range uint64(tokens) {
			var got record
			if want := numbered(i, 0); !table.get(want.digest, &got) || got != *want {
				missed++
			}
		}
		if missed > tokens/500 || table.bytes() > 100*tokens {
			t.Errorf("in %d bytes: %d of %d tokens missed, %d bytes held", room, missed, tokens, table.bytes())
		}
	}
	table := newRecordTable(1 << 30)
	for second := range uint32(tokens) {
		r := numbered(uint64(second), 0)
		r.validUntil = second + 1000
		table.put(r, int64(second)*1000)
	}
	if held := table.bytes(); held > 300*1000 {
		t.Errorf("%d bytes are held for 1000 live tokens", held)
	}
}

// A reader never gets parts of two records, while writers replace and evict them.
func TestRememberedIsNeverTorn(t *testing.T) {
	table := newRecordTable(1) // one bucket for each shard
	var records []*record
	for n := uint64(0); len(records) < 12; n++ {
		if numbered(n, 0).digest.a%shardCount == 0 {
			records = append(records, numbered(n, 0), numbered(n, 1))
		}
	}
	for n := uint64(1 << 20); len(records) < 24; n++ {
		if r := numbered(n, 0); r.digest.a%shardCount == 0 {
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
	for i := range sweep.Size(t, 200_000, 10_000_000) {
		var r record
		if d := records[i%len(records)].digest; table.get(d, &r) {
			if w := d.a + r.summary[0]; r.summary != (revocation.Summary{r.summary[0], w, w, w, w}) {
				t.Fatalf("a torn record: %x", r)
			}
		}
	}
}

// A token is found without an allocation, and gives the same user and claims as when it was verified.
func TestCached(t *testing.T) {
	v, _ := remembering(t, 1<<20)
	for _, c := range []struct {
		user    string // as JSON
		located bool
	}{
		{`"a"`, true},
		{`"an"`, true},
		{`"ann"`, true},
		{`"Zoë"`, true},
		{`-7`, true},
		{`null`, true},
		{`"` + strings.Repeat("ab", 127) + `c"`, true},
		{`"` + strings.Repeat("ab", 128) + `"`, false},
		{`"a\/b"`, false},
	} {
		for pad := range 3 { // each position within a group of base64
			for _, header := range []string{ed.header(), `{"alg":"EdDSA"}`} {
				raw := ed.sign(header, fmt.Sprintf(`{"iss":%q,%*s"sub":%s}`, iss, pad, "", c.user))
				var e Entry
				v.Find(raw, now.UnixMilli(), &e)
				want := must(v.VerifyEntry(t.Context(), &e))
				e.Summary[0] = 1
				e.Keep(want)
				if n := testing.AllocsPerRun(20, func() { v.Find(raw, now.UnixMilli(), &e) }); n != 0 {
					t.Errorf("%v allocations", n)
				}
				if !e.verified || (e.Summary[0] == 1) != c.located {
					t.Fatalf("%s: found %v, with summary %x", c.user, e.verified, e.Summary)
				}
				if got := must(v.VerifyEntry(t.Context(), &e)); !reflect.DeepEqual(got, want) {
					t.Errorf("%s: the second time %+v, want %+v", c.user, got, want)
				}
				if cached := e.Cached(); c.located && !reflect.DeepEqual(must(cached.Parse()), want) {
					t.Errorf("%s: cached as %+v, want %+v", c.user, must(cached.Parse()), want)
				}
			}
		}
	}
}

// A token that is verified while its key is removed does not stay in the cache.
func TestRememberedTooLate(t *testing.T) {
	v, keep := remembering(t, 1<<20)
	raw := ed.sign(ed.header(), payload(""))
	var e Entry
	v.Find(raw, now.UnixMilli(), &e)
	verified := must(v.VerifyEntry(t.Context(), &e))
	keep(rs)
	e.Keep(verified)
	if _, err := v.Verify(t.Context(), raw, now.UnixMilli()); !errors.Is(err, ErrUnknownKey) {
		t.Errorf("%v, want %v", err, ErrUnknownKey)
	}
}

// The issuers that a verifier has taken over from another one empty its cache too.
func TestRememberedAfterReplace(t *testing.T) {
	served := pages{"/keys": keySet(ed)}
	cfg := Config{
		Issuers: []Issuer{{Name: iss, JWKSURL: iss + "/keys"}}, HTTPClient: &http.Client{Transport: served},
		Remember: 1 << 20,
	}
	v, raw := must(NewVerifier(cfg)), ed.sign(ed.header(), payload(""))
	v.Replace(must(NewVerifier(cfg)))
	for _, want := range []error{nil, ErrUnknownKey} {
		if err := v.Fetch(t.Context()); err != nil {
			t.Fatal(err)
		}
		if _, err := v.Verify(t.Context(), raw, now.UnixMilli()); !errors.Is(err, want) {
			t.Errorf("%v, want %v", err, want)
		}
		served["/keys"] = keySet(rs)
	}
}

// What is no token of a user gives no access, whoever signed it.
func TestKinds(t *testing.T) {
	const event = `,"events":{"http://schemas.openid.net/event/backchannel-logout":{}}`
	for _, c := range []struct {
		typ, extra string
		types      []string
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
		if _, err := v.Verify(t.Context(), raw, now.UnixMilli()); !errors.Is(err, c.want) {
			t.Errorf("%s%s: %v, want %v", c.typ, c.extra, err, c.want)
		}
	}
}

func TestUser(t *testing.T) {
	for _, c := range []struct{ claims, claim, want string }{
		{`{"iss":"` + iss + `","sub":"ann","exp":9999999999}`, "", "ann"},
		{`{"iss":"` + iss + `","user_id":7,"exp":9999999999}`, "", "7"},
		{`{"iss":"` + iss + `","sub":"p","oid":"ann","exp":9999999999}`, "oid", "ann"},
		{`{"iss":"` + iss + `","sub":"p","exp":9999999999}`, "oid", ""}, // p may be the oid of another user
		{`{"iss":"` + iss + `","sub":"p","oid":9223372036854775813,"exp":9999999999}`, "oid", "9223372036854775813"},
		{`{"iss":"` + iss + `","exp":9999999999}`, "", ""},
	} {
		tok, err := newVerifier(t, func(i *Issuer) { i.UserClaim = c.claim }).Verify(t.Context(), ed.sign(ed.header(), c.claims), now.UnixMilli())
		if err != nil || tok.User != c.want || tok.Payload != c.claims {
			t.Errorf("%s: %v, user %q, want %q", c.claims, err, tok.User, c.want)
		}
	}
}

func BenchmarkRemembered(b *testing.B) {
	v, _ := remembering(b, 1<<20)
	raw, ctx := ec256.sign(ec256.header(), payload("")), b.Context()
	b.ReportAllocs()
	for b.Loop() {
		if _, err := v.Verify(ctx, raw, now.UnixMilli()); err != nil {
			b.Fatal(err)
		}
	}
}
