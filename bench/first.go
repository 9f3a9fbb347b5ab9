package main

import (
	"fmt"
	"time"
)

// firstChecks times the first two questions to a store that has just become ready.
func firstChecks(r *Result, s *subject, p *probes, n int) error {
	id := fmt.Sprintf("lookup-first/%d", n)
	r.table(Table{
		ID: id, Title: fmt.Sprintf("%s records, the first checks after a start", size(n)),
		Note: "One call each, in a process that has checked other stores before. The first token of an issuer also makes its route.",
	})
	ask := s.ask(p, 0)
	for i, which := range []string{"first", "second"} {
		p.touch(i)
		began := time.Now()
		right := ask(i)
		took := time.Since(began)
		if !right {
			return fmt.Errorf("%s: the %s answer is wrong", s.name, which)
		}
		r.add(id, s.name, which, "ns", float64(int64(took)-clockCost()), nil)
	}
	return nil
}
