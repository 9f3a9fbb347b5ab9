package main

import (
	"fmt"
	"time"

	"github.com/revokd/revokd/revocation"
)

// lookupKinds measures checks of other kinds than one token at a time of one issuer.
func lookupKinds(r *Result, n, rounds int, slot time.Duration, now time.Time) error {
	id := fmt.Sprintf("lookup-kinds/%d", n)
	const plain = "one issuer"
	r.table(Table{
		ID: id, Title: fmt.Sprintf("Table.Check with %s records, by what is asked", size(n)), Reference: plain, Ratio: "p50",
		Note: "For each token. All but the array have one live shape, {iss, jti}.",
	})
	t, err := newTable(n, 1, now)
	if err != nil {
		return err
	}
	defer t.Close()
	grouped, err := newTable(n, 1, now)
	if err != nil {
		return err
	}
	defer grouped.Close()
	m, err := revocation.ParseMatch("iss=" + issuer + ",groups=nobody")
	if err != nil {
		return err
	}
	plan, err := grouped.Plan(revocation.Request{Match: m}, now.UnixMilli(), now.UnixMilli())
	if err != nil {
		return err
	}
	for _, rev := range plan.Revocations {
		rec := grouped.Record(rev)
		if _, err := grouped.Define(rev.Shape, rec.ExpiresAt, now.UnixMilli(), revocation.Admin); err != nil {
			return err
		}
		if _, err := grouped.Merge(rec, 1, now.UnixMilli(), false); err != nil {
			return err
		}
	}
	ms := now.UnixMilli()
	one := func(t *revocation.Table) func(p *probes) question {
		return func(p *probes) question {
			return func(i int) bool { return t.Check(p.claims[i&probeMask], ms).Status == revocation.Active }
		}
	}
	together := func(p *probes) question { // what a service does that has many tokens in its hands
		var pending [16]revocation.Pending
		return func(i int) bool {
			ok := true
			for j := range pending {
				t.Begin(p.claims[(i*len(pending)+j)&probeMask], ms, &pending[j])
			}
			for j := range pending {
				ok = pending[j].End().Status == revocation.Active && ok
			}
			return ok
		}
	}
	var groups [4]string
	for i := range groups {
		groups[i] = fmt.Sprintf("group-%d", i)
	}
	kinds := []struct {
		name    string
		issuers int
		groups  []string
		batch   int
		ask     func(p *probes) question
	}{
		{plain, 1, nil, 1, one(t)},
		{"16 issuers", 16, nil, 1, one(t)},
		{"200 issuers", 200, nil, 1, one(t)},
		{"a second shape, of an array of 4", 1, groups[:], 1, one(grouped)},
		{"16 tokens at once", 1, nil, 16, together},
	}
	for _, k := range kinds {
		p := newProbes(n, 0, now)
		for i, c := range p.claims {
			if k.issuers > 1 {
				if err := c.Set("iss", revocation.String(fmt.Sprintf("%s/tenant-%d", issuer, i%k.issuers))); err != nil {
					return err
				}
			}
			if k.groups != nil {
				if err := c.SetStrings("groups", k.groups...); err != nil {
					return err
				}
			}
		}
		for round := range rounds + 1 {
			h := histogram()
			if _, err := single(slot, k.ask(p), p.touchBatch(k.batch), round*30_011, h); err != nil {
				return fmt.Errorf("%s: %w", k.name, err)
			}
			if round == 0 {
				continue
			}
			for _, q := range []struct {
				name string
				at   float64
			}{{"p50", 50}, {"p99", 99}} {
				r.add(id, k.name, q.name, "ns", float64(h.ValueAtQuantile(q.at))/float64(k.batch), map[string]float64{"records": float64(n)})
			}
		}
	}
	return nil
}
