package revocation

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/testkit/sweep"
)

// randomIdentityPayload returns a payload with a few random claims such as sub, sid or jti, whose values are of all
// JSON kinds. One in four payloads has no exp.
func randomIdentityPayload(r *rand.Rand, issuer string, iat, exp int64) string {
	names := []string{
		"sub", "user_id", "id", "email", "sid", "session_id", "client_id", "azp", "tid", "oid", "login_id", "jti",
	}
	values := []string{
		`1`, `"1"`, `7`, `"ann"`, `"a3bb189e-8bf9-3888-9912-ace4e6543002"`, `""`,
		`true`, `{"a":1}`, `["x"]`, `null`, `1.5`,
	}

	claims := map[string]string{"iss": fmt.Sprintf("%q", issuer), "iat": fmt.Sprint(iat)}
	if r.IntN(4) > 0 {
		claims["exp"] = fmt.Sprint(exp)
	}
	for range 1 + r.IntN(4) {
		claims[names[r.IntN(len(names))]] = values[r.IntN(len(values))]
	}

	var members []string
	for _, name := range slices.Sorted(maps.Keys(claims)) {
		members = append(members, fmt.Sprintf("%q:%s", name, claims[name]))
	}
	return "{" + strings.Join(members, ",") + "}"
}

// Whatever identity claims a token has, revoking it or its user hits that token and not the one of the user's next
// login. A check that has only the claims of the revoked token may be Unknown, but is never Active.
func TestRandomTokenIsRevokedButNextLoginIsNot(t *testing.T) {
	// sweep.Size returns its first value in an ordinary run, and its second in a long one.
	seed := sweep.Size(t, 1, rand.Uint64())
	r := rand.New(rand.NewPCG(seed, 0))
	issuers := []string{"https://id.example", "https://entra.example", "https://login.example/a/v2.0", ""}

	for range sweep.Size(t, 600, 3000) {
		// Draw a token, and a policy that treats all issuers alike or gives each its own claims and lifetimes.
		p := []Policy{oneDomainPolicy, mixedIssuers}[r.IntN(2)]
		issuer := issuers[r.IntN(len(issuers))]
		iat := t0/1000 - 400 - r.Int64N(300) // before a cutoff at t0, even for an issuer that backdates by 300 s
		payload := randomIdentityPayload(r, issuer, iat, t0/1000+600)
		token := claims(t, payload)
		token.SetSigningInput(sha256.Sum256([]byte(payload)))

		// Revoke either the token or its user.
		table := newTable(t, p)
		request := Request{}
		var err error
		if r.IntN(2) == 0 {
			var place Place
			place, err = table.Policy().Token(token)
			request.Match, request.Also = place.Match, place.Also
		} else {
			request.Cutoff = true
			request.Match, err = table.Policy().User(token)
		}
		if err != nil {
			continue // the token has no usable id to revoke by
		}
		applyRequest(t, table, request, t0)

		// The token is refused, both with its hash and by its claims alone.
		if v := table.Check(token, t0+second); v.Status != Revoked {
			t.Errorf("seed %d: Check(%s) = %s (%s), want revoked", seed, payload, v.Status, v.Cause)
		}
		if v := table.Check(claims(t, payload), t0+second); v.Status == Active {
			t.Errorf("seed %d: Check(%s, without the raw token) = active, want revoked or unknown", seed, payload)
		}

		// The next login, two seconds after the revocation, gets the same claims but a new iat and a new jti.
		backdated := int64(table.Policy().Settings(issuer).Backdated.Seconds())
		next := strings.Replace(payload, fmt.Sprintf(`"iat":%d`, iat), fmt.Sprintf(`"iat":%d`, t0/1000+2-backdated), 1)
		if token.known[placeJTI].isID() {
			// The old value of jti moves to the meaningless claim "was".
			next = strings.Replace(next, `"jti":`, `"jti":"next","was":`, 1)
		}
		if v := table.Check(claims(t, next), t0+3*second); v.Status == Revoked {
			t.Errorf("seed %d: after revoking %s, Check(next login %s) = revoked by %s, want it not revoked",
				seed, payload, next, v.Rule.Shape)
		}
	}
}
