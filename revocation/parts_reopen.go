package revocation

import (
	"cmp"
	"slices"
	"strings"
)

// The deny of a session or a jti rejects new logins if the issuer repeats the id. Its withdrawal reopens the id: the
// deny then acts as a cutoff at the time of the withdrawal.
//
// Such denies are the bulk of all records, so they have no stamps as in parts_withdraw.go. A merge keeps their earliest
// time and their latest expiry, and the expiry serves as their version. The part pathReopened has the cutoff, and the
// expiry that the withdrawal has seen. If the record lives longer, it was written again and counts in full.
//
// A cutoff, too, rejects new tokens if they are undated: they have no time of issue, like personal keys without iat.
// Nothing tells them from old ones, so the part pathUndated admits them all, and leaves the rule as it is for dated
// tokens. It has the value and the expiry that the withdrawal has seen. A later write raises one of them.

// flagReopened is set in a record that may have these parts, so that checks of other records need not look.
const flagReopened = 1 << 9

// DeniesID reports whether the rule denies a session or a jti that later logins can have too. [Withdraw] turns it into
// a cutoff. For revokd's own packages only.
func (r Rule) DeniesID() bool { return r.Shape != nil && reopenable(r.Shape, r.Class) }

func reopenable(s *Shape, c Class) bool {
	return c == ClassDeny && !withdrawable(s, c) && !slices.ContainsFunc(s.Names, func(name string) bool {
		return name != "jti" && namesToken(name) || name == IAT || name == "exp"
	})
}

// reopened returns the cutoff that has replaced a deny, or its marker, with this expiry. ok is false if there is none.
func (r *partReader) reopened(of parent, expires uint32) (cutoff int64, ok bool) {
	cutoff, seen := r.part(of, pathReopened)
	return cutoff, expires <= seen
}

// evaluateReopened is [Pending.evaluate] for a deny with flagReopened. If the withdrawal holds, it makes r the cutoff.
func (p *Pending) evaluateReopened(r *Record, holding Holding, q *probe) result {
	reader := partReader{check: p}
	cutoff, ok := reader.reopened(p.parents(q)[q.step.slot], r.ExpiresAt)
	switch {
	case reader.uncertain, ok && p.issued >= cutoff && holding == Doubtful:
		p.undecided = true
		return mayRevoke
	case ok && p.issued >= cutoff:
		return withdrawn
	case ok:
		r.Class, r.Value = ClassIssuedBefore, cutoff
	}
	return revokes
}

// admitsUndated reports whether rec has been withdrawn for undated tokens, and not been written again.
func (r *partReader) admitsUndated(of parent, rec *Record) bool {
	value, seen := r.part(of, pathUndated)
	return rec.Value <= value && rec.ExpiresAt <= seen
}

// outliveWithdrawal makes a new deny or cutoff, or a marker, expire later than the one that was withdrawn.
func (r *partReader) outliveWithdrawal(rev *Revocation) {
	for _, of := range r.check.snapshot.parents(rev) {
		_, seen := r.part(of, pathReopened)
		rev.ExpiresAt = max(rev.ExpiresAt, seen+1)
	}
}

// denyAgain makes the denies and cutoffs of a plan count in spite of earlier withdrawals. token is that of the request,
// or nil.
func (t *Table) denyAgain(plan *Plan, token *Claims, now int64) {
	for i := range plan.Revocations {
		rev := &plan.Revocations[i]
		if t.reopened.Load() && (rev.Class == ClassDeny || rev.Class == ClassIssuedBefore) {
			t.reader(now).outliveWithdrawal(rev)
		}
		if token == nil || !reopenable(&rev.Shape, rev.Class) {
			continue
		}

		// A token that is newer than its deny may be in use thanks to a withdrawal that has not arrived here.
		held, _, _ := t.Covering(*rev, t.Record(*rev), now)
		if held.ExpiresAt > rev.ExpiresAt && t.Policy().settings(token.Issuer()).issued(token) > held.Value {
			rev.ExpiresAt = held.ExpiresAt + 1
		}
	}
}

