package revocation

import (
	"encoding/json"
	"errors"
	"math"
	"testing"
	"time"

	"github.com/revokd/revokd/ttlstore"
)

// t0 is the current time in most tests, in Unix milliseconds. It is a whole second in January 2027.
const t0 int64 = 1_800_000_000_000

// Durations in milliseconds, the unit of all times in these tests.
const (
	second = int64(1000)
	minute = 60 * second
	hour   = 60 * minute
	day    = 24 * hour
)

// testKey is the fingerprint key of the tables in these tests.
var testKey = Key{0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15}

// testingT is the part of *testing.T that the helpers need, and that *rapid.T has too.
type testingT interface {
	Helper()
	Fatalf(string, ...any)
	Cleanup(func())
}

var _ testingT = (*testing.T)(nil)

// newTable returns a small, empty table with testKey and the policy p. It is closed when the test ends.
func newTable(t testingT, p Policy) *Table {
	t.Helper()
	table, err := NewTable(TableConfig{Key: testKey, Policy: p, Store: ttlstore.Config{MaxItems: 1 << 16, Heap: true}})
	if err != nil {
		t.Fatalf("NewTable: %v", err)
	}
	t.Cleanup(func() { _ = table.Close() })
	return table
}

// validPolicy validates p and returns a pointer to it.
func validPolicy(t testingT, p Policy) *Policy {
	t.Helper()
	if err := p.Validate(); err != nil {
		t.Fatalf("Validate: %v", err)
	}
	return &p
}

// putRevocation defines the shape of r and merges its record under testKey, as a node does with a planned revocation.
func putRevocation(t testingT, table *Table, r Revocation, now int64) Delta {
	t.Helper()
	if _, err := table.Define(r.Shape, r.ExpiresAt, now, Unbound); err != nil {
		t.Fatalf("Define %s: %v", r.Shape, err)
	}
	d, err := table.Merge(testKey.Record(r), 1, now, false)
	if err != nil {
		t.Fatalf("Merge %s: %v", r.Shape, err)
	}
	return d
}

// write plans the request r and merges all its revocations, as a node does when its wall clock and its jump-filtered
// clock both say now. It returns the plan. Unlike testNode.mustWrite, it writes no parts ([Record.IsPart]).
func write(t testingT, table *Table, r Request, now int64) Plan {
	t.Helper()
	plan, err := table.planBare(r, now, now)
	if err != nil {
		t.Fatalf("Plan: %v", err)
	}

	for _, rev := range plan.Revocations {
		// A block or unblock needs a timestamp above that of the stored one, or it would not replace it.
		if rev.Class == ClassBlock || rev.Class == ClassUnblock {
			stamped, err := stamp(table, rev, testKey.Record(rev), now)
			if err != nil {
				t.Fatalf("Stamp: %v", err)
			}
			rev.Value, rev.ExpiresAt = stamped.Value, stamped.ExpiresAt
		}
		putRevocation(t, table, rev, now)
	}
	return plan
}

// match parses a match such as "iss=i,sub=u", and fails the test on an error.
func match(t testingT, text string) Match {
	t.Helper()
	m, err := ParseMatch(text)
	if err != nil {
		t.Fatalf("ParseMatch(%q): %v", text, err)
	}
	return m
}

// token returns the claims of a token that was issued at iat and expires an hour later. payload adds claims or
// overrides these two; a nil value removes a claim.
func token(t testingT, iat int64, payload map[string]any) *Claims {
	t.Helper()
	all := map[string]any{"iat": json.Number(numericDate(iat)), "exp": json.Number(numericDate(iat + hour))}
	for k, v := range payload {
		all[k] = v
		if v == nil {
			delete(all, k)
		}
	}

	b, err := json.Marshal(all)
	if err != nil {
		t.Fatalf("Marshal: %v", err)
	}
	return claims(t, string(b))
}

// claims parses the JSON payload of a token, and fails the test on an error.
func claims(t testingT, payload string) *Claims {
	t.Helper()
	c, err := ParseClaims([]byte(payload))
	if err != nil {
		t.Fatalf("ParseClaims(%s): %v", payload, err)
	}
	return c
}

// numericDate formats Unix milliseconds as a JWT NumericDate: seconds, with a fraction if needed.
func numericDate(ms int64) string {
	b, _ := json.Marshal(float64(ms) / 1000)
	return string(b)
}

// wantStatus stops the test unless the verdict v has the status want. what describes the token that was checked.
func wantStatus(t testingT, what string, v Verdict, want Status) {
	t.Helper()
	if v.Status != want {
		t.Fatalf("Check(%s) = %s (cause %q, rule %s), want %s", what, v.Status, v.Cause, v.Rule.Class, want)
	}
}

// wantUnknown stops the test unless the verdict v is Unknown with this cause. what describes the token that was
// checked.
func wantUnknown(t testingT, what string, v Verdict, cause Cause) {
	t.Helper()
	if v.Status != Unknown || v.Cause != cause {
		t.Fatalf("Check(%s) = %s (cause %q), want unknown (cause %q)", what, v.Status, v.Cause, cause)
	}
}

// wantFieldError stops the test unless err is a *FieldError with this field and kind, which matches ErrInvalid and
// names the limit.
func wantFieldError(t testingT, err error, field, kind string) {
	t.Helper()
	var f *FieldError
	if !errors.As(err, &f) || f.Field != field || f.Kind != kind {
		t.Fatalf("error = %v, want a FieldError for %s of kind %s", err, field, kind)
	}
	if !errors.Is(err, ErrInvalid) {
		t.Fatalf("error = %v, want one that matches ErrInvalid", err)
	}
	if f.Limit == "" {
		t.Fatalf("error = %v, want one that names the limit", err)
	}
}

// ms converts a duration to milliseconds.
func ms(d time.Duration) int64 { return d.Milliseconds() }

// isErr is short for errors.Is.
func isErr(err, target error) bool { return errors.Is(err, target) }

// liveRecords returns the records of the table that are live at now, in the order of their fingerprints.
func liveRecords(table *Table, now int64) (list []Record) {
	table.Select(Fingerprint{}, math.MaxInt, now, anyDot, func(r Record, _ uint64) bool {
		list = append(list, r)
		return true
	})
	return list
}

// bothClocks returns the options of a plan for which the wall clock and the jump-filtered clock agree.
func bothClocks(now int64) PlanOptions { return PlanOptions{Wall: now, Filtered: now} }

// planBare plans exactly the match of r, without the equivalent forms and the parts that [Table.Plan] adds.
func (t *Table) planBare(r Request, wall, filtered int64) (Plan, error) {
	plan, err := t.Policy().planMatch(r, clocks{wall, filtered, int64(t.slack) * 1000})
	plan.markLong(wall)
	return plan, err
}

// stamp returns r, the record of rev, with the timestamp that [Table.StampPlan] gives it.
func stamp(table *Table, rev Revocation, r Record, now int64) (Record, error) {
	records := []Record{r}
	_, err := table.StampPlan(Plan{Revocations: []Revocation{rev}}, records, 0, now, now)
	return records[0], err
}

// anyDot makes [Table.Select] visit every record.
func anyDot(uint64) bool { return true }
