package revocation

import (
	"cmp"
	"encoding/json"
	"iter"
	"slices"
	"strings"
	"sync"
	"time"
)

// A [TokenStats] tracks at most maxStatsIssuers issuers, and maxStatsNames claim names in each list of an issuer. It
// ignores further ones.
const (
	maxStatsIssuers = 32
	maxStatsNames   = 64
)

// TokenStats collects statistics of verified tokens: for each issuer of the policy the names of their claims, the
// format of the ids, and whether the tokens have iat. It keeps no values. Nodes need it because a revocation
// by a claim that no token has would succeed without any effect.
//
// A write that may miss its tokens, or may reject the next login, gets a [Note]. TokenStats is only a sample, so it
// takes more to fail one: see [Table.Witness], [TokenStats.Lacking], [TokenStats.Misprinted] and [Outlook].
//
// Methods may be called concurrently.
type TokenStats struct {
	// OnCutShort is called with a warning when a lifetime setting ends tokens before their exp, at most twice a day for
	// each issuer. It must be set before the first use, and must not call methods of the TokenStats. It may be nil.
	OnCutShort func(warning string)

	mu         sync.Mutex
	issuers    map[string]*issuerStats // by [Policy.statsKey]
	recent     recentTokens            // filled only by [Table.Remember]
	needsSave  bool                    // there is something new to save since the last Marshal
	version    uint64                  // see [TokenStats.Version]
	hasNewKind bool                    // an issuer has gained a further [tokenKind] since the last Marshal
}

// issuerStats describes the tokens of one issuer. Its exported fields are stored and sent as JSON, so their names must
// not change.
type issuerStats struct {
	Names           []string            // the claims seen that this package knows, such as sub or user_id; sorted
	Forms           map[string]idFormat // by claim: the id formats of users, sessions, clients, tenants and tokens
	otherNames      []string            // all other claims, sorted; not saved, because anybody can invent such names
	otherNamesValid bool                // a token has arrived since the process started, so otherNames is meaningful
	Dated           bool                // some tokens have iat
	Floats          bool                // some claim was a string holding a float that may have lost digits
	Undated         time.Duration       // the longest remaining lifetime of a token without iat; 0 if there was none

	Rounded   bool // some user ids are floats of at least 2^53, which may have lost digits
	Unrounded bool // some user ids are not such floats

	Typed issuerSet `json:",omitempty"` // the issuers whose refresh tokens say what they are

	Users    userStats   `json:",omitzero"`
	Rounding rounding    `json:",omitzero"`
	Kinds    []tokenKind `json:",omitempty"` // the kinds of tokens that people use, sorted by Until

	Roles        [len(rolePlaces)]roleStats // the claims that name the user, session, client and tenant
	UndatedUntil int64                      // by this time the tokens without iat have expired, in Unix milliseconds

	// CutAge is the age at which a lifetime setting ends some tokens before their exp, and CutSeen is the Unix time at
	// which such a token was seen. Both are in milliseconds.
	CutAge, CutSeen int64 `json:",omitempty"`

	// integerClaims are the claims that had a whole number in every token since the process started. It is nil before
	// the first token.
	integerClaims []string
}

// NewTokenStats returns an empty TokenStats.
func NewTokenStats() *TokenStats { return &TokenStats{issuers: map[string]*issuerStats{}} }

// Use is a set of facts on how a token was presented. It is usually empty for a check.
type Use uint8

// The elements of a [Use].
const (
	AsRefresh Use = 1 << iota // as a refresh token, even if its claims do not say that it is one
	postdated                 // see [Table.UseOf]
)

// Add records a token with a valid signature, and its actors. now is the wall clock in Unix milliseconds.
func (s *TokenStats) Add(p *Policy, c *Claims, use Use, now int64) {
	s.add(p, c, use, now, func(*issuerStats, tokenKind) {})
}

