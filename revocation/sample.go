package revocation

import (
	"crypto/rand"
	"slices"
	"sync"
)

// Limits of a [Sample].
const (
	sampleClaims = 24  // hashes kept for a check; an array has one for each element
	sampleSize   = 512 // the largest size of a check; a test checks it
)

// Sample remembers recent checks, so that it can tell which of them a revocation would have affected. For each claim it keeps a hash of the name and value, and
// it keeps iat. The hashes have a secret key that never leaves the Sample. The number of checks limits its memory. Methods may be called concurrently.
type Sample struct {
	start sip // the PRF with the secret key

	mu   sync.Mutex
	rows []sampled // a ring buffer once it is full
	next int
}

// sampled is one check.
type sampled struct {
	at     int64 // Unix milliseconds
	issued int64 // unknownTime if the time is unknown
	status Status
	cut    bool // the check had more claims than are kept
	n      uint8
	names  [sampleClaims]uint32
	values [sampleClaims]uint64
}

// NewSample returns a Sample that keeps the given number of checks.
func NewSample(checks int) *Sample {
	var k Key
	rand.Read(k[:])
	return &Sample{start: newSip(k), rows: make([]sampled, 0, checks)}
}

// Add is [Sample.AddFor] for tokens whose time of issue is their iat.
func (s *Sample) Add(c *Claims, verdict Status, now int64) { s.AddFor(new(Policy), c, verdict, now) }

// AddFor remembers a check and its verdict. now is in Unix milliseconds. AddFor allocates nothing. If another goroutine is adding a check, it does nothing,
// because a sample needs only some of them.
func (s *Sample) AddFor(p *Policy, c *Claims, verdict Status, now int64) {
	if !s.mu.TryLock() {
		return
	}
	defer s.mu.Unlock()
	if len(s.rows) < cap(s.rows) {
		s.rows = s.rows[:len(s.rows)+1]
	}
	r := &s.rows[s.next]
	if s.next++; s.next == cap(s.rows) {
		s.next = 0
	}
	r.at, r.issued, r.status, r.cut, r.n = now, p.settings(c.Issuer()).issued(c), verdict, false, 0
	for i := range c.known {
		s.print(r, c, knownClaims[i], c.at(int8(i)))
	}
	for i := range c.others {
		s.print(r, c, c.others[i].name, &c.others[i].value)
	}
	for _, a := range c.actors() { // their claims count as further values of those of the token
		a = a.under(p.settings(a.Issuer()))
		for i := range a.known {
			if a.known[i] != c.known[i] {
				s.print(r, a, knownClaims[i], &a.known[i])
			}
		}
		for i := range a.others {
			s.print(r, a, a.others[i].name, &a.others[i].value)
		}
	}
}

// print adds the hash of a claim to a check.
func (s *Sample) print(r *sampled, c *Claims, name string, v *Value) {
	switch v.kind {
	case KindMissing:
	case KindArray:
		for i := range c.elements(v) {
			s.print(r, c, name, &c.elements(v)[i])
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

// value hashes a name with a value. All values that cannot be compared have the same hash.
func (s *Sample) value(name string, v *Value) uint64 {
	n, w := Value{kind: KindString, s: name}, *v
	if w.kind == KindUnusable {
		w = Value{kind: KindUnusable}
	}
	return s.start.hash([]*Value{&n, &w}).Lo
}

// Caught counts the checks of a [Sample] that a revocation would have affected.
type Caught struct {
	Checks  int   // all checks that were looked at
	Since   int64 // time of the oldest, in Unix milliseconds
	Refused int   // active tokens that would have been refused
	Already int   // matching tokens that were refused anyway
	Unclear int   // undecided, because the rule compares a claim other than iat or the claim was not kept
}

// Catch says how the revocations of a plan would have affected the checks since a time in Unix milliseconds.
func (s *Sample) Catch(p Plan, since int64) (c Caught) {
	if len(p.Revocations) == 0 {
		return c
	}
	nets := s.nets(p)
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
		for i := range nets {
			matches, clear := nets[i].catches(r)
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

// net is a revocation in the terms of a [Sample].
type net struct {
	Revocation
	rule     []claimPrint
	keeps    [][]claimPrint
	compared uint32
	unsure   bool
}

// nets returns the revocations of a plan that can affect a token, each with its keeps.
func (s *Sample) nets(p Plan) (list []net) {
	var keeps [][]claimPrint
	for _, r := range p.Revocations {
		if r.IsPart() {
			continue
		}
		if r.Class == ClassKeep {
			keeps = append(keeps, s.rule(r))
			continue
		}
		if r.Class.Revokes() {
			list = append(list, net{r, s.rule(r), keeps, s.name(r.Shape.Compared), unsure(r.Shape.Names)})
		}
		keeps = nil
	}
	return list
}

// catches reports whether a revocation would have affected a check. clear is false if that is undecided.
func (n *net) catches(r *sampled) (matches, clear bool) {
	matches, clear = r.match(n.rule)
	byTime := n.Class == ClassIssuedBefore || n.Class == ClassBlock && n.unsure
	switch {
	case clear && !matches:
		return false, true
	case byTime && r.issued >= n.Value && (clear || r.cut):
		return false, true // without a comparable claim the token is Unknown, whenever it was issued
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
	return matches, clear && !n.unsure
}

// claimPrint has the hashes for a claim of a match: its name, its value, and a value that cannot be compared.
type claimPrint struct {
	name            uint32
	value, unusable uint64
}

func (s *Sample) rule(r Revocation) []claimPrint {
	prints := make([]claimPrint, len(r.Match.claims))
	for i := range r.Match.claims {
		c := &r.Match.claims[i]
		prints[i] = claimPrint{s.name(c.name), s.value(c.name, &c.value), s.value(c.name, &unusable)}
	}
	return prints
}

// match reports whether a check had all claims of a rule. clear is false if that is undecided.
func (r *sampled) match(rule []claimPrint) (matches, clear bool) {
	matches, clear = true, true
	for _, p := range rule {
		switch {
		case slices.Contains(r.values[:r.n], p.value):
		case r.cut || slices.Contains(r.values[:r.n], p.unusable):
			matches, clear = false, false
		case slices.Contains(r.names[:r.n], p.name):
			matches = false // goes on, because another claim may not be comparable
		default:
			return false, true // a token without the claim cannot match
		}
	}
	return matches, clear
}
