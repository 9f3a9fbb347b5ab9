package revocation

// Step is one lookup of [Table.Explain].
type Step struct {
	Actor int // 0 for the token itself, or the number of the actor in act whose claims were looked up: 1 is the latest
	Shape *Shape
	Class Class // the class that was looked up; block also covers unblock
	// Result is miss, missing_claim, unusable_claim, revokes, may_revoke, kept, not_below, lifted, withdrawn, ended or
	// unknown_class.
	Result string
	Found  *Rule // nil if nothing was found
	// ComparedClaim says why a threshold applies to the token without a comparison: "missing", "malformed" (not an
	// integer or not a time), or "".
	ComparedClaim string
	Dot           uint64 // replication id (writing node and sequence number) of the record; 0: none yet
}

// Explain answers like [Table.Check] and also returns every lookup that it made, with the result. It allocates.
func (t *Table) Explain(c *Claims, now int64) (Verdict, []Step) {
	var e explanation
	p := Pending{explained: &e}
	t.Begin(c, now, &p)
	p.End()
	return t.Check(c, now), e.steps
}

type explanation struct {
	steps  []Step
	probes [maxPending]int // index in steps of each probe in flight
	actor  int             // the current value for Step.Actor
}

// asks adds the Step for the n-th probe in flight, as a miss until found says otherwise.
func (e *explanation) asks(n int, s *step) {
	e.probes[n] = len(e.steps)
	e.add(s, miss)
}

// skips adds a Step that needed no lookup, because the token has no value to look up.
func (e *explanation) skips(s *step, outcome Kind) {
	switch outcome {
	case KindMissing:
		e.add(s, missingClaim)
	case KindUnusable:
		e.add(s, unusableClaim)
	default:
		e.add(s, miss) // the array is empty
	}
}

func (e *explanation) add(s *step, r result) {
	e.steps = append(e.steps, Step{Actor: e.actor, Shape: &s.shape.Shape, Class: s.class, Result: r.String()})
}

// found completes the step of the n-th probe in flight.
func (e *explanation) found(p *Pending, n int, r *Record, does result) {
	if r.Class == 0 {
		return
	}
	s := p.probes[n].step.shape
	rule := r.rule(s)
	step := &e.steps[e.probes[n]]
	step.Class, step.Result, step.Found = r.Class, does.String(), &rule
	step.ComparedClaim = uncompared(r, s, p.claims, p.issued)
	_, step.Dot, _ = p.table.Held(*r, int64(p.now)*1000)
}

// uncompared returns Step.ComparedClaim: why a threshold could not compare the token's claim. It returns "" if it
// could, or if the rule has no threshold.
func uncompared(r *Record, s *shape, c *Claims, issued int64) string {
	v := c.own(&s.compared)
	_, isInt := v.Version()
	switch {
	case r.Class == ClassIssuedBefore && issued != unknownTime, r.Class == ClassBelow && isInt, r.Class != ClassIssuedBefore && r.Class != ClassBelow:
		return ""
	case v.kind == KindMissing:
		return "missing"
	}
	return "malformed"
}
