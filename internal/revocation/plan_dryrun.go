package revocation

import (
	"crypto/rand"
	"slices"
	"sync"
)

// maxSampledClaims is how many claim hashes a [Sample] keeps per check. An array claim takes one per element.
const maxSampledClaims = 24

// Sample remembers recent checks, so that a dry run can tell which of them a revocation would have affected. It keeps
// iat and a keyed hash of each claim's name and value; the key never leaves the Sample. The number of checks bounds its
// memory. Methods may be called concurrently.
type Sample struct {
	keyedState sip // initial SipHash state, with the Sample's own random key

	mu             sync.Mutex
	checks         []sampledCheck // a ring buffer once it is full
	nextWriteIndex int            // the index in checks that the next check is written to
}

// sampledCheck is one remembered check, with its claims as hashes.
type sampledCheck struct {
	checkedAt   int64                    // time of the check, in Unix milliseconds
	issued      int64                    // the token's time of issue in Unix milliseconds, or unknownTime
	status      Status                   // the verdict of the check
	truncated   bool                     // the token had more than maxSampledClaims claims, and the rest were dropped
	claimCount  uint8                    // how many elements of nameHashes and valueHashes are in use
	nameHashes  [maxSampledClaims]uint32 // the hash of each claim's name
	valueHashes [maxSampledClaims]uint64 // the hash of each claim's name and value together
}

// NewSample returns a Sample that keeps the given number of checks.
func NewSample(checks int) *Sample {
	var k Key
	rand.Read(k[:])
	return &Sample{keyedState: newSip(k), checks: make([]sampledCheck, 0, checks)}
}

