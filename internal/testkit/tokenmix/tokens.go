// Package tokenmix makes random tokens and revocations, for the differential tests of the libraries' filter.
//
// Most tokens have the layout of a real issuer, and ids from small pools, so that revocations hit them. Some have an
// odd value that a stencil must not take for an ordinary one.
package tokenmix

import (
	"encoding/base64"
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
	"time"

	"github.com/revokd/revokd/internal/revocation"
)

// Policy returns the settings of the issuers in the layouts.
func Policy() revocation.Policy {
	const life, short = 2 * time.Hour, 10 * time.Minute
	// The clocks of the tests start at 1800000000, just after this raise.
	earlier := []revocation.Limit{{IssuedBefore: 1_799_999_900_000, MaxTokenLifetime: short, MaxSessionLifetime: short}}
	return revocation.Policy{
		Default: revocation.Settings{MaxTokenLifetime: life, MaxSessionLifetime: life},
		Issuers: map[string]revocation.Settings{
			"one-date":  {MaxTokenLifetime: life, MaxSessionLifetime: life, OneDate: true},
			"fixed":     {MaxTokenLifetime: life, MaxSessionLifetime: life, OneDate: true, LifetimeWithoutIAT: short},
			"backdated": {MaxTokenLifetime: life, MaxSessionLifetime: life, Backdated: 5 * time.Minute},
			"short":     {MaxTokenLifetime: short, MaxSessionLifetime: short},
			"raised":    {MaxTokenLifetime: life, MaxSessionLifetime: life, Earlier: earlier},
		},
	}
}

// layouts are payloads in which $NAME stands for a value of [Mix.value].
var layouts = []string{
	`{"iss":$iss,"sub":$user,"jti":$jti,"sid":$sid,"iat":$iat,"exp":$exp}`,
	`{"exp":$exp,"iat":$iat,"jti":$jti,"iss":"https://id.example/realms/a","aud":["account",$client],"sub":$user,` +
		`"azp":$client,"session_state":$sid,"realm_access":{"roles":$roles},"email_verified":$bool,"name":$name}`,
	`{"token_type": "access", "exp": $exp, "iat": $iat, "jti": $jti, "user_id": $number, "ver": $version, ` +
		`"groups": $groups}`,
	`{"iss":"https:\/\/php.example","iat":$iat.25,"exp":$exp.75,"sub":$number,"tenant_id":$tenant,"admin":$bool}`,
	`{"user":{"id":$user},"org_id":$tenant,"client_id":$client,"scope":$roles,"iat":$iat,"exp":$exp}`,
	`{"identity":$user,"orig_iat":$iat,"exp":$exp}`,
	`{"iss":"one-date","sub":$user,"sid":$sid,"exp":$exp}`,
	`{"iss":"one-date","uid":$snowflake,"jti":$jti,"iat":$iat}`,
	`{"iss":$iss,"sub":$user,"act":{"sub":$user},"jti":$jti,"iat":$iat,"exp":$exp}`,
	`{"sub":$maybe,"email":$user,"tid":$tenant,"iat":$iat,"exp":$exp}`,
}

// oddValues replace one value in 60.
var oddValues = []string{
	`""`, `null`, `0`, `-1`, `5`, `"5"`, `5.0`, `5e0`, `true`, `[]`, `{}`, `{"id":5}`, `["u1","u2"]`, `[5,"u3",null]`,
	`"\u0075\u0031"`, `"U1"`, `"ü1"`, `"😀"`, `"m1"`, `1000000001`, `"a\"b"`, `"u1","sub":"u2"`, `99999999999`,
	`9007199254740993`, `9223372036854775807`, `9223372036854775808`, `"` + strings.Repeat("x", 512) + `"`,
	`"` + strings.Repeat("x", 513) + `"`, `"` + strings.Repeat("é", 257) + `"`,
	`"` + strings.Repeat("😀", 128) + `"`, `"` + strings.Repeat("😀", 129) + `"`,
}

// Token is a token without a signature.
type Token struct {
	KeyID   string // "" if the header has none
	Payload string
}

// Signed returns the header and the payload, as a library sends them.
func (t Token) Signed() string {
	header := `{"alg":"HS256"}`
	if t.KeyID != "" {
		header = `{"alg":"HS256","kid":"` + t.KeyID + `"}`
	}
	encode := base64.RawURLEncoding.EncodeToString
	return encode([]byte(header)) + "." + encode([]byte(t.Payload))
}

