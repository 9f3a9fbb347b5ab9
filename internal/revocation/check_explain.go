package revocation

// Step is one lookup of [Table.Explain].
type Step struct {
	// Actor says whose claims were looked up: 0 is the token itself, 1 is the latest actor in act, and so on.
	Actor  int
	Shape  *Shape // the claims that were looked up
	Class  Class  // the class of Found, or else the one that was looked up (block includes unblock)
	Result string // [StepMiss] or one of the constants beside it
	Found  *Rule  // the record that the lookup has found, or nil
	// ComparedClaim says why a threshold could not be compared with the token's claim: the claim is "missing" or
	// "malformed" (not an integer or not a time). Such a token counts as below the threshold. Otherwise it is "".
	ComparedClaim string
	Dot           uint64 // replication id (writing node and sequence number) of the record; 0: none yet
	// HasExemptions says that Found is a cutoff that spares some tokens, as a logout of the other devices does.
	HasExemptions bool
}

// The values of [Step.Result], which the API passes on in its explanations.
const (
	StepMiss          = "miss"           // there is no record
	StepRevokes       = "revokes"        // the record revokes the token
	StepMayRevoke     = "may_revoke"     // the check cannot tell whether the record applies to this token
	StepKept          = "kept"           // the token was exempted from a "log out everywhere"
	StepNotBelow      = "not_below"      // the token's claim has reached the record's threshold
	StepLifted        = "lifted"         // an unblock has ended the block
	StepEnded         = "ended"          // the block has expired
	StepWithdrawn     = "withdrawn"      // an admin has undone the revocation
	StepUnknownClass  = "unknown_class"  // a later release wrote a type of rule that this one cannot apply
	StepMissingClaim  = "missing_claim"  // the token lacks a claim, so nothing was looked up
	StepUnusableClaim = "unusable_claim" // a claim cannot be compared, such as an object
)

// Explain returns the verdict of [Table.Check], and also every lookup of the check with its result. It allocates.
func (t *Table) Explain(c *Claims, now int64) (Verdict, []Step) {
	var e explanation
	p := Pending{explanation: &e}
	t.Begin(c, now, &p)
	p.End()
	// While it logs its steps, a check goes on after a hit and does not report it. So check again for the verdict.
	return t.Check(c, now), e.steps
}

// explanation collects the steps of a check for [Table.Explain].
type explanation struct {
	steps       []Step         // the lookups so far
	stepOfProbe [maxProbes]int // for each entry of Pending.probes, the index of its Step in steps
	actor       int            // Step.Actor for the steps that are added next
}

// addLookup adds the Step for the lookup Pending.probes[n]. It counts as a miss unless setResult is called.
func (e *explanation) addLookup(n int, s *step) {
	e.stepOfProbe[n] = len(e.steps)
	e.add(s, miss)
}

// addSkipped adds a Step that needed no lookup, because the token has no value to look up.
func (e *explanation) addSkipped(s *step, outcome Kind) {
	switch outcome {
	case KindMissing:
		e.add(s, missingClaim)
	case KindUnusable:
		e.add(s, unusableClaim)
	default:
		e.add(s, miss) // the array is empty
	}
}

// add appends a Step with the result r for the lookup s.
func (e *explanation) add(s *step, r lookupResult) {
	e.steps = append(e.steps, Step{Actor: e.actor, Shape: &s.shape.Shape, Class: s.class, Result: r.String()})
}

// setResult completes the Step for the lookup p.probes[n] with the record r and its effect on the token.
func (e *explanation) setResult(p *Pending, n int, r *Record, outcome lookupResult) {
	if r.Class == 0 {
		return // no record was found
	}

	s := p.probes[n].step.shape
	rule := r.rule(s)
	step := &e.steps[e.stepOfProbe[n]]
	step.Class = r.Class
	step.Result = outcome.String()
	step.Found = &rule
	step.ComparedClaim = whyNotCompared(r, s, p.claims, p.issuedAt)
	step.HasExemptions = r.Class == ClassIssuedBefore && p.hasExemptions(&p.probes[n], r.Value)
	_, step.Dot, _ = p.table.Held(*r, int64(p.now)*1000)
}

// whyNotCompared returns Step.ComparedClaim: why a threshold could not compare the token's claim. It returns "" if it
// could, or if the rule has no threshold.
func whyNotCompared(r *Record, s *shape, c *Claims, issued int64) string {
	v := c.ownValue(&s.comparedName)
	_, isInt := v.Version()
	switch {
	case r.Class == ClassIssuedBefore && issued != unknownTime,
		r.Class == ClassBelow && isInt,
		r.Class != ClassIssuedBefore && r.Class != ClassBelow:
		return ""
	case v.kind == KindMissing:
		return "missing"
	}
	return "malformed"
}
