package main

import (
	"errors"

	"github.com/revokd/revokd/internal/revocation"
)

// recordMaker returns the records that a node stores for the logout of an id.
type recordMaker func(id string) ([]revocation.Record, error)

// cutoffs logs users out everywhere, with a node's own planner.
func cutoffs(planner *revocation.Table) recordMaker {
	return func(id string) (records []revocation.Record, err error) {
		request, err := logoutRequest(userShape, id)
		if err != nil {
			return nil, err
		}
		clocks := revocation.PlanOptions{Wall: started.UnixMilli(), Filtered: started.UnixMilli()}
		plan, err := planner.Plan(request, clocks)
		for _, r := range plan.Revocations {
			records = append(records, planner.Record(r))
		}
		return records, err
	}
}

// denies revokes tokens or sessions. It hashes their ids itself, because the planner needs minutes for ten million.
func denies(key revocation.Key, of int) recordMaker {
	shape := revocation.Shape{Names: []string{"iss", shapes[of]}}
	names, _ := revocation.NewRing(key).Names(shape, 0) // the ring has the key
	tweak := revocation.Tweak(shape, revocation.ClassDeny)
	record := revocation.Record{
		Shape: shape.ID(), Class: revocation.ClassDeny,
		Value: cutoff.UnixMilli(), ExpiresAt: uint32(started.Add(lifetime).Unix()),
	}

	var claims revocation.Claims
	var bases []revocation.Fingerprint
	return func(id string) ([]revocation.Record, error) {
		err := errors.Join(claims.Set("iss", revocation.String(issuer)), claims.Set(shapes[of], revocation.String(id)))
		if err != nil {
			return nil, err
		}
		bases = names.AppendBases(bases[:0], &claims)
		record.Fingerprint = bases[0].Xor(tweak)
		return []revocation.Record{record}, nil
	}
}

// logoutRequest is what a logout asks of a node's planner: a cutoff for a user, else a deny.
func logoutRequest(shape int, id string) (r revocation.Request, err error) {
	r.Match, err = revocation.NewMatch(map[string]revocation.Value{
		"iss": revocation.String(issuer), shapes[shape]: revocation.String(id),
	})
	if shape == userShape {
		r.IssuedBefore = cutoff.UnixMilli()
	}
	return r, err
}
