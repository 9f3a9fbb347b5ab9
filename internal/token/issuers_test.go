package token

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/revocation"
)

// A token's iss selects the issuer, by exact name or else by the longest pattern. Only that issuer's keys are tried.
func TestIssClaimSelectsIssuer(t *testing.T) {
	const tenants = "https://login.example/*/v2.0"
	v, err := NewVerifier(Config{Issuers: []Issuer{
		{Name: iss, KeysJSON: keySet(ed)},
		{Name: "", KeysJSON: keySet(rs)},
		{Name: tenants, KeysJSON: keySet(ec256)},
		{Name: "https://login.example/a*/v2.0", KeysJSON: keySet(ec384)},
		{Name: "https://login.example/abc/v2.0", KeysJSON: keySet(ec521)},
	}})
	if err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct {
		iss  string // a JSON member of the payload; "x":1 makes a token without iss
		by   signer
		want error
	}{
		{iss: `"iss":"https://id.example"`, by: ed, want: nil},
		{iss: `"iss":"https://id.example/"`, by: ed, want: ErrUnknownIssuer},
		{iss: `"iss":"https://id.example"`, by: rs, want: ErrUnknownKey},
		{iss: `"x":1`, by: rs, want: nil},
		{iss: `"iss":null`, by: rs, want: nil},
		{iss: `"iss":""`, by: rs, want: nil},
		{iss: `"iss":7`, by: rs, want: ErrUnknownIssuer},
		{iss: `"iss":[]`, by: rs, want: ErrUnknownIssuer},
		{iss: `"x":1`, by: ed, want: ErrUnknownKey},
		{iss: `"iss":"https://login.example/t1/v2.0"`, by: ec256, want: nil},
		{iss: `"iss":"https://login.example/t1/x/v2.0"`, by: ec256, want: ErrUnknownIssuer},
		{iss: `"iss":"https://login.example/a1/v2.0"`, by: ec384, want: nil},
		{iss: `"iss":"https://login.example/a1/v2.0"`, by: ec256, want: ErrUnknownKey},
		{iss: `"iss":"https://login.example/abc/v2.0"`, by: ec521, want: nil},
	} {
		raw := c.by.sign(c.by.header(), fmt.Sprintf(`{%s,"exp":%d}`, c.iss, now.Unix()+9))
		tok, err := v.Verify(t.Context(), raw, atNow)
		if !errors.Is(err, c.want) {
			t.Errorf("Verify(%s, signed with %s) = %v, want %v", c.iss, c.by.kid, err, c.want)
		}
		if tok != nil && !strings.Contains(c.iss, tok.Issuer) {
			t.Errorf("Verify(%s) gave Issuer %q, want the token's iss", c.iss, tok.Issuer)
		}
	}
}

// If all issuers have names, a token without iss fails with ErrNoIssuer, which also matches ErrUnknownIssuer.
func TestTokenWithoutIssIsRefused(t *testing.T) {
	_, err := newVerifier(t, nil).Verify(t.Context(), ed.sign(ed.header(), `{"sub":"a"}`), atNow)
	if !errors.Is(err, ErrNoIssuer) || !errors.Is(err, ErrUnknownIssuer) {
		t.Errorf("Verify(no iss) = %v, want ErrNoIssuer and ErrUnknownIssuer", err)
	}
}

// anyIssVerifier returns a verifier with Config.Together and one unnamed issuer, which has the key ed.
func anyIssVerifier() *Verifier {
	return must(newTogetherVerifier(Issuer{KeysJSON: keySet(ed), MaxTokenLifetime: time.Hour}))
}

// issVariants are JSON members for a missing iss and for several kinds of values. Only one names a host.
var issVariants = []string{`"x":1`, `"iss":null`, `"iss":7`, `"iss":"https://shop.example/api/login"`, `"iss":"*"`}

// expectAccepted checks for each JSON member that v accepts a token of ed with it.
func expectAccepted(t *testing.T, v *Verifier, members ...string) {
	t.Helper()
	for _, member := range members {
		expectVerify(t, v, member, ed.sign(ed.header(), fmt.Sprintf(`{%s,"exp":%d}`, member, now.Unix()+9)), nil)
	}
}

// With Config.Together, which treats all tokens as coming from one issuer, an unnamed issuer accepts tokens with any
// iss or none.
func TestTogetherAcceptsAnyIss(t *testing.T) {
	expectAccepted(t, anyIssVerifier(), issVariants...)
}

// An issuer that accepts any iss reports when its tokens have named more than one host.
func TestTogetherReportsSeveralHosts(t *testing.T) {
	v := anyIssVerifier()
	expectAccepted(t, v, issVariants...) // only one of them names a host
	if v.Keys()[0].SeveralHosts {
		t.Error("SeveralHosts = true after tokens of one host, want false")
	}

	expectAccepted(t, v, `"iss":"https://a.example"`, `"iss":"https://b.example"`)
	if !v.Keys()[0].SeveralHosts {
		t.Error("SeveralHosts = false after tokens of three hosts, want true")
	}
}

