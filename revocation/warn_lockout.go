package revocation

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Outlook predicts whether a revocation also rejects the user's next login, judging by the tokens seen so far. For
// revokd's own packages only.
type Outlook struct {
	// Lockout says why the next login would be rejected, and how to fix that. It is empty if nothing suggests a
	// lockout.
	Lockout string
	// Note says what the next login depends on. It is zero if every token seen would be accepted when issued anew.
	Note Note
	// Doubtful is set if the node cannot name a time from which new logins are certain to be accepted.
	Doubtful bool
	// Left is the longest remaining lifetime seen in a token without iat, if LifetimeWithoutIAT is not configured.
	Left time.Duration
}

// Outlook predicts the effect of r, the main revocation of a plan, on the next login. now is in Unix milliseconds.
func (s *Seen) Outlook(p *Policy, r Revocation, now int64) Outlook {
	switch r.Class {
	case ClassIssuedBefore:
		return s.cutoffOutlook(p, r.Match, now)
	case ClassBelow:
		return s.belowOutlook(p, r.Match, r.Shape.Compared)
	}
	return Outlook{}
}

// These constants detect a LifetimeWithoutIAT that is too long. A token without iat counts as issued that long before
// its exp. If its real lifetime is shorter, it looks older than it is, and cutoffs from before its login reject it. One
// token with little time left proves nothing. But with a correct setting, only about one token in lastPart is seen in
// the last 1/lastPart of that lifetime.
const (
	lastPart    = 20
	enoughShort = 16 // distinct tokens with little time left that count as evidence
	agesKept    = 1024
)

// ages counts tokens without iat by their remaining lifetime: short if it is below stated/lastPart, and long otherwise.
type ages struct {
	Stated      time.Duration
	Short, Long int
	ShortExp    int64 // latest exp of a short token, so that a token that is checked often counts once
	LongExp     int64
	Left        time.Duration // the longest remaining lifetime among the short ones
}

func (a *ages) add(stated, left time.Duration, exp int64) {
	if a.Stated != stated {
		*a = ages{Stated: stated}
	}
	switch short := left < stated/lastPart; {
	case short && exp > a.ShortExp:
		a.Short, a.ShortExp, a.Left = a.Short+1, exp, max(a.Left, left)
	case !short && exp != a.LongExp:
		a.Long, a.LongExp = a.Long+1, exp
	}
	if a.Short+a.Long > agesKept { // exponential decay
		a.Short, a.Long = a.Short/2, a.Long/2
	}
}

func (a *ages) latest() int64 { return max(a.ShortExp, a.LongExp) }

// skewed reports whether so many tokens had little time left that the configured lifetime, stated, looks too long.
func (a *ages) skewed(stated time.Duration) bool {
	return a.Stated == stated && a.Short > 0 && 2*a.Short >= a.Long
}

// longestSeen is the cap of the lifetimes in a [Seen].
func (p *Policy) longestSeen() time.Duration { return max(p.Ceiling, MaxCeiling) }

// describeTimes records whether a token has iat and, if not, its remaining lifetime. The caller holds s.mu.
func (s *Seen) describeTimes(t *seenTokens, p *Policy, c *Claims, now int64) {
	settings := p.settings(c.Issuer())
	if settings.cutShort(c) {
		s.noteCut(t, settings, settings.retention(c, settings.issued(c)), now)
	}
	if long := c.hasIAT && (!c.hasExp || c.exp-c.iat > tooLong); (long || settings.ageless(c)) && settings.machine(c) {
		return // a service key says nothing about the next login
	}
	left := time.Duration(min(settings.lastActive(c)-now, p.longestSeen().Milliseconds())) * time.Millisecond
	s.set(&t.Dated, c.hasIAT)
	if c.hasIAT || left <= 0 {
		return
	}
	if left > t.Undated+t.Undated/8 {
		t.Undated, s.changed = left, true
	}
	if until := now + left.Milliseconds(); until > t.UndatedUntil { // rounded up, so that s is saved less often
		t.UndatedUntil, s.changed = until+left.Milliseconds()/8, true
	}
	if stated := settings.LifetimeWithoutIAT; stated > 0 && c.hasExp {
		t.ages.add(stated, left, c.exp)
	}
}

