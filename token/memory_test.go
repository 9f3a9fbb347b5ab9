package token

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
	"unsafe"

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
			if err := v.issuers.Load().byName[iss].read(t.Context()); err != nil {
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
	raw := ed.sign(ed.header(), payload(""))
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
		{name: "the clock went back", later: -time.Minute, again: true},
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
			first, err := v.Verify(t.Context(), raw, now.UnixMilli())
			if err != nil {
				t.Fatal(err)
			}
			if c.change != nil {
				c.change(v, keep)
			}
			second, err := v.Verify(t.Context(), raw, now.Add(c.later).UnixMilli())
			if !errors.Is(err, c.err) || err == nil && (first != second) != c.again {
				t.Errorf("%v, verified again: %v; want %v, %v", err, first != second, c.err, c.again)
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

// The memory is bounded, and what is asked for stays in it.
func TestRememberedIsBounded(t *testing.T) {
	const room = 1 << 20
	v, _ := remembering(t, room)
	verify := func(extra string) *Token {
		t.Helper()
		tok, err := v.Verify(t.Context(), oct.sign(oct.header(), payload(extra)), now.UnixMilli())
		if err != nil {
			t.Fatal(err)
		}
		return tok
	}
	v.issuers.Load().byName[iss].Algorithms = []string{"HS256"} // the fastest
	often := verify("")
	for i := range 5000 {
		verify(fmt.Sprintf(`,"n":%d`, i))
		if i%4 == 0 && verify("") != often {
			t.Fatalf("a token that is asked for all the time was forgotten after %d others", i)
		}
	}
	held := v.memory.tokens.Size()
	if held > room || held < room/4 {
		t.Errorf("%d bytes are held, want at most %d and not much less", held, room)
	}
}

func TestRememberedAllocatesNothing(t *testing.T) {
	v, _ := remembering(t, 1<<20)
	raw, ctx := ed.sign(ed.header(), payload("")), t.Context()
	verify := func() {
		if _, err := v.Verify(ctx, raw, now.UnixMilli()); err != nil {
			t.Fatal(err)
		}
	}
	verify()
	if n := testing.AllocsPerRun(100, verify); n != 0 {
		t.Errorf("%v allocations", n)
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
		{`{"iss":"` + iss + `","sub":"p","exp":9999999999}`, "oid", "p"},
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

// The actors of a token take more memory than its text, and count.
func TestRememberedActorsCount(t *testing.T) {
	v, _ := remembering(t, 8<<20)
	size := func(act string) (bytes int) {
		if _, err := v.Verify(t.Context(), ed.sign(ed.header(), payload(act)), now.UnixMilli()); err != nil {
			t.Fatal(err)
		}
		bytes = v.memory.tokens.Size()
		v.memory.clear()
		return bytes
	}
	names := strings.Repeat(`"a",`, revocation.MaxActors-1) + `"a"`
	want := int(unsafe.Sizeof(revocation.Claims{})) * revocation.MaxActors
	if got := size(`,"act":[`+names+`]`) - size(`,"xyz":[`+names+`]`); got < want {
		t.Errorf("%d actors count as %d bytes, and take at least %d", revocation.MaxActors, got, want)
	}
}
