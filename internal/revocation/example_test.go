package revocation_test

import (
	"fmt"
	"time"

	"github.com/revokd/revokd/internal/revocation"
)

// This example logs a user out on all devices but one, and then checks two tokens.
func Example() {
	table, err := revocation.NewTable(revocation.TableConfig{Key: revocation.Key{1, 2, 3}})
	if err != nil {
		panic(err)
	}
	defer table.Close()
	now := time.Date(2026, 6, 1, 12, 0, 0, 0, time.UTC).UnixMilli()

	// Plan a cutoff for Alice's tokens that exempts the session on her phone.
	user, _ := revocation.ParseMatch("iss=https://id.example,sub=alice")
	phone, _ := revocation.ParseMatch("iss=https://id.example,sid=phone")
	plan, err := table.Plan(revocation.Request{Match: user, Keep: []revocation.Match{phone}}, now, now)
	if err != nil {
		panic(err)
	}

	// Store the planned revocations, as a node would.
	for _, r := range plan.Revocations {
		record := table.Record(r)
		// Register the shape first. Admin is the writer whose quota of shapes it uses.
		if _, err := table.Define(r.Shape, r.ExpiresAt, now, revocation.Admin); err != nil {
			panic(err)
		}
		// 1 is the replication id of the record, and true leaves the reserved capacity of the table untouched.
		if _, err := table.Merge(record, 1, now, true); err != nil {
			panic(err)
		}
	}

	// Check a token of each session, issued a minute before the logout.
	for _, sid := range []string{"phone", "laptop"} {
		const payload = `{"iss":"https://id.example","sub":"alice","sid":%q,"iat":%d,"exp":%d}`
		claims, err := revocation.ParseClaims(fmt.Appendf(nil, payload, sid, now/1000-60, now/1000+60))
		if err != nil {
			panic(err)
		}
		v := table.Check(claims, now)
		fmt.Println(sid, v.Status)
	}
	// Output:
	// phone active
	// laptop revoked
}

// With = the value is a string, and with := it is an integer or a boolean.
func ExampleParseMatch() {
	m, err := revocation.ParseMatch("tenant_id=acme,level:=7")
	if err != nil {
		panic(err)
	}
	b, _ := m.MarshalJSON()
	fmt.Println(string(b))
	// Output: {"level":7,"tenant_id":"acme"}
}

// The join of two cutoffs has the later cutoff and the later expiry, in whichever order they arrive.
func ExampleJoin() {
	a := revocation.Record{Class: revocation.ClassIssuedBefore, Value: 1000, ExpiresAt: 60}
	b := revocation.Record{Class: revocation.ClassIssuedBefore, Value: 2000, ExpiresAt: 30}
	j := revocation.Join(a, b)
	fmt.Println(j.Value, j.ExpiresAt, j == revocation.Join(b, a), revocation.Covers(j, a))
	// Output: 2000 60 true true
}