// planReopening plans the withdrawal of all rules that reject a new login with the claims of r.Token, or else with
// those of the request. It searches the live shapes, because releases, credentials and logouts each write other ones.
func (t *Table) planReopening(plan *Plan, r *Request, wall, now int64) error {
	p, reader := t.Policy(), t.reader(now)
	l, cutoff := p.loginOf(r, plan.Main()), wall+p.skew(r.Match).Milliseconds()
	issued := l.settings.issued(l.claims)
	if issued > max(cutoff, wall+MaxAhead.Milliseconds()) {
		return &FieldError{Field: "token", Kind: "not_allowed", Limit: "one with an iat in the past, " +
			"or new logins cannot be told from old ones. If the tokens have no iat, " + stateLifetime}
	}
	cutoff = max(cutoff, issued+1)

	var parts, rules []Revocation
	var shapes []string
	for _, s := range reader.check.snapshot.shapes {
		i := slices.IndexFunc(s.classes, func(e shapeClass) bool {
			return l.withdraws(&s.Shape, e.class) && e.horizon.Load() >= unixSeconds(now)
		})
		if i < 0 {
			continue
		}
		matches, lacking := l.matches(s)
		if lacking != nil && r.Token == nil && l.names(s, lacking) &&
			!t.RulesOut(claimsOf(matches[0]), s.Names, s.classes[i].class, now) {
			return &FieldError{Field: "match." + lacking[0], Kind: "missing", Limit: "this id may be denied together " +
				"with this claim: name it too (--user, --tenant, --issuer or --match), or pass a rejected token"}
		}
		if lacking != nil {
			continue
		}
		for _, rule := range reader.rulesOf(matches, s.Shape, s.classes[i].class, l.undated) {
			parts, rules = reader.appendReopening(parts, &rule, cutoff), append(rules, rule)
			if l.undated {
				parts = append(parts, rule.partAt(pathUndated, rule.Value, false))
			}
			shapes = append(shapes, describeShape(&s.Shape))
		}
	}
	if rules == nil {
		return ErrNoRule
	}

	slices.Reverse(rules) // companions, whose reserved claims sort last, must not be Plan.Main
	plan.Revocations, plan.UsableAfter = append(parts, rules...), UsableAfter(cutoff)
	accepted := "that match the rule for " + strings.Join(slices.Compact(shapes), " or ") +
		" are accepted again, unless another rule refuses them. "
	plan.Effect = "new tokens " + accepted + "Older tokens stay revoked, but a lookup by id alone counts as a new token"
	if l.undated {
		plan.UsableAfter, plan.Effect = 0, "all tokens without iat "+accepted+
			"That includes the old ones, which cannot be told from new ones: revoke those one by one first. "+
			"An iat in milliseconds, as a string or out of range counts as none. "+
			"Older tokens with iat in seconds stay revoked, except in a check by claims that leaves iat out"
	}
	if slices.ContainsFunc(rules, func(r Revocation) bool { return r.Reason == ReasonTokenReused }) { // the Mark stays
		plan.Effect += ". Rotate takes a new login with the same id for a reuse and revokes it again: use unique ids"
	}
	plan.Notes = append(plan.Notes, Note{NoteWithdrawn, plan.Effect})
	return nil
}

// describeShape names the claims of s for an administrator, who does not know those that only nodes write.
func describeShape(s *Shape) string {
	switch names := slices.DeleteFunc(slices.Clone(s.Names), NodeClaim); {
	case len(names) > 0:
		return "{" + strings.Join(names, ", ") + "}"
	case len(s.Names) > 0:
		return "this token"
	}
	return "everything"
}

// rulesOf returns the rules for all spellings of the matches, each under the fingerprint key that it has. It leaves out
// those that are withdrawn already, for undated tokens or else for dated ones.
func (r *partReader) rulesOf(matches []Match, shape Shape, class Class, undated bool) (list []Revocation) {
	for _, m := range matches {
		for _, m := range r.check.snapshot.policy.spellings(nil, m) {
			for _, of := range r.check.snapshot.parents(&Revocation{Match: m, Shape: shape, Class: class}) {
				held, found := r.check.table.Get(of.base.xor(shape.Tweak(class)), int64(r.check.now)*1000)
				_, done := r.reopened(of, held.ExpiresAt)
				done = done && (!undated || r.admitsUndated(of, &held))
				listed := slices.ContainsFunc(list, func(o Revocation) bool { return o.stored.base == of.base })
				if found && !listed && (!done || held.Flags&flagReopened == 0) {
					list = append(list, Revocation{
						Match: m, Shape: shape, Class: class, Value: held.Value, ExpiresAt: held.ExpiresAt,
						Reason: held.Reason, stored: &stored{of.base, held.Flags | flagReopened},
					})
				}
			}
		}
	}
	return list
}

// appendReopening appends the part that withdraws rule, and one for each marker that a scoped credential has left.
func (r *partReader) appendReopening(list []Revocation, rule *Revocation, cutoff int64) []Revocation {
	key := uint8(rule.stored.flags)
	cutoff = max(cutoff, rule.Value+1) // the deny may come from a node whose clock is ahead
	for set := uint(1); set < 1<<len(rule.Shape.Names); set++ {
		open := rule.leftOpen(set, missing)
		open.stored = nil
		of := r.check.snapshot.parents(open)[key&1]
		if time, expires := r.part(of, pathStamps.to(0)); time != noPart {
			open.stored, open.ExpiresAt = &stored{of.base, uint16(key)}, expires
			list = append(list, open.partAt(pathReopened, cutoff, false))
		}
	}
	return append(list, rule.partAt(pathReopened, cutoff, false))
}