const stateLifetime = "set their exact lifetime, not in years, with " +
	"--token-lifetime (lifetime_without_iat in an issuers file)"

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
		case t.ages.skewed(stated) && t.ages.Short >= enoughShort && !t.Dated:
			o.Lockout = fmt.Sprintf("the tokens have no iat, and many had at most %s left, although their lifetime is "+
				"stated as %s. A new token that lives shorter than stated counts as an old one. Add iat to the tokens; "+
				"if all live equally long, correct --token-lifetime (lifetime_without_iat in an issuers file)",
				t.ages.Left.Round(time.Second), stated)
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
		o.Note.Message = "later logins are accepted if their tokens have iat; if not, start the node with --token-lifetime"
	}
	if o.Note.Message != "" {
		o.Note.Kind = NoteNeedsIAT
	}
	return o
}

func onlyIfStated(stated time.Duration) string {
	return "a later login without iat is accepted only if its token lives the stated " + stated.String() +
		". A token that lives shorter is refused until the difference has passed: tokens of two lifetimes need iat"
}

// UndatedAdvice returns advice for an operator whose tokens have no iat and no configured lifetime. left is the longest
// remaining lifetime that was seen, or 0. For revokd's own packages only.
func UndatedAdvice(left time.Duration) string {
	advice := "the tokens have no iat in seconds: add it, or " + stateLifetime + " when you start the node"
	if left > 0 && left < Unlimited {
		advice += fmt.Sprintf("; the longest remaining lifetime so far was %s", left.Round(time.Second))
	}
	return advice
}

// describeVersions counts the token's claims that hold whole numbers, which a minimum-version rule can compare. The
// caller holds s.mu.
func (s *Seen) describeVersions(t *seenTokens, c *Claims) {
	t.tokens++
	count := func(name string, v Value) {
		if _, ok := v.Version(); !ok {
			return
		}
		if n := t.counter(name); n != nil {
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

// counter returns the counter of tokens with a whole number in the named claim, or nil if seenNames are tracked
// already.
func (t *seenTokens) counter(name string) *uint64 {
	if t.versions == nil {
		t.versions = map[string]*uint64{}
	}
	if t.versions[name] == nil && len(t.versions) < seenNames {
		t.versions[strings.Clone(name)] = new(uint64)
	}
	return t.versions[name]
}

// enoughTokens is how many tokens must lack a claim before the node assumes that all do. The first few may be
// untypical, such as those of a service.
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
				"can reach the threshold. To revoke the current tokens, revoke without below. " + t.offers()
		default:
			why = "no token that this node has seen has the claim " + claim + ". " + t.offers()
			if t.tokens >= enoughTokens || len(t.counters()) > 0 { // the claim name is probably a mistake
				o.Lockout = why
			}
		}
	}
	if !seen {
		why = "this node has seen no token since its start"
	}
	why = cmp.Or(o.Lockout, why)
	if why != "" {
		o.Note = Note{NoteNeedsVersion, "later logins are accepted only if their tokens have " + claim +
			" as a whole number that reaches the threshold, and " + why}
	}
	return o
}

// counters returns the claims with whole numbers that are neither ids nor times.
func (t *seenTokens) counters() (names []string) {
	for name := range t.versions {
		if _, rank := fallbackFor(name); rank == 0 && knownIndex(name) < 0 && !slices.Contains(timeClaims, name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// offers returns a sentence that lists the claims seen in tokens, and those that a minimum-version rule could compare.
func (t *seenTokens) offers() string {
	text := "The tokens have " + namesIn([]*seenTokens{t})
	if names := t.counters(); len(names) > 0 {
		text += "; whole numbers are in " + listNames(names)
	}
	return text
}

// Passes corrects [Plan.UsableAfter], the time from which new logins pass, for other rules in force. A later cutoff
// raises it; a block or revoked session clears it and adds a note. now is the jump-filtered wall clock in Unix
// milliseconds. For revokd's own packages only.
func (t *Table) Passes(plan *Plan, now int64) {
	if plan.UsableAfter == 0 {
		return
	}
	m, policy := plan.Main().Match, t.Policy()
	var login Claims
	for _, c := range m.claims {
		login.set(c.name, c.value)
	}
	login.known[placeGiven] = givenClaims // not a lookup by id
	login.iat, login.hasIAT = plan.UsableAfter, true
	issuers := []string{login.Issuer()}
	if _, named := m.Get("iss"); !named && !policy.Together {
		issuers = append(issuers, policy.IssuerNames()...)
	}
	for _, issuer := range issuers {
		login.known[placeIssuer] = String(issuer)
		if t.Check(&login, now).Status != Revoked {
			continue
		}
		_, steps := t.Explain(&login, now)
		for _, s := range steps {
			switch {
			// Ignore minimum-version rules: the simulated login lacks the version claim that a real one has.
			case s.Result != revokes.String(), s.Class == ClassBelow:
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
