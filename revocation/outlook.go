package revocation

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Outlook says whether the next login passes a revocation, as far as the tokens that were seen can tell.
type Outlook struct {
	// Lockout says why the next login would be refused, and what helps. It is empty if there is no such evidence.
	Lockout string
	// Note says what the next login depends on. It is zero if every token that was seen would pass when issued anew.
	Note Note
	// Doubtful: no time can be promised from which logins pass.
	Doubtful bool
	// Left is the longest remaining lifetime of a token without iat, if no lifetime is stated for such tokens.
	Left time.Duration
}

// Outlook judges the main revocation of a plan. now is in Unix milliseconds.
func (s *Seen) Outlook(p *Policy, r Revocation, now int64) Outlook {
	switch r.Class {
	case ClassIssuedBefore:
		return s.cutoffOutlook(p, r.Match, now)
	case ClassBelow:
		return s.belowOutlook(p, r.Match, r.Shape.Compared)
	}
	return Outlook{}
}

// A token without iat counts as issued the stated lifetime before its exp. If it lives shorter, it looks older than it
// is, and cutoffs from before its login refuse it. A single token does not show that: it may be near its end. But if
// all tokens had the stated lifetime, only one in lastPart would be seen in that part of its life.
const (
	lastPart    = 20
	enoughShort = 16 // so many different tokens are evidence
	agesKept    = 1024
)

// ages counts tokens without iat by how much of the stated lifetime they had left.
type ages struct {
	stated      time.Duration
	short, long int
	shortExp    int64 // the latest exp among the short ones: a token that is checked often counts once
	longExp     int64
	left        time.Duration // the most that a short one had left
}

func (a *ages) add(stated, left time.Duration, exp int64) {
	if a.stated != stated {
		*a = ages{stated: stated}
	}
	switch short := left < stated/lastPart; {
	case short && exp > a.shortExp:
		a.short, a.shortExp, a.left = a.short+1, exp, max(a.left, left)
	case !short && exp != a.longExp:
		a.long, a.longExp = a.long+1, exp
	}
	if a.short+a.long > agesKept { // recent tokens count more
		a.short, a.long = a.short/2, a.long/2
	}
}

// skewed reports whether too many tokens had little time left for this lifetime.
func (a *ages) skewed(stated time.Duration) bool {
	return a.stated == stated && a.short > 0 && 2*a.short >= a.long
}

// describeTimes adds what a token says about its time of issue. mu is held.
func (s *Seen) describeTimes(t *seenTokens, c *Claims, stated time.Duration, now int64) {
	left := time.Duration(min(c.exp-now, tooLong)) * time.Millisecond
	if c.hasIAT {
		s.changed = s.changed || !t.Dated
		t.Dated = true
	}
	if c.hasIAT || !c.hasExp || left <= 0 {
		return
	}
	if left > t.Undated+t.Undated/8 {
		t.Undated, s.changed = left, true
	}
	if until := now + left.Milliseconds(); until > t.UndatedUntil { // rounded up, so that it is seldom written
		t.UndatedUntil, s.changed = until+left.Milliseconds()/8, true
	}
	if stated > 0 {
		t.ages.add(stated, left, c.exp)
	}
}

const stateLifetime = "set their lifetime with --token-lifetime (lifetime_without_iat in an issuers file)"

func (s *Seen) cutoffOutlook(p *Policy, m Match, now int64) (o Outlook) {
	s.mu.Lock()
	defer s.mu.Unlock()
	seen := false
	for name, t := range s.of(p, m) {
		stated := p.settings(name).LifetimeWithoutIAT
		seen = seen || t.Dated || t.Undated > 0
		switch {
		case t.Undated == 0, t.Dated && t.UndatedUntil < now:
		case stated == 0 && !t.Dated:
			o.Left = max(o.Left, t.Undated)
		case stated == 0:
			o.Note.Message = "some tokens have no iat, and those of later logins are refused too: add iat to all, or " +
				stateLifetime
		case t.ages.skewed(stated) && t.ages.short >= enoughShort && !t.Dated:
			o.Lockout = fmt.Sprintf("the tokens have no iat, and many had at most %s left, although their lifetime is "+
				"stated as %s. A new token that lives shorter than stated counts as an old one. Add iat to the tokens; "+
				"if all live equally long, correct --token-lifetime (lifetime_without_iat in an issuers file)",
				t.ages.left.Round(time.Second), stated)
		default:
			o.Doubtful = o.Doubtful || t.ages.skewed(stated) && !t.Dated
			o.Note.Message = onlyIfStated(stated)
		}
	}
	if o.Left > 0 {
		o.Lockout = UndatedAdvice(o.Left)
	}
	iss, _ := m.Get("iss")
	switch stated := p.settings(iss.s).LifetimeWithoutIAT; {
	case o.Lockout != "":
		o.Doubtful, o.Note.Message = true, "later logins are refused too: "+o.Lockout
	case !seen && stated > 0:
		o.Note.Message = onlyIfStated(stated)
	case !seen:
		o.Note.Message = "later logins pass if their tokens have iat; if not, start the node with --token-lifetime"
	}
	if o.Note.Message != "" {
		o.Note.Kind = NoteNeedsIAT
	}
	return o
}

