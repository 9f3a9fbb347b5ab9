package tokenmix

import (
	"strings"
	"time"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/token"
)

// kind is a kind of revocation.
type kind struct {
	names string // the claims that it names
	rule  string // "" for the node's choice between a deny and a cutoff
}

var kinds = []kind{
	{"iss jti", ""},
	{"iss sid", ""},
	{"iss sub", ""},
	{"token.sha256", ""},
	{"iss client_id", ""},
	{"iss sub", "block"},
	{"iss sub tenant_id", ""},
	{"iss", "old"},
	{"iss sub", "below"},
	{"iss header.kid", "block"},
	{"iss sub", "keep"},
	{"iss aud", ""},
	{"", "old"},
	{"sub", ""},
	{"", "logout"},
	{"iss header.kid", ""},
	{"iss tenant_id", "block"},
	{"iss sub admin", ""},
	{"iss scope sub", ""},
}

// Requests returns a random write that concerns t, or one that lifts an earlier rule. It may be empty, and a node may
// refuse it.
func (m *Mix) Requests(t Token, now time.Time) []revocation.Request {
	if len(m.blocks) > 0 && m.random.IntN(4) == 0 {
		r := m.blocks[0]
		m.blocks = m.blocks[1:]
		return []revocation.Request{r}
	}

	c, err := token.ParseUnverified(t.Text())
	if err != nil {
		return nil
	}
	k := pick(m, m.kinds)
	if k.rule == "logout" {
		return new(Policy()).LogoutSession(c, false)
	}
	match, err := matchOf(c, k.names)
	if err != nil || strings.Contains(k.names, "kid") && t.KeyID != "k2" { // k1 would revoke most tokens
		return nil
	}

	r := revocation.Request{Match: match}
	lift := revocation.Request{Match: match, Action: revocation.Withdraw}
	switch k.rule {
	case "block":
		r.Action, lift.Action = revocation.Block, revocation.Unblock
	case "old":
		r.IssuedBefore = now.UnixMilli() - m.random.Int64N(100_000)
	case "below":
		r.Below = &revocation.Below{Claim: "ver", Value: 2}
		lift.Below = &revocation.Below{Claim: "ver", Value: 1}
	case "keep":
		if kept, err := matchOf(c, "jti"); err == nil {
			r.Keep = []revocation.Match{kept}
		}
	}
	if k.rule == "block" || k.rule == "below" || k.names == "iss sid" || k.names == "iss header.kid" {
		m.blocks = append(m.blocks, lift)
	}
	return []revocation.Request{r}
}

// matchOf returns the match with the token's values of these claims.
func matchOf(c *revocation.Claims, names string) (revocation.Match, error) {
	values := map[string]revocation.Value{}
	for name := range strings.FieldsSeq(names) {
		values[name] = c.Find(name)
		switch {
		case values[name].Kind() != revocation.KindArray:
		case name == "aud":
			values[name] = c.Find("azp")
		default:
			values[name] = revocation.String("role-1")
		}
	}
	return revocation.NewMatch(values)
}