// login is what a withdrawal knows about the tokens that are rejected.
type login struct {
	claims   *Claims
	settings *Settings
	family   string // the session id by which Rotate denies them; may be empty
	undated  bool   // they have no time of issue
	repeats  bool   // see [Policy.TokenRepeats]
	cutoff   *Shape // of the request's match, if that names a cutoff and no token
}

// loginOf returns the login that r names. main is what a revocation of r.Match would write.
func (p *Policy) loginOf(r *Request, main Revocation) login {
	c := cmp.Or(r.Token, claimsOf(append(slices.Clip(r.Also), r.Match)...))
	if names := p.IssuerNames(); c.known[placeIssuer].kind == KindMissing {
		c = c.Copy()
		if r.Token != nil {
			c.set("iss", noIssuer)
		} else if len(names) == 1 && !strings.Contains(names[0], "*") {
			c.set("iss", String(names[0]))
		}
	}
	refresh, _ := p.Refresh(c, func() []byte { return nil }) // after an error there is no family
	if refresh.nameless && r.Token == nil {
		refresh.Session = ""
	}

	l := login{claims: c, settings: p.settings(c.Issuer()), family: refresh.Session}
	if r.Token != nil {
		l.undated, l.repeats = l.settings.issued(c) == unknownTime, p.TokenRepeats(c)
	} else if main.Class == ClassIssuedBefore {
		l.undated, l.cutoff = true, &main.Shape
	}
	return l
}

// withdraws reports whether the withdrawal concerns the rules of this shape and class that match the login.
func (l *login) withdraws(s *Shape, c Class) bool {
	switch {
	case l.cutoff != nil: // the withdrawal for a user must leave the cutoffs of the tenant and the issuer alone
		return c == ClassIssuedBefore && !shadow(s, c) && narrowness(s) == narrowness(l.cutoff)
	case c == ClassIssuedBefore:
		return l.undated && !shadow(s, c)
	}
	return reopenable(s, c) || l.repeats && c == ClassDeny && !withdrawable(s, c)
}

// narrowness counts the claims of s besides the issuer.
func narrowness(s *Shape) int {
	return len(slices.DeleteFunc(slices.Clone(s.Names), func(name string) bool { return name == "iss" }))
}

func claimsOf(matches ...Match) *Claims {
	c := new(Claims)
	for _, m := range matches {
		for _, claim := range m.claims {
			c.set(claim.name, claim.value)
		}
	}
	return c
}

func (l *login) isSession(name string) bool {
	return name == DefaultSessionClaim || name == l.settings.SessionClaim
}

// names reports whether the login has the ids that s names, although it lacks some claims of s. For a cutoff, all
// claims but the issuer count as ids.
func (l *login) names(s *shape, lacking []string) bool {
	id := func(name string) bool { return name == "jti" || l.isSession(name) || l.cutoff != nil && name != "iss" }
	return slices.ContainsFunc(s.Names, id) && !slices.ContainsFunc(lacking, id)
}

// matches returns every combination of the login's values for the claims of s, and the claims that it lacks.
func (l *login) matches(s *shape) (list []Match, lacking []string) {
	list = []Match{{}}
	for i, name := range s.Names {
		var longer []Match
		for _, v := range slices.DeleteFunc(l.values(&s.names[i]), func(v Value) bool { return !v.scalar() }) {
			for _, m := range list {
				longer = append(longer, m.with(Match{claims: []claim{{name, v}}}))
			}
		}
		if longer == nil {
			lacking = append(lacking, name)
		} else {
			list = longer
		}
	}
	return list, lacking
}

// values returns the values by which any kind of check can find a rule for the login.
func (l *login) values(n *claimName) []Value {
	c := l.claims
	v := c.value(n)
	switch place, rank := fallbackFor(n.name); {
	case n.known == placeIssuer:
		return []Value{c.known[placeIssuer]}
	case n.known == placeNoUser:
		return []Value{noUser}
	case n.known == placeGiven:
		return []Value{givenIDs, givenSome, givenClaims}
	case n.known == placeTimes, n.known == placeMaybe:
		return []Value{*c.bothTimes()}
	case l.isSession(n.name) && l.family != "":
		return []Value{*v, String(l.family)}
	case v.kind == KindArray:
		return slices.Clone(c.elements(v))
	case v.kind == KindUnusable:
		return c.readings(n, l.settings).certain
	case v.kind == KindMissing && late(place, rank): // see Seen.addLiteralCopies
		return []Value{c.known[place]}
	}
	return []Value{*v}
}
