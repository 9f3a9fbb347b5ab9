package revocation

import (
	"encoding/json"
	"maps"
	"math/bits"
	"slices"
	"strings"
	"unicode"
)

// maxReport is the size of the largest report that [Seen.Merge] reads. A usual one has under 1 KiB for each issuer.
const maxReport = 256 << 10

// reported is the wire form of a seenTokens. It adds the fields that the journal does not store.
type reported struct {
	seenTokens
	Actors   *reported         `json:",omitempty"`
	Others   []string          `json:",omitempty"`
	Complete bool              `json:",omitempty"` // see seenTokens.seen
	Tokens   uint64            `json:",omitempty"`
	Versions map[string]uint64 `json:",omitempty"`
	Ages     ages              `json:",omitzero"`
}

// Report returns s for [Seen.Merge] in another process, or nil if s is empty. It has the names of claims and of
// configured issuers, the formats of ids, counts, and roughly how long tokens live. It has no value of a claim.
func (s *Seen) Report() []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.issuers) == 0 {
		return nil
	}
	all := make(map[string]*reported, len(s.issuers))
	for name, t := range s.issuers {
		all[name] = t.report()
	}
	b, _ := json.Marshal(all) // cannot fail for these types
	return b
}

func (t *seenTokens) report() *reported {
	if t == nil {
		return nil
	}
	r := &reported{
		seenTokens: *t, Actors: t.Actors.report(), Others: t.others, Complete: t.seen, Tokens: t.tokens, Ages: t.ages,
		Versions: make(map[string]uint64, len(t.versions)),
	}
	for name, n := range t.versions {
		r.Versions[name] = *n
	}
	return r
}

// Version returns a number that changes when s learns something that is worth a new report. Counts change it only when
// they double. It is 0 if s is empty.
func (s *Seen) Version() (v uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range s.issuers {
		v += t.version()
	}
	return v
}

// version returns t's share of [Seen.Version]. It sums quantities that only grow, so any change alters the sum.
func (t *seenTokens) version() uint64 {
	if t == nil {
		return 0
	}
	n := 1 + len(t.Names) + len(t.others) + len(t.versions) + bits.Len64(t.tokens) + min(t.ages.Short/enoughShort, 1)
	for _, set := range [...]bool{t.seen, t.Dated, t.Floats, t.Rounded, t.Unrounded} {
		if set {
			n++
		}
	}
	for _, f := range t.Forms {
		n += int(f)
	}
	for _, r := range t.Roles {
		n += len(r.Used) + len(r.Beside)
		if r.Named {
			n++
		}
	}
	var until uint64
	for _, k := range t.Kinds {
		until += uint64(k.Until)
	}
	return uint64(n) + until + uint64(t.Undated) + uint64(t.UndatedUntil+t.CutSeen) + t.Actors.version()
}

// Merge adds a report to s. A repeated report changes nothing, so nodes can pass reports on. The sender is not trusted:
// s keeps its limits, and ignores issuers that p does not have and whatever is malformed. now is in Unix milliseconds.
func (s *Seen) Merge(p *Policy, report []byte, now int64) {
	var all map[string]*reported
	if len(report) > maxReport || json.Unmarshal(report, &all) != nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for name, r := range all {
		if entry, ok := p.entry(name); !ok || entry != name || r == nil {
			continue
		}
		t := s.entry(name)
		if t == nil {
			continue
		}
		s.mergeNames(t, r)
		s.mergeRoles(t, r)
		s.mergeKinds(t, r, now)
		s.mergeTimes(t, r, p, name, now)
		t.mergeVersions(r)
		if r.Actors != nil {
			if t.Actors == nil {
				t.Actors = &seenTokens{}
			}
			s.mergeNames(t.Actors, r.Actors)
		}
	}
}

// printable reports whether a reported name of a claim is fit for a message.
func printable(name string) bool {
	return name != "" && len(name) <= MaxNameBytes && !strings.ContainsFunc(name, unicode.IsControl)
}

func (s *Seen) mergeNames(t *seenTokens, r *reported) {
	t.seen = t.seen || r.Complete
	s.set(&t.Floats, r.Floats)
	s.set(&t.Rounded, r.Rounded)
	s.set(&t.Unrounded, r.Unrounded)
	for _, name := range slices.Concat(r.Names, r.Others) {
		if printable(name) {
			s.learn(t, name)
		}
	}
	for name := range formed {
		s.form(t, name, r.Forms[name]&(formNumber|formUUID|formEmail|formText))
	}
}

func (s *Seen) mergeRoles(t *seenTokens, r *reported) {
	for role, place := range rolePlaces {
		merge := func(list *[]string, names []string) {
			for _, name := range names {
				if to, ok := roleOf(name); ok && to == place || name == knownClaims[place] {
					s.insert(list, name)
				}
			}
		}
		s.set(&t.Roles[role].Named, r.Roles[role].Named)
		merge(&t.Roles[role].Used, r.Roles[role].Used)
		merge(&t.Roles[role].Beside, r.Roles[role].Beside)
	}
}

func (s *Seen) mergeTimes(t *seenTokens, r *reported, p *Policy, issuer string, now int64) {
	stated, longest := p.settings(issuer).LifetimeWithoutIAT, p.longestSeen()
	if r.CutAge > 0 && r.CutSeen > now-cutShown && r.CutSeen < now+cutShown {
		s.noteCut(t, p.settings(issuer), r.CutAge, r.CutSeen)
	}
	s.set(&t.Dated, r.Dated)
	if left := min(r.Undated, longest); left > t.Undated {
		t.Undated, s.changed = left, true
	}
	if until := r.UndatedUntil; until > t.UndatedUntil && until < now+2*longest.Milliseconds() {
		t.UndatedUntil, s.changed = until, true
	}
	// Reports repeat, so adding their counts would count tokens twice. Take the newer counts, unless they are too few.
	a, held := r.Ages, &t.ages
	if a.Stated != stated || min(a.Short, a.Long) < 0 || max(a.Short, a.Long) > agesKept || a.latest() > now+2*tooLong {
		return
	}
	if held.Stated != stated || a.latest() > held.latest() && a.Short+a.Long >= min(held.Short+held.Long, enoughShort) {
		*held = a
	}
}

// mergeVersions keeps the larger count of tokens, and for each claim the larger count of tokens that lacked it.
func (t *seenTokens) mergeVersions(r *reported) {
	for _, name := range slices.Sorted(maps.Keys(r.Versions)) {
		if r.Versions[name] > 0 && r.Tokens > 0 && printable(name) {
			t.counter(name)
		}
	}
	theirs := min(r.Tokens, 1<<53) // capped, so that later increments cannot overflow
	all := max(t.tokens, theirs)
	for name, n := range t.versions {
		lacking := max(t.tokens-*n, theirs-min(r.Versions[name], theirs))
		*n = all - lacking
	}
	t.tokens = all
}