// Text returns the token with a dummy signature.
func (t Token) Text() string { return t.Signed() + ".c2lnbmF0dXJl" }

// Mix is the traffic of one application: a few layouts, and a few kinds of revocations.
type Mix struct {
	random  *rand.Rand
	layouts []string
	kinds   []kind
	blocks  []revocation.Request // the standing rules so far, which can be lifted
}

// New returns the mix for a seed. Ten seeds in a row have all layouts and all kinds of revocations.
func New(seed uint64) *Mix {
	m := &Mix{random: rand.New(rand.NewPCG(seed, 115))}
	for i := range uint64(3) {
		m.layouts = append(m.layouts, layouts[(3*seed+i)%uint64(len(layouts))])
	}
	for i := range uint64(6) {
		m.kinds = append(m.kinds, kinds[(5*seed+i)%uint64(len(kinds))])
	}
	m.layouts, m.kinds = append(m.layouts, layouts[0]), append(m.kinds, pick(m, kinds))
	return m
}

var placeholder = regexp.MustCompile(`\$[a-z]+`)

// Token returns a random token. Most are valid at now.
func (m *Mix) Token(now time.Time) Token {
	iat, exp := m.times(now.Unix())
	payload := placeholder.ReplaceAllStringFunc(pick(m, m.layouts), func(name string) string {
		switch {
		case m.random.IntN(60) == 0:
			return pick(m, oddValues)
		case name == "$iat":
			return fmt.Sprint(iat)
		case name == "$exp":
			return fmt.Sprint(exp)
		}
		return m.value(name)
	})
	return Token{pick(m, []string{"k1", "k1", "k1", "k1", "k1", "k1", "k2", ""}), payload}
}

// times returns iat and exp. They are often within a second of a limit or of a recent cutoff.
func (m *Mix) times(now int64) (iat, exp int64) {
	near := m.random.Int64N(3) - 1
	iat = now - m.random.Int64N(pick(m, []int64{1, 4, 20, 400}))
	switch m.random.IntN(24) {
	case 0:
		return iat, iat + pick(m, []int64{600, 7200}) + near
	case 1:
		return now - 7200 + near, now + near
	case 2:
		return now - 5000, now - pick(m, []int64{700, 2000})
	case 3, 4:
		return now - 600 + near, now + 500 // at the age of the limit from before a raise
	case 5:
		iat = pick(m, []int64{1<<32 - 2, 1 << 32, 1 << 33}) + near // at and beyond the highest floor
		return iat, pick(m, []int64{iat + 500, now + 500})
	}
	return iat, iat + 500
}

func (m *Mix) value(name string) string {
	n := m.random.IntN
	switch name {
	case "$iss":
		return pick(m, []string{`"a"`, `"a"`, `"a"`, `"a"`, `"b"`, `"short"`, `"raised"`, `"backdated"`})
	case "$user":
		return fmt.Sprintf(`"u%d%s"`, n(20), strings.Repeat("-", 7*n(3))) // every position in a word of the hash
	case "$maybe":
		return pick(m, []string{`""`, m.value("$user")})
	case "$number":
		return fmt.Sprint(n(40))
	case "$snowflake":
		return fmt.Sprint(1<<62 + n(40))
	case "$jti":
		return fmt.Sprintf(`"%0*x"`, 1+n(40), n(1<<20))
	case "$sid":
		return fmt.Sprintf(`"session-%d"`, n(60))
	case "$client":
		return fmt.Sprintf(`"client-%d"`, n(12))
	case "$tenant":
		return fmt.Sprintf(`"t%d"`, n(12))
	case "$version":
		return fmt.Sprint(n(4))
	case "$bool":
		return pick(m, []string{"true", "false"})
	case "$roles":
		return `["read"` + strings.Repeat(fmt.Sprintf(`,"role-%d"`, n(8)), n(3)) + `]`
	case "$groups":
		return `[0` + strings.Repeat(fmt.Sprint(", ", n(8)), n(3)) + `]`
	}
	return pick(m, []string{`"Ann Lee"`, `"Bo"`, `"Zoë"`, `"J\u00f6rg"`, `"สมชาย"`, `"\ud604 \ud83d\ude00"`})
}

func pick[T any](m *Mix, list []T) T { return list[m.random.IntN(len(list))] }
