package access

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/shared/transport/bearer"
	"github.com/revokd/revokd/internal/testkit/alloctest"
)

var noon = time.Date(2026, 11, 2, 12, 0, 0, 0, time.UTC)

func hashOf(token string) string {
	h := sha256.Sum256([]byte(token))
	return hex.EncodeToString(h[:])
}

func mustMatch(t testing.TB, text string) revocation.Match {
	t.Helper()
	m, err := revocation.ParseMatch(text)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

const (
	firstToken  = "aaaaaaaaaaaaaaaaaaaaaa"
	secondToken = "bbbbbbbbbbbbbbbbbbbbbb"
)

// The certificates of two writers. Only shop is listed in sampleCredentials.
var (
	shopID     = pki.Identity{Cluster: "prod", Role: pki.RoleWriter, Name: "shop"}
	unlistedID = pki.Identity{Cluster: "prod", Role: pki.RoleWriter, Name: "other"}
)

// sampleCredentials returns credentials with two tokens and one certificate, and the caller of the first token.
func sampleCredentials(t *testing.T) (*Credentials, Caller) {
	t.Helper()
	s, err := Parse(fmt.Appendf(nil, `
tokens:
  - name: login
    sha256: %s
    role: subscriber,writer
    grants: [{iss: https://a.example}, {iss: https://b.example, tenant: 7, vip: true}]
    rate: 50
    expires: 2026-12-01T00:00:00Z
  - {name: login, sha256: %s, role: reader, expires: "2026-11-02T12:00:01Z"}
certificates:
  - {name: shop, grants: [{iss: https://a.example}]}
`, hashOf(firstToken), hashOf(secondToken)), noon)
	if err != nil {
		t.Fatal(err)
	}
	c, ok := s.Token(firstToken, noon)
	if !ok {
		t.Fatal("Token(first token) found no caller, want login")
	}
	return s, c
}

// A token authenticates the caller of its entry until it expires, and no similar text does.
func TestTokenAuthenticatesUntilItExpires(t *testing.T) {
	s, c := sampleCredentials(t)
	// The caller has the fields of its entry. Its name in logs ends with the first 8 digits of the token's hash.
	if c.Name != "login" || c.Role != pki.RoleSubscriberWriter || c.Rate != 50 || len(c.Grants) != 2 ||
		c.String() != "token:login/"+hashOf(firstToken)[:8] || !c.ByToken() {
		t.Errorf("Token(first token) = %+v, want login as subscriber+writer with rate 50 and 2 grants", c)
	}

	// The second token of the sample expires one second after noon.
	if s.Tokens(noon) != 2 || s.Tokens(noon.Add(time.Second)) != 1 {
		t.Errorf("Tokens() = %d, and %d a second later; want 2 and 1", s.Tokens(noon), s.Tokens(noon.Add(time.Second)))
	}

	// The second token is invalid from the very instant of its expiry.
	for at, want := range map[time.Duration]bool{0: true, time.Second - 1: true, time.Second: false, time.Hour: false} {
		if _, ok := s.Token(secondToken, noon.Add(at)); ok != want {
			t.Errorf("Token(second token) after %s: ok = %t, want %t", at, ok, want)
		}
	}

	// Near misses of the token, its hash and an overlong text authenticate nobody.
	for _, unknown := range []string{
		"", firstToken + "a", firstToken[1:], strings.ToUpper(firstToken), hashOf(firstToken), strings.Repeat("a", 257),
	} {
		if _, ok := s.Token(unknown, noon); ok {
			t.Errorf("Token(%q) found a caller, want none", unknown)
		}
	}
}

// The sample token may write only within two grants: {iss: a.example} and {iss: b.example, tenant: 7, vip: true}. A
// match is allowed only if it has all claims of one of them, with the same values and types. In the table, = marks a
// string and := a number or boolean.
func TestTokenMayWriteOnlyWithinItsGrants(t *testing.T) {
	_, c := sampleCredentials(t)
	for text, want := range map[string]bool{
		"iss=https://a.example":                                 true,
		"iss=https://a.example,sub=x":                           true,
		"iss=https://b.example,sub=x":                           false,
		"iss=https://b.example,tenant:=7,vip:=true":             true,
		"iss=https://b.example,tenant:=7,vip:=true,sub=x":       true,
		"iss=https://b.example,tenant=7,vip:=true":              false, // a string, but the grant has a number
		"iss=https://A.example":                                 false,
		"sub=https://a.example":                                 false,
		"iss=https://b.example,tenant:=7,vip:=false,sub=jessie": false,
	} {
		if c.Granted(mustMatch(t, text)) != want {
			t.Errorf("Granted(%s) = %t, want %t", text, !want, want)
		}
	}
	if c.Granted(revocation.Match{}) {
		t.Error("Granted(empty match) = true, want false")
	}
}

// Narrow adds the claims of one of the caller's grants to a match of iss and jti, but only if the JWT has those claim
// values. The grants are {iss: a.example} and {iss: b.example, tenant: 7, vip: true}.
func TestNarrowAddsClaimsOfGrant(t *testing.T) {
	_, c := sampleCredentials(t)
	lookup := func(text string) func(string) revocation.Value {
		m := mustMatch(t, text)
		return func(name string) revocation.Value { v, _ := m.Get(name); return v }
	}

	// The table maps a JWT's claims to the expected match. = marks a string, and := a number or boolean.
	for claims, want := range map[string]string{
		"iss=https://a.example,jti=x":                      "iss=https://a.example,jti=x",
		"iss=https://b.example,tenant:=7,vip:=true,jti=x":  "iss=https://b.example,tenant:=7,vip:=true,jti=x",
		"iss=https://b.example,tenant:=7,vip:=false,jti=x": "iss=https://b.example,jti=x",
		"iss=https://b.example,tenant=8,vip:=true,jti=x":   "iss=https://b.example,jti=x",
		// The string "7" in a token counts as the grant's number 7.
		"iss=https://b.example,tenant=7,vip:=true,jti=x": "iss=https://b.example,tenant:=7,vip:=true,jti=x",
	} {
		iss, _ := mustMatch(t, claims).Get("iss")
		m, err := revocation.NewMatch(map[string]revocation.Value{"iss": iss, "jti": revocation.String("x")})
		if err != nil {
			t.Fatal(err)
		}
		m, err = c.Narrow(m, lookup(claims))
		if err != nil || !m.Contains(mustMatch(t, want)) || !mustMatch(t, want).Contains(m) {
			t.Errorf("Narrow for a token with %s = %v, %v; want %s", claims, m, err, want)
		}
	}
}

// A certificate may write only within the claim values (grants) that the file lists for its name. Nodes and unlisted
// names have no limits.
func TestCertificateGetsGrantsListedForItsName(t *testing.T) {
	s, _ := sampleCredentials(t)
	limited := s.Certificate(shopID)
	if limited.Granted(mustMatch(t, "iss=https://c.example")) ||
		!limited.Granted(mustMatch(t, "iss=https://a.example,sub=x")) ||
		limited.String() != "revokd://prod/writer/shop" || limited.ByToken() {
		t.Errorf("Certificate(shop) = %+v, want revokd://prod/writer/shop, limited to a.example", limited)
	}

	other := s.Certificate(unlistedID)
	node := s.Certificate(pki.Identity{Cluster: "prod", Role: pki.RoleNode, Name: "shop"})
	// The empty match stands for all tokens, so only a caller without limits is granted it.
	if !other.Granted(revocation.Match{}) || !node.Granted(revocation.Match{}) {
		t.Errorf("Certificate() has grants %v for an unlisted name and %v for a node, want none",
			other.Grants, node.Grants)
	}
}

// Credentials.Still checks a caller that was authenticated earlier against the current file. It is true only if the
// caller's credential has not expired and has exactly the same rights.
func TestCallerStaysValidOnlyWithUnchangedRights(t *testing.T) {
	same, login := sampleCredentials(t)
	shop, unlisted := same.Certificate(shopID), same.Certificate(unlistedID)
	otherQuota := login
	otherQuota.Records++

	// In the changed file, login has lost a grant and shop its entry.
	changed, err := Parse([]byte("tokens: [{name: login, sha256: "+hashOf(firstToken)+", role: 'subscriber,writer', "+
		"grants: [{iss: https://a.example}], rate: 50, expires: 2026-12-01T00:00:00Z}]"), noon)
	if err != nil {
		t.Fatal(err)
	}

	for name, tt := range map[string]struct {
		file   *Credentials
		caller Caller
		now    time.Time
		want   bool
	}{
		"token, same file":                   {file: same, caller: login, now: noon, want: true},
		"listed certificate, same file":      {file: same, caller: shop, now: noon, want: true},
		"unlisted certificate, same file":    {file: same, caller: unlisted, now: noon, want: true},
		"token with another quota":           {file: same, caller: otherQuota, now: noon, want: false},
		"token, changed file":                {file: changed, caller: login, now: noon, want: false},
		"listed certificate, changed file":   {file: changed, caller: shop, now: noon, want: false},
		"unlisted certificate, changed file": {file: changed, caller: unlisted, now: noon, want: true},
		"token, no file":                     {file: nil, caller: login, now: noon, want: false},
		"expired token":                      {file: same, caller: login, now: login.Expires, want: false},
	} {
		if got := tt.file.Still(&tt.caller, tt.now); got != tt.want {
			t.Errorf("Still(%s) = %t, want %t", name, got, tt.want)
		}
	}
}

// Without a credentials file, no token is accepted and no certificate is limited.
func TestNilCredentialsHaveNoTokensOrLimits(t *testing.T) {
	var s *Credentials
	if _, ok := s.Token(firstToken, noon); ok || s.Tokens(noon) != 0 {
		t.Errorf("Token() ok = %t and Tokens() = %d, want false and 0", ok, s.Tokens(noon))
	}
	if c := s.Certificate(pki.Identity{
		Cluster: "prod", Role: pki.RoleWriter, Name: "w",
	}); !c.Granted(revocation.Match{}) {
		t.Errorf("Certificate() has grants %v, want none", c.Grants)
	}
}

// Parse refuses an invalid credentials file with an error that says where and why, and that quotes neither a token nor
// a hash. It accepts files that are exactly at the limits.
func TestParseRefusesInvalidFiles(t *testing.T) {
	// entry returns a valid token entry with changes of the form field=value.
	entry := func(changes ...string) string {
		fields := map[string]string{
			"name": "login", "sha256": hashOf(firstToken), "role": "writer", "expires": "2026-12-01T00:00:00Z",
		}
		for _, c := range changes {
			name, value, _ := strings.Cut(c, "=")
			fields[name] = value
		}
		var parts []string
		for k, v := range fields {
			parts = append(parts, k+": "+v)
		}
		slices.Sort(parts)
		return "{" + strings.Join(parts, ", ") + "}"
	}
	fileWith := func(change string) string { return "tokens: [" + entry(change) + "]" }
	third := entry("sha256=" + hashOf("cccccccccccccccccccccc"))
	threeTokens := "tokens: [" + entry() + "," + entry("sha256="+hashOf(secondToken)) + "," + third + "]"
	grants := strings.TrimSuffix(strings.Repeat("{iss: a}, ", MaxGrants+1), ", ")

	for text, want := range map[string]string{
		fileWith("grant=[{iss: a}]"):                        "line 1: unknown key",
		"bearer: []":                                        "line 1: unknown key",
		"tokens: " + firstToken:                             "line 1: want tokens:",
		"tokens: [" + firstToken + "]":                      "line 1: want tokens:",
		"{":                                                 "want tokens:",
		"tokens:\n- name: a\n\trole: writer":                "line 2: not valid YAML, perhaps because of a tab",
		"tokens:\n- name: a\n  role: [writer]":              "line 3: want a string",
		"tokens:\n- name: a\n  rate: 100/s":                 "line 3: want a number",
		"tokens:\n- name: a\n  grants: {iss: a}":            "line 3: want a list such as",
		"tokens: []\n---\ntokens: []":                       "a single document",
		fileWith("name="):                                   "tokens[0]: name: malformed",
		fileWith("name=../x"):                               "tokens[0]: name: malformed",
		fileWith("sha256=" + firstToken):                    "tokens[0]: sha256: malformed",
		fileWith("sha256=" + hashOf(firstToken)[2:]):        "tokens[0]: sha256: malformed",
		fileWith("role=node"):                               "tokens[0]: role: invalid",
		fileWith("role="):                                   "tokens[0]: role: invalid",
		fileWith("role='admin,writer'"):                     "tokens[0]: role: invalid",
		fileWith("expires="):                                "tokens[0]: expires: malformed or missing",
		fileWith("expires=soon"):                            "tokens[0]: expires: malformed or missing",
		fileWith("expires=2027-12-08T12:00:00Z"):            "at most 400 days",
		fileWith("rate=-1"):                                 "tokens[0]: rate: out of range",
		fileWith("rate=49"):                                 "tokens[0]: rate: out of range",
		fileWith("rate=1000001"):                            "tokens[0]: rate: out of range",
		fileWith("records=-1"):                              "tokens[0]: records: out of range",
		fileWith("records=1000000001"):                      "tokens[0]: records: out of range",
		fileWith("records=1"):                               "tokens[0]: records: conflict",
		"certificates: [{name: a, records: 1}]":             "certificates[0]: records: conflict",
		fileWith("grants=[" + grants + "]"):                 "at most 16",
		fileWith("grants=[{}]"):                             "tokens[0]: grants[0]: malformed",
		fileWith("grants=[{iss: 1.5}]"):                     "a value must be a string",
		fileWith("grants=[{iss: 2026-01-01}]"):              "a value must be a string",
		fileWith("grants=[{iss: [a]}]"):                     "a value must be a string",
		fileWith("grants=[{a: 1, b: 1, c: 1, d: 1, e: 1}]"): "grants[0]",

		"tokens: [" + entry("name=root", "role=admin", "grants=[{iss: a}]") + "]": "grants: conflict",
		"tokens: [" + entry() + "," + entry() + "]":                               "sha256: conflict",

		threeTokens:                                             "more than 2 valid tokens have this name",
		"certificates: [{name: a}, {name: a}]":                  "certificates[1]: name: conflict",
		"certificates: [{name: a, role: writer}]":               "line 1: unknown key",
		"tokens: [{name: a, name: b}]":                          "line 1",
		"tokens: [" + strings.Repeat("{},", MaxEntries+1) + "]": "at most 1000 tokens",
		strings.Repeat("#", MaxFile+1):                          "too large",
	} {
		s, err := Parse([]byte(text), noon)
		if s != nil || !errors.Is(err, ErrFile) || !strings.Contains(err.Error(), want) {
			t.Errorf("Parse(%.80q) = %v, want ErrFile with %q", text, err, want)
		} else if strings.Contains(err.Error(), firstToken[:5]) ||
			strings.Contains(err.Error(), hashOf(firstToken)[:5]) {
			t.Errorf("Parse(%.80q) = %v, want an error without the token or its hash", text, err)
		}
	}

	// Files exactly at the limits are valid: a lifetime of 400 days, two valid tokens beside an expired one, and so on.
	for _, text := range []string{
		fileWith("expires=2027-12-07T12:00:00Z"),
		"tokens: [" + entry() + "," + entry("sha256="+hashOf(secondToken)) + "," + entry("expires=2026-11-02T12:00:00Z",
			"sha256="+hashOf("cccccccccccccccccccccc")) + "]",
		"", "{}", "tokens: []",
		fileWith("rate=1000000"),
		"certificates: [{name: a, records: 1000000000, grants: [{iss: a}]}]",
		fileWith("grants=[" + strings.TrimSuffix(grants, ", {iss: a}") + "]"),
	} {
		if _, err := Parse([]byte(text), noon); err != nil {
			t.Errorf("Parse(%.200q) = %v, want no error", text, err)
		}
	}
}

// An unquoted id in a grant is kept as written, even if YAML would read it as an octal number or a float. In the table,
// = marks a string and := a number or boolean.
func TestUnquotedIDsKeepTheirSpelling(t *testing.T) {
	for written, want := range map[string]string{
		"0042":                             "tenant=0042",
		"0089":                             "tenant=0089",
		"0x10":                             "tenant=0x10",
		"1_000":                            "tenant=1_000",
		"+49":                              "tenant=+49",
		"00000000000000000000000000000001": "tenant=00000000000000000000000000000001",
		"123456789012345678901234567890":   "tenant=123456789012345678901234567890",
		"42":                               "tenant:=42",
		"-7":                               "tenant:=-7",
		"0":                                "tenant:=0",
		`"42"`:                             "tenant=42",
		"true":                             "tenant:=true",
		"yes":                              "tenant=yes",
		"acme":                             "tenant=acme",
	} {
		// Try each value with and without a YAML anchor.
		for _, value := range []string{written, "&id " + written} {
			text := "tokens: [{name: till, sha256: " + hashOf(firstToken) +
				", role: writer, grants: [{tenant: " + value + "}], expires: 2026-12-01T00:00:00Z}]"
			s, err := Parse([]byte(text), noon)
			if err != nil {
				t.Errorf("Parse with tenant %s = %v, want no error", value, err)
				continue
			}
			if c, ok := s.Token(firstToken, noon); !ok || !c.Granted(mustMatch(t, want)) {
				t.Errorf("tenant %s: Token() has grants %v, ok = %t; want %s", value, c.Grants, ok, want)
			}
		}
	}
}

// Parse reads an entry from NewEntry back with all its fields, and the entry does not contain the token. NewEntry
// refuses arguments that would make an invalid entry.
func TestNewEntryRoundTrip(t *testing.T) {
	grants := []revocation.Match{
		mustMatch(t, "iss=https://a.example"), mustMatch(t, "iss=https://b.example,tenant:=7,vip:=true"),
	}
	text := bearer.New()
	const rate, records = 50, 9000
	e, err := NewEntry(text, "login", pki.RoleSubscriberWriter, grants, rate, records, noon.Add(time.Hour), noon)
	if err != nil {
		t.Fatal(err)
	}
	b, err := e.YAML()
	if err != nil {
		t.Fatal(err)
	}

	s, err := Parse(append([]byte("tokens:\n"), b...), noon)
	if err != nil {
		t.Fatalf("Parse() = %v, want no error for:\n%s", err, b)
	}
	c, ok := s.Token(text, noon)
	if !ok || c.Role != pki.RoleSubscriberWriter || !c.Granted(grants[0]) || !c.Granted(grants[1]) ||
		c.Granted(mustMatch(t, "iss=https://b.example")) || c.Rate != rate || c.Records != records ||
		!c.Expires.Equal(noon.Add(time.Hour)) {
		t.Errorf("Token() = %+v, %t; want the caller of this entry:\n%s", c, ok, b)
	}
	if strings.Contains(string(b), text) {
		t.Errorf("YAML() = %s, want it without the token", b)
	}

	// NewEntry refuses what Parse would refuse.
	tooLate := noon.Add(MaxLifetime + time.Second)
	for name, e := range map[string]error{
		"no name":             errorOf(NewEntry(text, "", pki.RoleReader, nil, 0, 0, noon.Add(time.Hour), noon)),
		"role node":           errorOf(NewEntry(text, "a", pki.RoleNode, nil, 0, 0, noon.Add(time.Hour), noon)),
		"too long a lifetime": errorOf(NewEntry(text, "a", pki.RoleReader, nil, 0, 0, tooLate, noon)),
	} {
		if !errors.Is(e, ErrFile) {
			t.Errorf("NewEntry(%s) = %v, want ErrFile", name, e)
		}
	}
}

func errorOf(_ *TokenEntry, err error) error { return err }

// FuzzParse checks that Parse returns either credentials or ErrFile, with bounded memory.
func FuzzParse(f *testing.F) {
	f.Add([]byte("tokens: [{name: a, sha256: " + hashOf(firstToken) +
		", role: writer, grants: [{iss: a}], expires: 2026-12-01T00:00:00Z}]\ncertificates: [{name: b}]"))
	f.Add([]byte(`{"tokens":[{"name":"a","sha256":"00","role":"admin","expires":"2026-12-01T00:00:00Z"}]}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		var s *Credentials
		var err error
		// The YAML library allocates 770 bytes for each nested bracket.
		alloctest.AtMost(t, 1000*len(b)+256<<10, func() { s, err = Parse(b, noon) })
		parsed := s != nil && err == nil
		refused := s == nil && errors.Is(err, ErrFile)
		if !parsed && !refused {
			t.Fatalf("Parse() = %v, %v; want either credentials or ErrFile", s, err)
		}
	})
}

// A certificate gets the rate limit of its entry even if the names differ in case, and an exact match wins. That
// matters because a certificate without an entry is unlimited.
func TestCertificateRateIsFoundIgnoringCase(t *testing.T) {
	const file = "certificates: [{name: Shop, rate: 60}, {name: TILL, rate: 70}, {name: till, rate: 80}]"
	s, err := Parse([]byte(file), noon)
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]int{"Shop": 60, "shop": 60, "SHOP": 60, "TILL": 70, "till": 80, "other": 0} {
		if got := s.Certificate(pki.Identity{Role: pki.RoleWriter, Name: name}).Rate; got != want {
			t.Errorf("Certificate(%s).Rate = %d, want %d", name, got, want)
		}
	}
}

// A certificate whose name differs from that of its entry only in case is held to the entry's grants and actions.
func TestCertificateLimitsAreFoundIgnoringCase(t *testing.T) {
	s, err := Parse([]byte("certificates: [{name: Shop, actions: [logout], grants: [{iss: a}]}]"), noon)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"Shop", "shop", "SHOP"} {
		c := s.Certificate(pki.Identity{Role: pki.RoleWriter, Name: name})
		granted := c.Granted(mustMatch(t, "iss=a,sub=1")) && !c.Granted(mustMatch(t, "iss=b,sub=1"))
		if actions := c.Actions.Names(); !granted || !slices.Equal(actions, []string{"logout"}) {
			t.Errorf("Certificate(%s) has grants %v and actions %v, want iss=a and logout", name, c.Grants, actions)
		}
	}
}