// With Config.Together, all tokens count as coming from one issuer. The policy then has that issuer's settings as its
// default, and lists no issuers, even after tokens with different iss were verified.
func TestTogetherPolicyHasOnlyDefaults(t *testing.T) {
	v := anyIssVerifier()
	expectAccepted(t, v, `"iss":"https://a.example"`, `"iss":"https://b.example"`)
	expectAccepted(t, v, issVariants...)

	p := v.Policy()
	if !p.Together || len(p.Issuers) > 0 {
		t.Errorf("Policy() = %+v, want Together and no issuers", p)
	}
	// With AgesOut, a token expires at the age of MaxTokenLifetime. With OneDate, it needs only one of iat and exp.
	if s := p.Default; !s.AgesOut || !s.OneDate || s.MaxTokenLifetime != time.Hour {
		t.Errorf("Policy().Default = %+v, want AgesOut, OneDate and MaxTokenLifetime 1h", s)
	}
}

// With Config.Together, a token's iss must equal the name in the discovery document, whether or not the configured name
// has a trailing slash.
func TestIssMustEqualDiscoveredName(t *testing.T) {
	for _, given := range []string{"", "/"} {
		s := newKeyServer(t, keySet(ed)) // its name has no / at the end
		v := must(NewVerifier(Config{Issuers: []Issuer{{Name: s.URL + given, Discovery: true}}, Together: true}))
		verify := func(name string) error {
			_, err := v.Verify(t.Context(), ed.sign(ed.header(), strings.Replace(payload(""), iss, name, 1)), atNow)
			return err
		}
		if err := verify(s.URL); !errors.Is(err, ErrKeysUnavailable) {
			t.Errorf("Verify before discovery = %v, want ErrKeysUnavailable", err)
		}

		// Once the document has been read, only its spelling of the name is accepted.
		runAndWait(t, v, func() bool { return v.Keys()[0].Keys == 1 })
		for name, want := range map[string]error{
			s.URL: nil, s.URL + "/": ErrUnknownIssuer, "https://stranger.example": ErrUnknownIssuer, "": ErrNoIssuer,
		} {
			if err := verify(name); !errors.Is(err, want) {
				t.Errorf("configured as %q: Verify(iss %q) = %v, want %v", s.URL+given, name, err, want)
			}
		}
	}
}

// A policy remembers in Settings.Earlier if an issuer's token lifetime used to be shorter, which makes its older tokens
// Unknown. That must not happen when an issuer is added with the same lifetime as an existing one.
func TestAddedIssuerHasNoShorterEarlierLifetime(t *testing.T) {
	const week = 7 * 24 * time.Hour
	a := Issuer{Name: "https://a.example", KeysJSON: keySet(ed), MaxTokenLifetime: week}
	b := Issuer{Name: "https://b.example", KeysJSON: keySet(ed), MaxTokenLifetime: week}
	before := must(NewVerifier(Config{Issuers: []Issuer{a}})).Policy()
	after := must(NewVerifier(Config{Issuers: []Issuer{a, b}})).Policy()
	if err := errors.Join(before.Validate(), after.Validate()); err != nil {
		t.Fatal(err)
	}

	after.Succeed(&before, now.UnixMilli()) // records in after what has changed since before
	if s := after.Settings(b.Name); len(s.Earlier) > 0 {
		t.Errorf("Settings(added issuer).Earlier = %+v, want none", s.Earlier)
	}
}

// An issuer's token lifetime defaults to 24 hours, or to a longer LifetimeWithoutIAT. Microsoft Entra gets two more
// defaults, because it names the user in "oid", and sets iat five minutes before the real time of issue.
func TestIssuerSettingsGetDefaults(t *testing.T) {
	for name, c := range map[string]struct {
		i    Issuer
		want revocation.Settings
	}{
		"nothing is set": {Issuer{Name: iss}, revocation.Settings{MaxTokenLifetime: 24 * time.Hour}},
		"LifetimeWithoutIAT raises the lifetime": {
			Issuer{Name: iss, LifetimeWithoutIAT: 48 * time.Hour},
			revocation.Settings{MaxTokenLifetime: 48 * time.Hour, LifetimeWithoutIAT: 48 * time.Hour},
		},
		"Entra is recognized by its name": {
			Issuer{Name: "https://login.microsoftonline.com/*/v2.0"},
			revocation.Settings{MaxTokenLifetime: 24 * time.Hour, UserClaim: "oid", Backdated: 5 * time.Minute},
		},
		"Entra is recognized by its key URL": {
			Issuer{Name: "x", JWKSURL: "https://login.microsoftonline.com/t/discovery/v2.0/keys", UserClaim: "sub"},
			revocation.Settings{MaxTokenLifetime: 24 * time.Hour, UserClaim: "sub", Backdated: 5 * time.Minute},
		},
	} {
		got := c.i.revocationSettings()
		c.want.OneDate = true // expected for every issuer
		if fmt.Sprintf("%+v", got) != fmt.Sprintf("%+v", c.want) {
			t.Errorf("%s: revocationSettings() = %+v, want %+v", name, got, c.want)
		}
	}
}
