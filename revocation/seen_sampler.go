package revocation

import (
	"math/bits"
	"sync"
	"sync/atomic"
)

// Variety recognizes the first token of each kind, so that a sample has the rare kinds too. Tokens are of different
// kinds if one names a user, session, client or tenant, or has iat, and the other does not. The zero value is ready,
// and methods may be called concurrently. For revokd's own packages only.
type Variety struct{ met [tokenKinds]atomic.Bool }

const tokenKinds = 1 << 10

// First reports whether c is the first token of its kind. For all later ones it costs one atomic load.
func (v *Variety) First(c *Claims) bool {
	return v.first(kindOf(c))
}

func (v *Variety) first(kind int) bool {
	met := &v.met[kind]
	return !met.Load() && !met.Swap(true)
}

// kindOf returns the index of a token's kind in Variety.met.
func kindOf(c *Claims) int {
	bit := func(set bool) int {
		if set {
			return 1
		}
		return 0
	}
	has := func(place int) int { return bit(c.known[place].kind != KindMissing) }
	// The user's claim and the first byte of the id cheaply tell most formats apart.
	user := &c.known[placeUser]
	format := 7*int(c.ranks[placeUser]) + 11*bit(len(user.s) == 36) + 3*bit(user.s == "" || user.s[0] <= '9')
	format += bits.Len64(uint64(c.exp-c.iat) >> 26) // and so does the magnitude of a lifetime of days or more
	// The claim count and the issuer's length cheaply tell most issuers apart, and most tokens with an extra claim.
	kind := (format+len(c.others)+5*len(c.known[placeIssuer].s))<<5 | bit(c.hasIAT)<<4 |
		has(placeUser)<<3 | has(placeSession)<<2 | has(placeClient)<<1 | has(placeTenant)
	return kind & (tokenKinds - 1)
}

// Reset forgets the kinds, so that those still in use are sampled again.
func (v *Variety) Reset() {
	for i := range v.met {
		if v.met[i].Load() {
			v.met[i].Store(false)
		}
	}
}

// Sampler takes one token of each kind from the checks of a replica, without allocating, and holds it until the next
// [Sampler.Drain]. The zero value is ready, and methods may be called concurrently. For revokd's own packages only.
type Sampler struct {
	kinds Variety

	mu     sync.Mutex
	held   int // elements of tokens in use
	used   int // elements of others in use
	tokens [16]Claims
	chains [16]chain
	others [512]claim
}

// Offer takes c if it is the first of its kind since the last Drain. The caller may change c afterwards.
func (s *Sampler) Offer(c *Claims) {
	if s.kinds.first(kindOf(c)) {
		s.take(c)
	}
}

// Kinds returns the kinds of tokens that s has taken since the last Drain, for [Table.Clears].
func (s *Sampler) Kinds() *Variety { return &s.kinds }

func (s *Sampler) take(c *Claims) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.held == len(s.tokens) || len(c.others) > len(s.others)-s.used {
		return
	}
	t := &s.tokens[s.held]
	*t = *c
	t.others = append(s.others[s.used:s.used], c.others...)
	if c.chain != nil {
		s.chains[s.held] = *c.chain
		t.chain = &s.chains[s.held]
	}
	s.held, s.used = s.held+1, s.used+len(c.others)
}

// Drain adds the tokens that s holds to seen, and forgets them. now is in Unix milliseconds.
func (s *Sampler) Drain(seen *Seen, p *Policy, now int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range s.held {
		seen.Add(p, s.tokens[i].Copy(), now) // Copy detaches the actors from the caller's claims
	}
	clear(s.tokens[:s.held])
	clear(s.chains[:s.held])
	clear(s.others[:s.used])
	s.held, s.used = 0, 0
	s.kinds.Reset()
}
