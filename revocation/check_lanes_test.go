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

// Each kernel of this machine gives all 128 bits of an independent SipHash, in every lane.
func TestLanesHash(t *testing.T) { compareKernels(t, make([]byte, 2*MaxValueBytes)) }

// compareKernels hashes strings from the start, the end and the middle of memory.
func compareKernels(t *testing.T, memory []byte) {
	t.Logf("%d kernels", bestKernel()+1)
	r := rand.New(rand.NewPCG(1, uint64(len(memory))))
	for i := range memory {
		memory[i] = byte(r.Uint32())
	}
	encode := func(s string) string { return string([]byte{1, byte(len(s) >> 8), byte(len(s))}) + s }
	for round := range 40_000 {
		// The kernels have separate paths for lanes of equal length, and of equal alignment.
		sameLength, sameAlignment, longest := round&1 == 0, round&2 == 0, []int{48, MaxValueBytes}[round>>2&1]
		var c Claims
		n, iss := 1+r.IntN(longest), strings.Repeat("i", r.IntN(24))
		for place := placeUser; place <= placeSession; place++ {
			if !sameLength {
				n = 1 + r.IntN(longest)
			}
			at := []int{0, len(memory) - n, r.IntN(len(memory) - n)}[r.IntN(3)]
			c.known[place] = Value{kind: KindString, s: unsafe.String(&memory[at], n)}
		}
		steps := make([]step, 1+r.IntN(laneCount))
		var want [laneCount]Fingerprint
		for i := range steps {
			if !sameAlignment {
				iss = strings.Repeat("i", r.IntN(24))
			}
			key, place := byte(r.Uint32()), int8(placeUser+r.IntN(3))
			start := newSip(Key{key}).after([16]byte{}).asPrefix()
			steps[i] = step{prefix: start.with(new(String(iss))), only: place, tweak: Fingerprint{Hi: r.Uint64()}}
			message := append(make([]byte, 16), encode(iss)+encode(c.known[place].s)...)
			want[i].Hi, want[i].Lo = siphash.Hash128(uint64(key), 0, message)
		}
		var l lanes
		l.assign(steps)
		for l.kernel = range bestKernel() + 1 {
			var h laneHashes
			l.hash(&c, &h)
			for i := range steps {
				if got := (Fingerprint{h.high(&steps[i]), h.low(&steps[i])}); got != want[i] || h.hashed>>i&1 == 0 {
					t.Fatalf("round %d, kernel %d, lane %d: %x, want %x", round, l.kernel, i, got, want[i])
				}
			}
		}
	}
}

// checkWithoutLanes takes the common route, which has none.
func checkWithoutLanes(t *Table, c *Claims) Verdict {
	var p Pending
	v := t.snapshot.Load()
	t.begin(v, &v.byIssuer.common, c, summaryNow, &p)
	return p.End()
}

// Each kernel gives the verdicts of the general path, and a summary clears only the tokens that are active by it.
func TestLanesVerdicts(t *testing.T) {
	r, seen := rand.New(rand.NewPCG(3, 4)), map[string]int{}
	var reused Pending
	for round := range 100 {
		table := newTable(t, Policy{Together: round%2 == 0, Default: Settings{AgesOut: round%3 == 0}})
		iss := strings.Repeat("i", 1+r.IntN(8))
		for i := range 300 {
			text := randomPayload(r, iss)
			s := summarized{Table: table, claims: claims(t, text)}
			s.sampled.First(s.claims)
			table.Summarize(s.claims, summaryNow, &s.summary)
			if i%25 == 24 {
				write(t, table, randomRequest(t, r, iss), summaryNow)
			}
			want, l := checkWithoutLanes(table, s.claims), &table.snapshot.Load().stepsFor(s.claims).lanes
			seen[fmt.Sprint(want.Status, " with lanes: ", l.n)]++
			if s.clears(0) && want.Status != Active {
				t.Fatalf("%s is cleared, but %v", text, want)
			}
			for l.kernel = range bestKernel() + 1 {
				table.Begin(s.claims, summaryNow, &reused)
				if got, split := table.Check(s.claims, summaryNow), reused.End(); got != want || split != want {
					t.Fatalf("kernel %d, %s: %v, and with Begin %v, want %v", l.kernel, text, got, split, want)
				}
			}
		}
	}
	if len(seen) != 3*(laneCount+1) {
		t.Errorf("some cases did not occur: %v", seen)
	}
}

var idClaims = []string{"jti", "sid", "sub", "sub", "tenant_id"}

func randomID(r *rand.Rand) string {
	n := r.IntN(8)
	return fmt.Sprint("v", n, strings.Repeat("x", n*n))
}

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