// add is [TokenStats.Add]. If c is a person's token, it calls ofKind with s.mu held.
func (s *TokenStats) add(p *Policy, c *Claims, use Use, now int64, ofKind func(*issuerStats, tokenKind)) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if t := s.addClaims(p, c); t != nil {
		s.recordRoles(t, c)
		s.recordTimes(t, p, c, now)
		if IsRefresh(c) {
			s.addTyped(t, issuerSetOf(c.Issuer()))
		}
		s.narrowIntegerClaims(t, func(claim string) bool {
			_, ok := c.Lookup(claim).Version()
			return ok
		})
		if k := s.recordKind(t, p, c, use, now); k.IDs != nil {
			ofKind(t, k)
		}
	}

	// An actor counts for its own issuer, which may differ from that of the token.
	for _, a := range c.actors() {
		s.addClaims(p, a.withRoleClaims(p.settings(a.Issuer())))
	}
}

// addTyped adds issuers to t.Typed. The caller holds s.mu.
func (s *TokenStats) addTyped(t *issuerStats, issuers issuerSet) {
	s.changedIf(issuers&^t.Typed != 0)
	t.Typed |= issuers
}

// TypesRefresh reports whether refresh tokens of c's issuer have said what they are.
func (s *TokenStats) TypesRefresh(p *Policy, c *Claims) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, t := s.entryOf(p, c)
	return issuerSetOf(c.Issuer())&^t.Typed == 0 && t.Typed.isExact()
}

// addClaims records the claims of c under its issuer and returns that entry. It returns nil if the issuer is not
// configured, or would exceed maxStatsIssuers. The caller holds s.mu.
func (s *TokenStats) addClaims(p *Policy, c *Claims) *issuerStats {
	name, ok := p.statsKey(c.Issuer())
	if !ok {
		return nil
	}
	t := s.ensureEntry(name)
	if t != nil {
		s.recordNamesAndFormats(t, c)
		s.recordUsableIDs(t, c, p.settings(c.Issuer()))
		s.recordUserRounding(t, c, p.settings(c.Issuer()))
	}
	return t
}

// ensureEntry returns the entry with this key, and creates it if necessary. It returns nil if a new one would exceed
// maxStatsIssuers. The caller holds s.mu.
func (s *TokenStats) ensureEntry(name string) *issuerStats {
	if s.issuers[name] == nil && len(s.issuers) < maxStatsIssuers {
		s.issuers[strings.Clone(name)] = &issuerStats{}
		s.changedIf(true)
	}
	return s.issuers[name]
}

// setFlag sets *flag if found is true, and marks s as changed if the flag was clear. The caller holds s.mu.
func (s *TokenStats) setFlag(flag *bool, found bool) {
	s.changedIf(found && !*flag)
	*flag = *flag || found
}

// changedIf marks s as worth saving and reporting, if changed is true. The caller holds s.mu.
func (s *TokenStats) changedIf(changed bool) {
	if changed {
		s.needsSave = true
		s.version++
	}
}

// Version returns a number that grows when s learns something that is worth a new report. It is 0 if s is empty.
func (s *TokenStats) Version() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.version
}

// recordNamesAndFormats adds the names of c's claims, and the formats of its ids, to t. The caller holds s.mu.
func (s *TokenStats) recordNamesAndFormats(t *issuerStats, c *Claims) {
	s.setFlag(&t.otherNamesValid, true)

	for i := range c.known[:placeKID] {
		// Record the name only if the token itself has it. If user_id has stood in for a missing sub, for example, then
		// the token does not have sub.
		if c.known[i].kind != KindMissing && (i > placeTenant || c.fallbackRanks[i] == 0) {
			s.addName(t, knownClaims[i])
		}
		if i >= placeUser && i <= placeTenant {
			s.addFormat(t, knownClaims[i], idFormatOf(c.known[i]))
			s.setFlag(&t.Floats, isInexactFloat(c.known[i]))
		}
	}

	for i := range c.others {
		s.addName(t, c.others[i].name)
		s.setFlag(&t.Floats, isInexactFloat(c.others[i].value))
	}
}

// addFormat records that the claim name has had an id of the format f. The caller holds s.mu.
func (s *TokenStats) addFormat(t *issuerStats, name string, f idFormat) {
	if t.Forms[name]|f == t.Forms[name] {
		return
	}
	if t.Forms == nil {
		t.Forms = map[string]idFormat{}
	}
	t.Forms[name] |= f
	s.changedIf(true)
}

