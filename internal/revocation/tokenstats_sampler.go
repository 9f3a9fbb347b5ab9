package revocation

import (
	"math/bits"
	"sync"
	"sync/atomic"
)

// Variety remembers which kinds of tokens have been sampled, so that a sample can take the first of each kind and has
// the rare kinds too. Tokens are of different kinds if one names a user, session, client or tenant, or has iat, and the
// other does not. The zero value is ready, and methods may be called concurrently.
type Variety struct{ wasSampled [maxVarietyKinds]atomic.Bool }

// maxVarietyKinds is the number of kinds that a [Variety] tells apart. It is a power of two.
const maxVarietyKinds = 1 << 10

// First reports whether c is the first token of its kind. For all later ones it costs one atomic load.
func (v *Variety) First(c *Claims) bool {
	return v.firstOfKind(varietyIndex(c))
}

// firstOfKind is [Variety.First] for a result of varietyIndex.
func (v *Variety) firstOfKind(kind int) bool {
	sampled := &v.wasSampled[kind]
	return !sampled.Load() && !sampled.Swap(true)
}

// varietyIndex returns the index of a token's kind in Variety.wasSampled. It is a cheap hash, so two kinds may share an
// index.
func varietyIndex(c *Claims) int {
	bit := func(set bool) int {
		if set {
			return 1
		}
		return 0
	}
	has := func(place int) int { return bit(c.known[place].kind != KindMissing) }

	// Three cheap facts tell most formats of user ids apart: which claim holds the id, whether it is as long as a UUID,
	// and whether it starts with a digit. The factors here and below only spread the results.
	user := &c.known[placeUser]
	format := 7*int(c.fallbackRanks[placeUser]) + 11*bit(len(user.s) == 36) + 3*bit(user.s == "" || user.s[0] <= '9')
	// The magnitude of the lifetime tells long-lived tokens apart. 2^26 ms is about 19 hours.
	format += bits.Len64(uint64(c.exp-c.iat) >> 26)

	// The number of claims and the length of iss tell most issuers apart, and most tokens with an extra claim.
	kind := (format+len(c.others)+5*len(c.known[placeIssuer].s))<<5 | bit(c.hasIAT)<<4 |
		has(placeUser)<<3 | has(placeSession)<<2 | has(placeClient)<<1 | has(placeTenant)
	return kind & (maxVarietyKinds - 1)
}

// Reset forgets the kinds, so that those still in use are sampled again.
func (v *Variety) Reset() {
	for i := range v.wasSampled {
		if v.wasSampled[i].Load() {
			v.wasSampled[i].Store(false)
		}
	}
}

// Sampler takes one token of each kind from the checks of a replica, without allocating, and holds it until the next
// [Sampler.Drain]. The zero value is ready, and methods may be called concurrently.
type Sampler struct {
	kinds Variety

	// mu guards the fields below. They are fixed buffers for copies of the sampled tokens.
	mu          sync.Mutex
	numTokens   int // the number of elements of tokens in use
	numOthers   int // the number of elements of others in use
	tokens      [16]Claims
	actorChains [16]actorChain // actorChains[i] backs tokens[i].chain
	others      [512]claim     // backs tokens[i].others for all i
}

// Offer takes c if it is the first of its kind since the last Drain. The caller may change c afterwards.
func (s *Sampler) Offer(c *Claims) {
	if s.kinds.firstOfKind(varietyIndex(c)) {
		s.store(c)
	}
}

// Kinds returns the kinds of tokens that s has taken since the last Drain. [Table.Clears] uses them to ask for the full
// claims of a token whose kind is not sampled yet.
func (s *Sampler) Kinds() *Variety { return &s.kinds }

// store copies c into the buffers of s, or drops it if they are full.
func (s *Sampler) store(c *Claims) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.numTokens == len(s.tokens) || len(c.others) > len(s.others)-s.numOthers {
		return
	}

	t := &s.tokens[s.numTokens]
	*t = *c
	t.others = append(s.others[s.numOthers:s.numOthers], c.others...)
	if c.chain != nil {
		s.actorChains[s.numTokens] = *c.chain
		t.chain = &s.actorChains[s.numTokens]
	}
	s.numTokens++
	s.numOthers += len(c.others)
}

// Drain adds the tokens that s holds to stats, and forgets them. useOf is [Table.UseOf], and now is in
// Unix milliseconds.
func (s *Sampler) Drain(stats *TokenStats, p *Policy, useOf func(*Claims, int64) Use, now int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range s.numTokens {
		c := s.tokens[i].Copy() // which detaches the actors from the caller's claims
		stats.Add(p, c, useOf(c, now), now)
	}

	clear(s.tokens[:s.numTokens])
	clear(s.actorChains[:s.numTokens])
	clear(s.others[:s.numOthers])
	s.numTokens = 0
	s.numOthers = 0
	s.kinds.Reset()
}
