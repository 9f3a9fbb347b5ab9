package revocation

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
	"unsafe"

	"github.com/dchest/siphash"
)

// Each implementation of lanes.hash that this machine supports (Go, AVX2, AVX-512) computes the same 128 bits as an
// independent SipHash library, for each of the ids that it hashes side by side.
func TestLanesHashLikeReferenceSipHash(t *testing.T) {
	compareKernels(t, make([]byte, 2*MaxValueBytes))
}

// compareKernels fills memory with random bytes, hashes strings from its start, end and middle with every kernel, and
// compares the results with those of github.com/dchest/siphash.
func compareKernels(t *testing.T, memory []byte) {
	t.Logf("%d kernels", bestKernel()+1)
	r := rand.New(rand.NewPCG(1, uint64(len(memory))))
	for i := range memory {
		memory[i] = byte(r.Uint32())
	}

	// encode gives the bytes that are hashed for a string: its type, its length in two bytes, and its text.
	encode := func(s string) string { return string([]byte{1, byte(len(s) >> 8), byte(len(s))}) + s }

	for round := range 40_000 {
		// The kernels have separate paths for lanes of equal length, and of equal alignment.
		sameLength := round&1 == 0
		sameAlignment := round&2 == 0
		longest := []int{48, MaxValueBytes}[round>>2&1]

		// Take the token's sub, jti and sid from memory.
		var c Claims
		n, iss := 1+r.IntN(longest), strings.Repeat("i", r.IntN(24))
		for place := placeUser; place <= placeSession; place++ {
			if !sameLength {
				n = 1 + r.IntN(longest)
			}
			at := []int{0, len(memory) - n, r.IntN(len(memory) - n)}[r.IntN(3)]
			c.known[place] = Value{kind: KindString, s: unsafe.String(&memory[at], n)}
		}

		// Make one to four steps with random keys. The length of the issuer decides the alignment of the id.
		steps := make([]step, 1+r.IntN(laneCount))
		var want [laneCount]Fingerprint
		for i := range steps {
			if !sameAlignment {
				iss = strings.Repeat("i", r.IntN(24))
			}
			key, place := byte(r.Uint32()), int8(placeUser+r.IntN(3))
			start := newSip(Key{key}).afterAbsorbing([16]byte{}).asPrefix()
			steps[i] = step{
				prefix: start.with(new(String(iss))), soleClaimPlace: place,
				tweak: Fingerprint{Hi: r.Uint64()},
			}
			message := append(make([]byte, 16), encode(iss)+encode(c.known[place].s)...)
			want[i].Hi, want[i].Lo = siphash.Hash128(uint64(key), 0, message)
		}

		var l lanes
		l.assign(steps)
		for l.kernel = range bestKernel() + 1 {
			var h laneHashes
			l.hash(&c, &h)
			for i := range steps {
				got := Fingerprint{h.high(&steps[i]), h.low(&steps[i])}
				if got != want[i] || h.hashed>>i&1 == 0 {
					t.Fatalf("round %d, kernel %d: hash in lane %d = %x (hashed lanes %04b), want %x",
						round, l.kernel, i, got, h.hashed, want[i])
				}
			}
		}
	}
}

// checkWithoutLanes checks c with the generic steps, which have no lanes.
func checkWithoutLanes(t *Table, c *Claims) Verdict {
	var p Pending
	v := t.snapshot.Load()
	t.begin(v, &v.byIssuer.generic, c, summaryNow, &p)
	return p.End()
}

