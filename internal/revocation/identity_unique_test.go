package revocation

import (
	"encoding/base32"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"testing"
)

// A token id or session id is classified by its value: derived from the user's id, a constant, too short to be sure, or
// random. The class decides how far a logout can rely on the id to single out one login.
func TestUniquenessClassifiesIDs(t *testing.T) {
	const user = "7c9e6679-7425-40de-944b-e07fc1f90ae7"
	p := newTable(t, Policy{}).Policy()
	// The token has the user ids 41, user, ann7@shop.test and 77, and the tenant t9. Its ver names nobody.
	c := claims(t, `{"sub":41,"oid":"`+user+`","email":"ann7@shop.test","account":{"id":77},"tid":"t9","ver":2}`)

	for want, ids := range map[uniqueness][]string{
		// One of the user ids, with at most a word beside it.
		idOfUser: {"41", "user-41", "77", user, "user:" + user, "ann7@shop.test"},
		// The tenant, placeholder numbers, and words.
		idConstant: {
			"t9", "0", "1", "12345", "abc123", "web",
			"softtekJWT", "unique-token-id-123", "JWTServiceAccessToken", "00000000-0000-0000-0000-000000000000",
		},
		// Neither of the above, but shorter than 16 bytes. 410 and 141 only happen to contain the user's 41.
		idShort: {"2", "17", "410", "141", "s1", "4f1g23a12aa", "1793620800123"},
		// At least 16 bytes that look random.
		idUnique: {
			"6f1c2a9e-1b7d-4c3a-9e21-5b0c7d3e8f41", "41-6f1c2a9e1b7d4c3a", "1541815603606036480", "qzkvhwpxmtrbndlc",
		},
	} {
		for _, id := range ids {
			if got := p.uniqueness(c, String(id)); got != want {
				t.Errorf("uniqueness(%q) = %d, want %d", id, got, want)
			}
		}
	}
}

// Random ids in the usual encodings always count as unique. None may be taken for a placeholder or for the user's id by
// chance, because that changes what a logout revokes.
func TestRandomIDsAreUnique(t *testing.T) {
	p, c := newTable(t, Policy{}).Policy(), claims(t, `{"sub":"7"}`)
	random, b := rand.NewChaCha8([32]byte{}), make([]byte, 16)

	for range 10_000 {
		_, _ = random.Read(b)
		for _, id := range []string{
			hex.EncodeToString(b[:12]), base32.StdEncoding.EncodeToString(b[:15]),
			"sess_" + base64.RawURLEncoding.EncodeToString(b),
			fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:]),
		} {
			if got := p.uniqueness(c, String(id)); got != idUnique {
				t.Errorf("uniqueness(%q) = %d, want idUnique", id, got)
			}
		}
	}
}
