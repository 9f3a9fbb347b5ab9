package admission

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/revocation"
)

// Values of the argument first of Ticket.AdmitMark.
const firstMark, laterMark = true, false

// admitMark calls Ticket.AdmitMark for a session of the issuer "i" and the org "a".
func admitMark(t testing.TB, ticket *Ticket, session string, first bool) error {
	t.Helper()
	table, now := ticket.gate.cfg.Table, noon.UnixMilli()
	c := claimsOf(t, fmt.Sprintf(`{"iss":"i","org":"a","sid":%q,"iat":%d}`, session, noon.Unix()))
	refresh, err := table.Policy().Refresh(c, nil)
	if err != nil {
		t.Fatalf("Refresh: %v", err)
	}

	mark := table.PlanMark(&refresh, revocation.Mark{Generation: 1}, revocation.Record{}, time.Second, now).Main()
	return ticket.AdmitMark(&mark, table.Record(mark), c, first, now)
}

// Rotations of remote callers count towards the node's rate, and towards the caller's own unless it is an admin.
func TestWhichRotationRatesApply(t *testing.T) {
	for name, c := range map[string]struct {
		node int
		by   *Caller
		want error
	}{
		"no rate":                {0, &Caller{Remote: true}, nil},
		"node's rate":            {1, &Caller{Remote: true}, ErrRotations},
		"caller's rate":          {0, &Caller{Remote: true, Rate: 1}, ErrRotations},
		"higher rates":           {2 * minBurst, &Caller{Remote: true, Rate: 2 * minBurst}, nil},
		"admin with a rate":      {0, &Caller{Remote: true, Admin: true, Rate: 1}, nil},
		"admin, and node's rate": {1, &Caller{Remote: true, Admin: true}, ErrRotations},
		"local caller":           {1, &Caller{Rate: 1}, nil},
		"nil caller":             {1, nil, nil},
	} {
		g := testGate(t, Config{Rotations: c.node})
		if err := g.EnterRotations(c.by, minBurst); err != nil {
			t.Errorf("%s: EnterRotations(minBurst) = %v, want nil", name, err)
		}
		if err := g.EnterRotations(c.by, 1); !errors.Is(err, c.want) {
			t.Errorf("%s: EnterRotations(one more) = %v, want %v", name, err, c.want)
		}
	}
}

// Rotations that the node's rate refuses are not charged to their caller, and rotations never delay a logout.
func TestRotationsAreChargedToNoOtherRate(t *testing.T) {
	now := noon
	g := testGate(t, Config{Rotations: minBurst, Now: func() time.Time { return now }})
	w := &Caller{Name: "w", Remote: true, Rate: 1}
	if err := g.EnterRotations(&Caller{Name: "v", Remote: true}, minBurst); err != nil {
		t.Fatalf("EnterRotations(the node's burst) = %v, want nil", err)
	}
	if err := g.EnterRotations(w, minBurst); !errors.Is(err, ErrRotations) {
		t.Fatalf("EnterRotations(beyond the node's burst) = %v, want ErrRotations", err)
	}

	// A second refills the node's bucket, but would add only one token to the caller's.
	now = now.Add(time.Second)
	if err := g.EnterRotations(w, minBurst); err != nil {
		t.Errorf("EnterRotations(the caller's burst) a second later = %v, want nil", err)
	}
	if err := enterMany(t, g, w, "iss=i,sub=a", minBurst); err != nil {
		t.Errorf("Enter(a whole burst) after the rotations = %v, want nil", err)
	}
}

// A caller may rotate a token if it may end the token's session. With claims that the node has not verified, that takes
// a grant for the whole issuer, because the caller could make up the rest.
func TestMayRotate(t *testing.T) {
	policy := testGate(t, Config{}).cfg.Table.Policy()
	end := revoke(t, "iss=i,org=a,sid=s")

	for name, c := range map[string]struct {
		by                   *Caller
		verified, unverified error
	}{
		"no grants":                      {limitedTo(t), nil, nil},
		"the issuer":                     {limitedTo(t, "iss=i"), nil, nil},
		"a part, and the issuer":         {limitedTo(t, "iss=i,org=a", "iss=i"), nil, nil},
		"a part of the issuer":           {limitedTo(t, "iss=i,org=a"), nil, ErrGrant},
		"a part of every issuer":         {limitedTo(t, "org=a"), nil, ErrGrant},
		"a part, and all of another one": {limitedTo(t, "iss=i,org=a", "iss=j"), nil, ErrGrant},
		"another part":                   {limitedTo(t, "iss=i,org=b"), ErrGrant, ErrGrant},
		"another issuer":                 {limitedTo(t, "iss=j"), ErrGrant, ErrGrant},
		"no right to log out":            {&Caller{Actions: Block}, ErrAction, ErrAction},
	} {
		for verified, want := range map[bool]error{true: c.verified, false: c.unverified} {
			if err := c.by.MayRotate(policy, &end, verified); !errors.Is(err, want) {
				t.Errorf("%s: MayRotate(verified = %t) = %v, want %v", name, verified, err, want)
			}
		}
	}
}