// Add remembers a check and its verdict. now is in Unix milliseconds. Add allocates nothing. If another goroutine
// is adding a check, it does nothing, because a sample needs only some of them.
func (s *Sample) Add(p *Policy, c *Claims, verdict Status, now int64) {
	if !s.mu.TryLock() {
		return
	}
	defer s.mu.Unlock()

	// Take the next entry of the ring buffer.
	if len(s.checks) < cap(s.checks) {
		s.checks = s.checks[:len(s.checks)+1]
	}
	r := &s.checks[s.nextWriteIndex]
	s.nextWriteIndex++
	if s.nextWriteIndex == cap(s.checks) {
		s.nextWriteIndex = 0
	}

	r.checkedAt = now
	r.issued = p.settings(c.Issuer()).issuedAt(c)
	r.status = verdict
	r.truncated = false
	r.claimCount = 0
	for i := range c.known {
		s.addClaim(r, c, knownClaims[i], c.knownValue(int8(i)))
	}
	for i := range c.others {
		s.addClaim(r, c, c.others[i].name, &c.others[i].value)
	}

	// The claims of an actor count as further values of the token's claims.
	for _, a := range c.actors() {
		a = a.withRoleClaims(p.settings(a.Issuer()))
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
func (s *Sample) addClaim(r *sampledCheck, c *Claims, name string, v *Value) {
	switch v.kind {
	case KindMissing:
	case KindArray:
		for i := range c.elements(v) {
			s.addClaim(r, c, name, &c.elements(v)[i])
		}
	default:
		if r.claimCount == maxSampledClaims {
			r.truncated = true
			return
		}
		r.nameHashes[r.claimCount], r.valueHashes[r.claimCount] = s.hashName(name), s.hashClaim(name, v)
		r.claimCount++
	}
}

// hashName returns the keyed hash of a claim's name.
func (s *Sample) hashName(name string) uint32 {
	n := Value{kind: KindString, s: name}
	return uint32(s.keyedState.hash([]*Value{&n}).Lo)
}

// hashClaim returns the keyed hash of a claim's name and value. Values that no rule can match, such as objects and
// fractions, all hash alike.
func (s *Sample) hashClaim(name string, v *Value) uint64 {
	n := Value{kind: KindString, s: name}
	w := *v
	if w.kind == KindUnusable {
		w = Value{kind: KindUnusable}
	}
	return s.keyedState.hash([]*Value{&n, &w}).Lo
}

// Caught counts the checks of a [Sample] that a revocation would have affected.
type Caught struct {
	Checks  int   // all checks that were looked at
	Since   int64 // time of the oldest, in Unix milliseconds
	Refused int   // active tokens that would have been refused
	Already int   // matching tokens that were refused anyway
	Unclear int   // undecided, because the rule compares a claim other than iat or the claim was not kept
}

// Catch is a dry run: it counts how the revocations of p would have affected the remembered checks. It ignores checks
// from before since, in Unix milliseconds, and those of tokens outside within, which is the grant of a limited caller.
func (s *Sample) Catch(p Plan, within Match, since int64) (c Caught) {
	if len(p.Revocations) == 0 {
		return c
	}

	sampleRules, grant := s.sampleRules(p), s.hashMatch(Revocation{Match: within})
	s.mu.Lock()
	defer s.mu.Unlock()

	for i := range s.checks {
		check := &s.checks[i]
		if check.checkedAt < since {
			continue
		}

		refused, unclear := false, false
		for i := range sampleRules {
			matches, decided := sampleRules[i].wouldRevoke(check)
			refused = refused || matches && decided
			unclear = unclear || !decided
		}
		// A rule also catches other spellings of the grant, such as 7 for "7".
		if !refused && !check.mayHaveClaims(grant) {
			continue
		}

		c.Checks++
		if c.Since == 0 || check.checkedAt < c.Since {
			c.Since = check.checkedAt
		}
		switch {
		case check.status == Revoked && (refused || unclear):
			c.Already++
		case refused:
			c.Refused++
		case unclear:
			c.Unclear++
		}
	}
	return c
}

// sampleRule is a revocation whose claims and exemptions are hashed like the claims in a [Sample].
type sampleRule struct {
	Revocation
	claims           []claimHash   // the claims of the match
	exemptions       [][]claimHash // the claims of each exemption
	comparedNameHash uint32        // hash of the name of the claim that the rule compares
	ambiguous        bool          // the match can fit somebody else's token too, so it decides nothing
}

// sampleRules returns the revocations of a plan that can revoke a token, each with its exemptions.
func (s *Sample) sampleRules(p Plan) (list []sampleRule) {
	var exemptions [][]claimHash // in a plan, the exemptions come right before their cutoff
	for _, r := range p.Revocations {
		if r.IsPart() {
			continue
		}
		if r.Class == ClassKeep {
			exemptions = append(exemptions, s.hashMatch(r))
			continue
		}
		if r.Class.Revokes() {
			list = append(list, sampleRule{
				r, s.hashMatch(r), exemptions, s.hashName(r.Shape.Compared), hasAmbiguousClaim(r.Shape.Names),
			})
		}
		exemptions = nil
	}
	return list
}

// wouldRevoke reports whether the rule would have revoked the token of check. decided is false if the sample does not
// have enough information to tell.
func (rule *sampleRule) wouldRevoke(check *sampledCheck) (matches, decided bool) {
	matches, decided = check.hasClaims(rule.claims)
	comparesIssueTime := rule.Class == ClassIssuedBefore || rule.Class == ClassBlock && rule.ambiguous
	switch {
	case decided && !matches:
		return false, true
	case comparesIssueTime && check.issued >= rule.Value && (decided || check.truncated):
		// The token is too new for the rule. That does not help if a claim is an object or a fraction, which makes it
		// Unknown at any age.
		return false, true
	case rule.Class == ClassBelow:
		// A hash cannot be compared with a threshold. Only a token without the claim is known to be revoked.
		decided = decided && !check.truncated &&
			!slices.Contains(check.nameHashes[:check.claimCount], rule.comparedNameHash)
	}

	for _, exemption := range rule.exemptions {
		if exempt, known := check.hasClaims(exemption); exempt {
			return false, decided
		} else if !known {
			decided = false
		}
	}
	return matches, decided && !rule.ambiguous
}

// claimHash has the hashes for one claim of a match: of its name, of its value, and of the placeholder for values that
// no rule can match (objects, fractions).
type claimHash struct {
	name            uint32
	value, unusable uint64
}

// hashMatch returns the hashes of the claims in r's match.
func (s *Sample) hashMatch(r Revocation) []claimHash {
	hashes := make([]claimHash, len(r.Match.claims))
	for i := range r.Match.claims {
		c := &r.Match.claims[i]
		hashes[i] = claimHash{s.hashName(c.name), s.hashClaim(c.name, &c.value), s.hashClaim(c.name, &unusableValue)}
	}
	return hashes
}

// hasClaims reports whether the token had all claims of a rule, with the same values. decided is false if the sample
// does not have enough information to tell.
func (check *sampledCheck) hasClaims(rule []claimHash) (matches, decided bool) {
	matches, decided = true, true
	for _, want := range rule {
		switch {
		case slices.Contains(check.valueHashes[:check.claimCount], want.value):
		case check.truncated || slices.Contains(check.valueHashes[:check.claimCount], want.unusable):
			matches, decided = false, false
		case slices.Contains(check.nameHashes[:check.claimCount], want.name):
			matches = false // keep looking: another claim may still make the result undecided
		default:
			return false, true // a token without the claim cannot match
		}
	}
	return matches, decided
}

// mayHaveClaims reports whether the token had all claims of a grant, or the sample cannot tell. A claim that was kept
// whole with another value decides that it had not, so that other tenants' large tokens are not counted.
func (check *sampledCheck) mayHaveClaims(grant []claimHash) bool {
	names, values := check.nameHashes[:check.claimCount], check.valueHashes[:check.claimCount]
	return !slices.ContainsFunc(grant, func(want claimHash) bool {
		dropped := check.truncated && (!slices.Contains(names, want.name) || names[len(names)-1] == want.name)
		return !dropped && !slices.Contains(values, want.value) && !slices.Contains(values, want.unusable)
	})
}
