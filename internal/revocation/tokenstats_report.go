package revocation

import (
	"encoding/json"
	"slices"
	"strings"
	"unicode"
)

// maxReportBytes is the size in bytes of the largest report that [TokenStats.Merge] reads. A usual one has under 1 KiB
// for each issuer.
const maxReportBytes = 256 << 10

// issuerReport is what a [TokenStats.ReportAt] says about one issuer. It is a issuerStats, with exported copies of the
// fields that [TokenStats.Marshal] does not save.
type issuerReport struct {
	issuerStats
	Others   []string `json:",omitempty"` // the claims that this package does not know
	Complete bool     `json:",omitempty"` // Others is meaningful: a token has arrived since the start
	Whole    []string `json:",omitzero"`  // the claims that had a whole number in every token
	Now      int64    `json:",omitempty"` // the sender's clock, if a token was dated ahead of it
}

// ReportAt encodes s for [TokenStats.Merge] in another process, or returns nil if s is empty. The report has the names
// of claims and of configured issuers, the formats of ids, and roughly how long tokens live. It has no
// value of a claim. now is in Unix milliseconds, by the clock that was passed to [TokenStats.Add].
func (s *TokenStats) ReportAt(now int64) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.issuers) == 0 {
		return nil
	}

	all := make(map[string]*issuerReport, len(s.issuers))
	for name, t := range s.issuers {
		all[name] = &issuerReport{
			issuerStats: *t, Others: t.otherNames, Complete: t.otherNamesValid, Whole: t.integerClaims,
		}
		if t.Rounding.Lead != 0 || slices.ContainsFunc(t.Kinds, func(k tokenKind) bool { return k.Ahead }) {
			all[name].Now = now
		}
	}
	b, _ := json.Marshal(all) // cannot fail for these types
	return b
}

// Merge adds to s the result of [TokenStats.ReportAt] in another process. A repeated report changes nothing, so nodes
// can pass reports on. The sender is not trusted: s keeps its limits, and ignores issuers that p does not have and
// whatever is malformed. now is in Unix milliseconds.
func (s *TokenStats) Merge(p *Policy, report []byte, now int64) {
	var all map[string]*issuerReport
	if len(report) > maxReportBytes || json.Unmarshal(report, &all) != nil {
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	for name, r := range all {
		if entry, ok := p.statsKey(name); !ok || entry != name || r == nil {
			continue
		}
		t := s.ensureEntry(name)
		if t == nil {
			continue
		}

		s.mergeNames(t, r)
		s.mergeRoles(t, r)
		s.addUsers(&t.Users, &r.Users)
		s.addTyped(t, r.Typed)
		r.Rounding.Lead += min(r.Now-now, 0) // the sender's clock may be the slow one
		s.addRounding(t, r.Rounding, p.settings(name), now)
		s.mergeKinds(t, r, p.settings(name), now)
		s.mergeTimes(t, r, p, name, now)
		if r.Whole != nil {
			s.narrowIntegerClaims(t, func(name string) bool { return slices.Contains(r.Whole, name) })
		}

	}
}

// isPrintableName reports whether a claim name from an untrusted report is safe to show in a message.
func isPrintableName(name string) bool {
	return name != "" && len(name) <= MaxNameBytes && !strings.ContainsFunc(name, unicode.IsControl)
}

// mergeNames adds the claim names of a report to t, with the formats of its ids. The caller holds s.mu.
func (s *TokenStats) mergeNames(t *issuerStats, r *issuerReport) {
	s.setFlag(&t.otherNamesValid, r.Complete)
	s.setFlag(&t.Floats, r.Floats)
	s.setFlag(&t.Rounded, r.Rounded)
	s.setFlag(&t.Unrounded, r.Unrounded)

	for _, name := range slices.Concat(r.Names, r.Others) {
		if isPrintableName(name) {
			s.addName(t, name)
		}
	}
	for name := range idClaimWords {
		s.addFormat(t, name, r.Forms[name]&allFormats)
	}
}

// mergeRoles adds to t the claims that, according to a report, name the user, session, client and tenant. It takes only
// names that this package knows for that purpose. The caller holds s.mu.
func (s *TokenStats) mergeRoles(t *issuerStats, r *issuerReport) {
	for role, place := range rolePlaces {
		merge := func(list *[]string, names []string) {
			for _, name := range names {
				if to, ok := placeOfAliasClaim(name); ok && to == place || name == knownClaims[place] {
					s.insertSorted(list, name)
				}
			}
		}
		s.setFlag(&t.Roles[role].Named, r.Roles[role].Named)
		merge(&t.Roles[role].Used, r.Roles[role].Used)
		merge(&t.Roles[role].Beside, r.Roles[role].Beside)
	}
}

// mergeTimes adds what a report says about iat and lifetimes to t, as far as it is plausible. The caller holds s.mu.
func (s *TokenStats) mergeTimes(t *issuerStats, r *issuerReport, p *Policy, issuer string, now int64) {
	longest := p.statsLifetimeCap()
	if r.CutAge > 0 && r.CutSeen > now-cutShortWarningPeriod && r.CutSeen < now+cutShortWarningPeriod {
		s.recordCutShort(t, p.settings(issuer), r.CutAge, r.CutSeen)
	}

	s.setFlag(&t.Dated, r.Dated)
	s.changedIf(min(r.Undated, longest) > t.Undated)
	t.Undated = max(t.Undated, min(r.Undated, longest))
	if until := r.UndatedUntil; until > t.UndatedUntil && until < now+2*longest.Milliseconds() {
		t.UndatedUntil = until
		s.changedIf(true)
	}
}