func onlyIfStated(stated time.Duration) string {
	return "a later login without iat passes only if its token lives the stated " + stated.String() +
		". A token that lives shorter is refused until the difference has passed: tokens of two lifetimes need iat"
}

// UndatedAdvice says what helps if tokens have no iat and their lifetime is not stated. left is the longest remaining
// lifetime that was seen, or 0.
func UndatedAdvice(left time.Duration) string {
	advice := "the tokens have no iat in seconds: add it, or " + stateLifetime + " when you start the node"
	if left > 0 {
		advice += fmt.Sprintf("; the longest remaining lifetime so far was %s", left.Round(time.Second))
	}
	return advice
}

// describeVersions counts the claims of a token that a below rule can compare. mu is held.
func (s *Seen) describeVersions(t *seenTokens, c *Claims) {
	t.tokens++
	count := func(name string, v Value) {
		if _, ok := v.Version(); !ok {
			return
		}
		if t.versions == nil {
			t.versions = map[string]*uint64{}
		}
		if t.versions[name] == nil && len(t.versions) < seenNames {
			t.versions[strings.Clone(name)] = new(uint64)
		}
		if n := t.versions[name]; n != nil {
			*n++
		}
	}
	for i, v := range c.known[:placeKey] {
		count(knownClaims[i], v)
	}
	for _, o := range c.others {
		count(o.name, o.value)
	}
}

// enoughTokens is how many tokens must lack a claim before the node takes it that all do. A few may be of another
// kind, such as those of a service.
const enoughTokens = 100

func (s *Seen) belowOutlook(p *Policy, m Match, claim string) (o Outlook) {
	s.mu.Lock()
	defer s.mu.Unlock()
	why, seen := "", false
	for _, t := range s.of(p, m) {
		seen = seen || t.tokens > 0
		switch n := t.versions[claim]; {
		case t.tokens == 0, n != nil && *n == t.tokens:
		case n != nil:
			why = "some tokens that this node has seen do not"
		case len(t.versions) == seenNames:
			why = "this node has seen too many claims to tell"
		case slices.Contains(t.others, claim) || slices.Contains(t.Names, claim):
			o.Lockout = "the claim " + claim + " is no whole number in the tokens that this node has seen, so no token " +
				"can reach the threshold. To end the present tokens, revoke without below. " + t.offers()
		default:
			why = "no token that this node has seen has the claim " + claim + ". " + t.offers()
			if t.tokens >= enoughTokens || len(t.counters()) > 0 { // one of these was probably meant
				o.Lockout = why
			}
		}
	}
	if !seen {
		why = "this node has seen no token since its start"
	}
	if why = cmp.Or(o.Lockout, why); why != "" {
		o.Note = Note{NoteNeedsVersion, "later logins pass only if their tokens have " + claim +
			" as a whole number that reaches the threshold, and " + why}
	}
	return o
}

// counters returns the claims with whole numbers that are neither ids nor times.
func (t *seenTokens) counters() (names []string) {
	for name := range t.versions {
		if _, rank := standIn(name); rank == 0 && knownIndex(name) < 0 && !slices.Contains(timeClaims, name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// offers names the claims of the tokens, and those that a below rule could compare.
func (t *seenTokens) offers() string {
	text := "The tokens have " + namesIn([]*seenTokens{t})
	if names := t.counters(); len(names) > 0 {
		text += "; whole numbers are in " + listNames(names)
	}
	return text
}

// Passes corrects the promise of a cutoff by the other rules that are in force. A later cutoff moves
// [Plan.UsableAfter]. A block or a revoked session takes it away, and adds a note. now is guarded time.
func (t *Table) Passes(plan *Plan, now int64) {
	if plan.UsableAfter == 0 {
		return
	}
	m, policy := plan.Main().Match, t.Policy()
	var login Claims
	for _, c := range m.claims {
		login.set(c.name, c.value)
	}
	login.iat, login.hasIAT = plan.UsableAfter, true
	issuers := []string{login.Issuer()}
	if _, named := m.Get("iss"); !named && !policy.Together {
		issuers = append(issuers, policy.IssuerNames()...)
	}
	for _, issuer := range issuers {
		if login.known[placeIssuer] = String(issuer); t.Check(&login, now).Status != Revoked {
			continue
		}
		_, steps := t.Explain(&login, now)
		for _, s := range steps {
			switch {
			case s.Result != revokes.String(), s.Class == ClassBelow: // a real login has a version, and this one has none
			case s.Class == ClassIssuedBefore:
				plan.UsableAfter = max(plan.UsableAfter, UsableAfter(s.Found.Value))
			default:
				plan.UsableAfter = 0
				plan.Notes = append(plan.Notes, Note{NoteStillBlocked, "later logins stay refused, because a block or a " +
					"revocation of {" + strings.Join(s.Shape.Names, ", ") + "} is in force"})
				return
			}
		}
	}
}