// Hashing a token's ids side by side (in lanes) changes no verdict: for random tokens and revocations, Check and Begin
// agree with a check that hashes one by one, under every kernel. A Summary reports a token as Active only if that
// check does.
func TestLanesChangeNoVerdict(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	seen := map[string]int{} // counts the combinations of status and number of lanes
	var reused Pending
	for round := range 100 {
		// Vary the policy, and the length of the issuer, which decides how the ids are aligned in the hash.
		table := newTable(t, Policy{Together: round%2 == 0, Default: Settings{AgesOut: round%3 == 0}})
		iss := strings.Repeat("i", 1+r.IntN(8))
		for i := range 300 {
			// Summarize a random token. Sometimes write a revocation afterwards, which the summary must notice.
			text := randomPayload(r, iss)
			s := summarizedToken{Table: table, claims: claims(t, text)}
			s.sampled.First(s.claims)
			table.Summarize(s.claims, summaryNow, &s.summary)
			if i%25 == 24 {
				write(t, table, randomRequest(t, r, iss), summaryNow)
			}

			// Get the expected verdict, and compare the summary with it.
			want := checkWithoutLanes(table, s.claims)
			l := &table.snapshot.Load().stepsFor(s.claims).lanes
			seen[fmt.Sprint(want.Status, " with lanes: ", l.n)]++
			if s.clears(0) && want.Status != Active {
				t.Fatalf("Clears(%s) = true, want false because the verdict is %v", text, want)
			}

			// Force each kernel in turn on the table's own lanes.
			for l.kernel = range bestKernel() + 1 {
				table.Begin(s.claims, summaryNow, &reused)
				got, split := table.Check(s.claims, summaryNow), reused.End()
				if got != want || split != want {
					t.Fatalf("kernel %d, %s: Check = %v, Begin and End = %v, want %v", l.kernel, text, got, split, want)
				}
			}
		}
	}

	// Each of the three statuses must have occurred with each number of lanes, from none to all.
	if len(seen) != 3*(laneCount+1) {
		t.Errorf("cases that occurred = %v, want %d different ones", seen, 3*(laneCount+1))
	}
}

// idClaims are the claims that the random tokens and revocations name. sub is listed twice to make it more frequent.
var idClaims = []string{"jti", "sid", "sub", "sub", "tenant_id"}

// randomID returns one of eight ids, from 2 to 51 bytes long, so that tokens and revocations often have the same one.
func randomID(r *rand.Rand) string {
	n := r.IntN(8)
	return fmt.Sprint("v", n, strings.Repeat("x", n*n))
}

// randomRequest returns a deny, cutoff, block or unblock for one of idClaims, with or without the issuer iss.
func randomRequest(t *testing.T, r *rand.Rand, iss string) Request {
	name := idClaims[r.IntN(len(idClaims))]
	text := name + "=" + randomID(r)
	req := Request{Match: match(t, []string{name + ":=7", text, text, "iss=" + iss + "," + text}[min(3, r.IntN(8))])}
	switch n := r.IntN(6); {
	case name == "jti" || name == "sid":
		req.ExpiresAt = summaryNow + ms(48*time.Hour)
	case n == 0:
		req.Action = Block
	case n == 1:
		req.Action = Unblock
	default:
		req.IssuedBefore = summaryNow - 500*r.Int64N(10)
	}
	return req
}

// randomPayload returns the JSON payload of a token with random idClaims. Most tokens are ordinary. Some have a claim
// of another kind, an actor, no iat, another issuer, or have long expired.
func randomPayload(r *rand.Rand, iss string) string {
	m := map[string]any{"iss": iss, "iat": float64(summaryNow-250*r.Int64N(20)) / 1000, "exp": summaryNow/1000 + 3600}
	for _, name := range idClaims {
		id := randomID(r)
		m[name] = []any{nil, true, 7, []string{randomID(r), id}, map[string]any{"id": id}, id}[min(5, r.IntN(30))]
	}

	switch r.IntN(30) {
	case 0:
		m["act"] = map[string]any{"sub": randomID(r)}
	case 1:
		delete(m, "iat")
	case 2:
		m["iss"] = []any{nil, "other", 5}[r.IntN(3)]
	case 3:
		m["exp"] = summaryNow/1000 - 86400
	}

	text, _ := json.Marshal(m)
	return string(text)
}
