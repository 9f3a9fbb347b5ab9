package revocation

import (
	"crypto/rand"
	"slices"
	"sync"
)

// Limits of a [Sample].
const (
	sampleClaims = 24  // claim hashes kept per check; an array claim takes one per element
	sampleSize   = 512 // most bytes that one check takes; a test enforces it
)

// Sample remembers recent checks, so that a dry run can tell which of them a revocation would have affected. It keeps
// iat and a keyed hash of each claim's name and value; the key never leaves the Sample. The number of checks bounds its
// memory. Methods may be called concurrently. For revokd's own packages only.
type Sample struct {
	start sip // the PRF with the secret key

	mu   sync.Mutex
	rows []sampled // a ring buffer once it is full
	next int
}

// sampled is one remembered check, with its claims as hashes.
type sampled struct {
	at     int64 // Unix milliseconds
	issued int64 // unknownTime if the time is unknown
	status Status
	cut    bool // the check had more claims than are kept
	n      uint8
	names  [sampleClaims]uint32
	values [sampleClaims]uint64
}

// NewSample returns a Sample that keeps the given number of checks. For revokd's own packages only.
func NewSample(checks int) *Sample {
	var k Key
	rand.Read(k[:])
	return &Sample{start: newSip(k), rows: make([]sampled, 0, checks)}
}

// Add is [Sample.AddFor] for tokens whose time of issue is their iat.
func (s *Sample) Add(c *Claims, verdict Status, now int64) { s.AddFor(new(Policy), c, verdict, now) }

// AddFor remembers a check and its verdict. now is in Unix milliseconds. AddFor allocates nothing. If another goroutine
// is adding a check, it does nothing, because a sample needs only some of them.
func (s *Sample) AddFor(p *Policy, c *Claims, verdict Status, now int64) {
	if !s.mu.TryLock() {
		return
	}
	defer s.mu.Unlock()
	if len(s.rows) < cap(s.rows) {
		s.rows = s.rows[:len(s.rows)+1]
	}
	r := &s.rows[s.next]
	s.next++
	if s.next == cap(s.rows) {
		s.next = 0
	}
	r.at, r.issued, r.status, r.cut, r.n = now, p.settings(c.Issuer()).issued(c), verdict, false, 0
	for i := range c.known {
		s.addClaim(r, c, knownClaims[i], c.at(int8(i)))
	}
	for i := range c.others {
		s.addClaim(r, c, c.others[i].name, &c.others[i].value)
	}
	for _, a := range c.actors() { // an actor's claims count as further values of the token's claims
		a = a.under(p.settings(a.Issuer()))
		for i := range a.known {
			if a.known[i] != c.known[i] {
				s.addClaim(r, a, knownClaims[i], &a.known[i])
			}
		}
		for i := range a.others {
			s.addClaim(r, a, a.others[i].name, &a.others[i].value)
		}
	}
}

// addClaim adds the hash of a claim to r, or one hash for each element of an array.
func (s *Sample) addClaim(r *sampled, c *Claims, name string, v *Value) {
	switch v.kind {
	case KindMissing:
	case KindArray:
		for i := range c.elements(v) {
			s.addClaim(r, c, name, &c.elements(v)[i])
		}
	default:
		if r.n == sampleClaims {
			r.cut = true
			return
		}
		r.names[r.n], r.values[r.n] = s.name(name), s.value(name, v)
		r.n++
	}
}

func (s *Sample) name(name string) uint32 {
	n := Value{kind: KindString, s: name}
	return uint32(s.start.hash([]*Value{&n}).Lo)
}

// value hashes a claim's name and value. Values that no rule can match, such as objects and fractions, all hash alike.
func (s *Sample) value(name string, v *Value) uint64 {
	n, w := Value{kind: KindString, s: name}, *v
	if w.kind == KindUnusable {
		w = Value{kind: KindUnusable}
	}
	return s.start.hash([]*Value{&n, &w}).Lo
}