// The first mark of a session takes quota, unless the write fails. Later ones replace it, and are free.
func TestOnlyFirstMarksTakeQuota(t *testing.T) {
	org := limitedTo(t, "iss=i,org=a").Grants
	for name, c := range map[string]struct {
		issuerRecords int
		by            *Caller
		want          error
	}{
		"issuer's quota": {1, &Caller{}, ErrQuota},
		"grant's quota":  {0, &Caller{Records: 1, Grants: org}, ErrQuota},
		"no quota":       {0, &Caller{Grants: org}, nil},
		"admin":          {1, &Caller{Admin: true, Records: 1, Grants: org}, nil},
	} {
		g := testGate(t, Config{IssuerRecords: c.issuerRecords})
		for _, failed := range []bool{writeFailed, writeSucceeded} {
			ticket := g.Ticket(c.by, realWrite)
			if err := admitMark(t, &ticket, "s1", firstMark); err != nil {
				t.Fatalf("%s: AdmitMark(first session) = %v, want nil", name, err)
			}
			ticket.Close(failed)
		}

		ticket := g.Ticket(c.by, realWrite)
		if err := admitMark(t, &ticket, "s1", laterMark); err != nil {
			t.Errorf("%s: AdmitMark(first session again) = %v, want nil", name, err)
		}
		if err := admitMark(t, &ticket, "s2", firstMark); !errors.Is(err, c.want) {
			t.Errorf("%s: AdmitMark(second session) = %v, want %v", name, err, c.want)
		}
		if err := write(t, g, c.by, revoke(t, "iss=i,org=a,jti=x")); err != nil {
			t.Errorf("%s: Admit(a revocation) = %v, want nil, because marks have their own quotas", name, err)
		}
	}
}

// New sessions may fill nine tenths of the table, and of the node's own share. The rest is for revocations, while the
// sessions that have a mark go on.
func TestMarksLeaveRoomForRevocations(t *testing.T) {
	for name, c := range map[string]struct {
		cfg       Config
		own, want int
	}{
		"table":                            {Config{Records: 20, OwnRecords: 20}, 1, 17},
		"own share":                        {Config{Records: 100, OwnRecords: 20}, 5, 13},
		"no share below that of the table": {Config{Records: 20, OwnRecords: 20}, 5, 17},
	} {
		// The table begins with one record.
		g := testGate(t, c.cfg)
		if err := write(t, g, nil, revoke(t, "iss=i,jti=a")); err != nil {
			t.Fatalf("%s: Admit() = %v, want nil", name, err)
		}
		g.cfg.Own = func() int { return c.own }

		ticket := g.Ticket(nil, realWrite)
		for i := range c.want {
			if err := admitMark(t, &ticket, fmt.Sprint("s", i), firstMark); err != nil {
				t.Fatalf("%s: AdmitMark(session %d of %d) = %v, want nil", name, i+1, c.want, err)
			}
		}
		if err := admitMark(t, &ticket, "new", firstMark); !errors.Is(err, revocation.ErrFull) {
			t.Errorf("%s: AdmitMark(session %d) = %v, want ErrFull", name, c.want+1, err)
		}

		if err := admitMark(t, &ticket, "s0", laterMark); err != nil || g.Pending() != c.want {
			t.Errorf("%s: AdmitMark(a later mark) = %v with %d pending, want nil with %d",
				name, err, g.Pending(), c.want)
		}
		if err := g.Full(); err != nil {
			t.Errorf("%s: Full() = %v, want nil", name, err)
		}
		ticket.Close(writeSucceeded)
		if got := g.Pending(); got != 0 {
			t.Errorf("%s: Pending() after Close = %d, want 0", name, got)
		}
	}
}