// addName records the name of a claim in t.Names if this package knows it, and otherwise in t.otherNames. The caller
// holds s.mu.
func (s *TokenStats) addName(t *issuerStats, name string) {
	list := &t.otherNames
	if _, rank := fallbackFor(name); rank != 0 || knownIndex(name) >= 0 {
		list = &t.Names
	}
	s.insertSorted(list, name)
}

// insertSorted adds a name to a sorted list, unless it is there already or the list is full. The caller holds s.mu.
func (s *TokenStats) insertSorted(list *[]string, name string) {
	if i, found := slices.BinarySearch(*list, name); !found && len(*list) < maxStatsNames {
		*list = slices.Insert(*list, i, strings.Clone(name))
		s.changedIf(true)
	}
}

// statsKey returns the key of an issuer in TokenStats.issuers: its name or pattern in the policy, or "" if p.Together
// is set. ok is false if the issuer is not configured.
func (p *Policy) statsKey(issuer string) (name string, ok bool) {
	if p.Together {
		return "", true
	}
	return p.listedName(issuer)
}

// entryOf returns the settings of c's issuer, and its entry, which is empty if s has none. The caller holds s.mu.
func (s *TokenStats) entryOf(p *Policy, c *Claims) (*Settings, *issuerStats) {
	name, _ := p.statsKey(c.Issuer())
	return p.settings(c.Issuer()), cmp.Or(s.issuers[name], new(issuerStats))
}

// entriesFor iterates over the entry of the issuer that m names, or over those of all configured issuers if m has no
// iss. It skips entries that are left over from another policy. The caller holds s.mu.
func (s *TokenStats) entriesFor(p *Policy, m Match) iter.Seq2[string, *issuerStats] {
	return func(yield func(string, *issuerStats) bool) {
		iss, named := m.Get("iss")
		wanted, known := p.statsKey(iss.s)
		for name, t := range s.issuers {
			entry, ok := p.statsKey(name)
			if ok && entry == name && (!named || known && name == wanted) && !yield(name, t) {
				return
			}
		}
	}
}

// appendEntries appends the entries of [TokenStats.entriesFor] to list. The caller holds s.mu.
func (s *TokenStats) appendEntries(list []*issuerStats, p *Policy, m Match) []*issuerStats {
	for _, t := range s.entriesFor(p, m) {
		list = append(list, t)
	}
	return list
}

// anyEntry reports whether f is true for the entry of an issuer that m covers.
func (s *TokenStats) anyEntry(p *Policy, m Match, f func(*issuerStats, *Settings) bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for issuer, t := range s.entriesFor(p, m) {
		if f(t, p.settings(issuer)) {
			return true
		}
	}
	return false
}

// mayHaveClaim reports whether any token had the claim, or one that stands in for it, as user_id does for sub. If that
// is unknown, because t.otherNames was lost in a restart or is full, it returns true.
func (t *issuerStats) mayHaveClaim(name string) bool {
	place := knownIndex(name)
	if _, rank := fallbackFor(name); place < 0 && rank == 0 {
		return !t.otherNamesValid || len(t.otherNames) == maxStatsNames || slices.Contains(t.otherNames, name)
	}
	return slices.ContainsFunc(t.Names, func(stats string) bool {
		to, rank := fallbackFor(stats)
		return stats == name || rank != 0 && to == place
	})
}

// Marshal returns s as JSON. If s has nothing new to save since the last call, it returns nil and false.
func (s *TokenStats) Marshal() (b []byte, changed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.needsSave {
		return nil, false
	}
	s.needsSave = false
	s.hasNewKind = false
	b, err := json.Marshal(s.issuers)
	return b, err == nil
}

// Unmarshal loads the output of [TokenStats.Marshal], for the issuers of which s knows nothing yet. It ignores data
// that it cannot parse, because s learns again from the next tokens. Until then, writes go without all that
// [TokenStats] contributes: its warnings, and its refusals of logouts that seem to miss their tokens or to reject the
// next login.
func (s *TokenStats) Unmarshal(b []byte) {
	var issuers map[string]*issuerStats
	if json.Unmarshal(b, &issuers) != nil {
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	for name, t := range issuers {
		if t != nil && s.issuers[name] == nil {
			t.CutSeen = 0 // drop the warning, because the lifetime may have been raised since
			s.issuers[name] = t
			s.version++
		}
	}
}