// Caught counts the checks of a [Sample] that a revocation would have affected. For revokd's own packages only.
type Caught struct {
	Checks  int   // all checks that were looked at
	Since   int64 // time of the oldest, in Unix milliseconds
	Refused int   // active tokens that would have been refused
	Already int   // matching tokens that were refused anyway
	Unclear int   // undecided, because the rule compares a claim other than iat or the claim was not kept
}

// Catch is a dry run: it counts how the revocations of a plan would have affected the checks since a time in Unix
// milliseconds.
func (s *Sample) Catch(p Plan, since int64) (c Caught) {
	if len(p.Revocations) == 0 {
		return c
	}
	sampleRules := s.sampleRules(p)
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range s.rows {
		r := &s.rows[i]
		if r.at < since {
			continue
		}
		c.Checks++
		if c.Since == 0 || r.at < c.Since {
			c.Since = r.at
		}
		refused, unclear := false, false
		for i := range sampleRules {
			matches, clear := sampleRules[i].catches(r)
			refused, unclear = refused || matches && clear, unclear || !clear
		}
		switch {
		case r.status == Revoked && (refused || unclear):
			c.Already++
		case refused:
			c.Refused++
		case unclear:
			c.Unclear++
		}
	}
	return c
}

// sampleRule is a revocation with its claims and its keeps (exemptions) hashed like those in a [Sample].
type sampleRule struct {
	Revocation
	rule      []claimHash
	keeps     [][]claimHash
	compared  uint32
	ambiguous bool
}

// sampleRules returns the revocations of a plan that can revoke a token, each with its keeps.
func (s *Sample) sampleRules(p Plan) (list []sampleRule) {
	var keeps [][]claimHash
	for _, r := range p.Revocations {
		if r.IsPart() {
			continue
		}
		if r.Class == ClassKeep {
			keeps = append(keeps, s.rule(r))
			continue
		}
		if r.Class.Revokes() {
			list = append(list, sampleRule{r, s.rule(r), keeps, s.name(r.Shape.Compared), ambiguous(r.Shape.Names)})
		}
		keeps = nil
	}
	return list
}

// catches reports whether a revocation would have affected a check. clear is false if that is undecided.
func (n *sampleRule) catches(r *sampled) (matches, clear bool) {
	matches, clear = r.match(n.rule)
	byTime := n.Class == ClassIssuedBefore || n.Class == ClassBlock && n.ambiguous
	switch {
	case clear && !matches:
		return false, true
	case byTime && r.issued >= n.Value && (clear || r.cut):
		return false, true // too new for the rule; but an object or fraction claim is Unknown at any age
	case n.Class == ClassBelow:
		clear = clear && !r.cut && !slices.Contains(r.names[:r.n], n.compared) // a token without the claim is revoked
	}
	for _, k := range n.keeps {
		if kept, known := r.match(k); kept {
			return false, clear
		} else if !known {
			clear = false
		}
	}
	return matches, clear && !n.ambiguous
}

// claimHash has the hashes for one claim of a match: of its name, of its value, and of the placeholder for values that
// no rule can match (objects, fractions).
type claimHash struct {
	name            uint32
	value, unusable uint64
}

func (s *Sample) rule(r Revocation) []claimHash {
	prints := make([]claimHash, len(r.Match.claims))
	for i := range r.Match.claims {
		c := &r.Match.claims[i]
		prints[i] = claimHash{s.name(c.name), s.value(c.name, &c.value), s.value(c.name, &unusable)}
	}
	return prints
}

// match reports whether a check had all claims of a rule. clear is false if that is undecided.
func (r *sampled) match(rule []claimHash) (matches, clear bool) {
	matches, clear = true, true
	for _, p := range rule {
		switch {
		case slices.Contains(r.values[:r.n], p.value):
		case r.cut || slices.Contains(r.values[:r.n], p.unusable):
			matches, clear = false, false
		case slices.Contains(r.names[:r.n], p.name):
			matches = false // keep looking: another claim may still make the result undecided
		default:
			return false, true // a token without the claim cannot match
		}
	}
	return matches, clear
}
