package admission

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/ttlstore"
)

// Names for the boolean arguments of Gate.Ticket, quotas.take and Ticket.Close.
const (
	realWrite, dryRun           = false, true
	writeSucceeded, writeFailed = false, true
)

var noon = time.Date(2026, 11, 2, 12, 0, 0, 0, time.UTC)

func match(t testing.TB, text string) revocation.Match {
	t.Helper()
	m, err := revocation.ParseMatch(text)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// testGate returns a gate with an empty table. By default its clock stands still at noon.
func testGate(t testing.TB, c Config) *Gate {
	t.Helper()
	c.Key = revocation.Key{1}
	table, err := revocation.NewTable(revocation.TableConfig{
		Key: c.Key, Store: ttlstore.Config{Heap: true, MaxItems: 1000},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = table.Close() })
	c.Table, c.Deadline, c.Own = table, func(until uint32) uint32 { return until }, func() int { return 0 }
	if c.Now == nil {
		c.Now = func() time.Time { return noon }
	}
	if c.Records == 0 {
		c.Records, c.OwnRecords = 1000, 1000
	}
	return New(c)
}

// setPolicy gives the gate's table other settings for issuers.
func setPolicy(t testing.TB, g *Gate, p revocation.Policy) {
	t.Helper()
	if err := p.Validate(); err != nil {
		t.Fatalf("Policy.Validate: %v", err)
	}
	g.cfg.Table.SetPolicy(&p)
}

// planAtNoon returns the plan for a request at noon, and its records.
func planAtNoon(t testing.TB, g *Gate, r revocation.Request) (*revocation.Plan, []revocation.Record) {
	t.Helper()
	plan, err := g.cfg.Table.Plan(r, revocation.PlanOptions{Wall: noon.UnixMilli(), Filtered: noon.UnixMilli()})
	if err != nil {
		t.Fatalf("Plan: %v", err)
	}

	var records []revocation.Record
	for _, rev := range plan.Revocations {
		records = append(records, g.cfg.Table.Record(rev))
	}
	return &plan, records
}

// write admits a request and stores its records, as a node does. It returns the error of Ticket.Admit.
func write(t testing.TB, g *Gate, by *Caller, r revocation.Request) error {
	t.Helper()
	plan, records := planAtNoon(t, g, r)
	ticket := g.Ticket(by, realWrite)
	defer ticket.Close(writeSucceeded)
	if err := ticket.Admit(plan, records, noon.UnixMilli()); err != nil {
		return err
	}

	for _, record := range records {
		if _, err := g.cfg.Table.Merge(record, 1, noon.UnixMilli(), false); err != nil {
			t.Fatalf("Merge: %v", err)
		}
	}
	return nil
}

// revoke returns the request to revoke a match.
func revoke(t testing.TB, m string) revocation.Request {
	t.Helper()
	return revocation.Request{Match: match(t, m)}
}

// enter calls Gate.Enter with one request, and returns the error of that request.
func enter(t testing.TB, g *Gate, by *Caller, r revocation.Request, code string) error {
	t.Helper()
	refused, err := g.Enter(t.Context(), by, []revocation.Request{r}, code)
	if err != nil {
		t.Fatal(err)
	}
	return refused[0]
}

// A remote caller that is limited to one tenant may revoke only within that tenant. That holds for a request's Match
// and for its extra matches in Also, unless the request revokes a single token by its hash.
func TestGrantsLimitRemoteCallers(t *testing.T) {
	g := testGate(t, Config{})
	acme, other := match(t, "iss=i,tenant_id=acme,sub=a"), match(t, "iss=i,org=acme,sub=a")
	byHash := match(t, "iss=i,tenant_id=acme,token.sha256="+strings.Repeat("a", 64))
	grants := []revocation.Match{match(t, "iss=i,tenant_id=acme")}

	// Enter checks a real write, and Rehearse a dry run. Both must give the same answer.
	for name, c := range map[string]struct {
		by   *Caller
		r    revocation.Request
		want error
	}{
		"match within the tenant": {&Caller{Remote: true, Grants: grants}, revocation.Request{Match: acme}, nil},
		"match outside the tenant": {
			&Caller{Remote: true, Grants: grants}, revocation.Request{Match: other}, ErrGrant,
		},
		"extra match outside the tenant": {
			&Caller{Remote: true, Grants: grants},
			revocation.Request{Match: acme, Also: []revocation.Match{other}},
			ErrGrant,
		},
		"extra match outside the tenant, for a single token": {
			&Caller{Remote: true, Grants: grants},
			revocation.Request{Match: byHash, Also: []revocation.Match{other}},
			nil,
		},
		"no grants":              {&Caller{Remote: true}, revocation.Request{Match: other}, nil},
		"local caller":           {&Caller{Grants: grants}, revocation.Request{Match: other}, nil},
		"nil caller":             {nil, revocation.Request{Match: other}, nil},
		"nil caller, all tokens": {nil, revocation.Request{}, nil},
	} {
		if err := enter(t, g, c.by, c.r, ""); !errors.Is(err, c.want) {
			t.Errorf("%s: Enter() = %v, want %v", name, err, c.want)
		}
		if err := g.Rehearse(c.by, &c.r); !errors.Is(err, c.want) {
			t.Errorf("%s: Rehearse() = %v, want %v", name, err, c.want)
		}
	}
}

// A request that revokes all tokens is first refused with a confirmation code, and must be repeated with it. The code
// is valid only for its caller and request. It works on every node, any number of times, until it expires.
func TestConfirmationCodeIsBoundToCallerAndRequest(t *testing.T) {
	now := noon
	cfg := Config{Now: func() time.Time { return now }}
	a, b := testGate(t, cfg), testGate(t, cfg)
	admin := &Caller{ID: "root", Remote: true, Admin: true}
	otherAdmin := &Caller{ID: "toor", Remote: true, Admin: true}
	all := revocation.Request{}
	block := revocation.Request{Action: revocation.Block}
	issuer := revocation.Request{Match: match(t, "iss=i")}

	// Get a code from gate a by asking to revoke all tokens.
	asked, ok := errors.AsType[*ConfirmError](enter(t, a, admin, all, ""))
	if !ok || !asked.Ends.Equal(noon.Add(ConfirmTime)) || strings.Contains(asked.Error(), asked.Code) {
		t.Fatalf("Enter(revoke all) = %#v, want a ConfirmError that lasts ConfirmTime and hides its code", asked)
	}

	// A code is the base32 of its expiry, whose leading zeros are encoded as "A", followed by a MAC.
	forgedMAC := "A" + asked.Code[1:len(asked.Code)-1] + "A"
	forgedExpiry := strings.Replace(asked.Code, "A", "B", 1)

	for name, c := range map[string]struct {
		by   *Caller
		r    revocation.Request
		code string
		want error
	}{
		"same caller and request":  {by: admin, r: all, code: asked.Code},
		"another caller":           {by: otherAdmin, r: all, code: asked.Code, want: ErrConfirm},
		"another action":           {by: admin, r: block, code: asked.Code, want: ErrConfirm},
		"another match":            {by: admin, r: issuer, code: asked.Code, want: ErrConfirm},
		"forged MAC":               {by: admin, r: all, code: forgedMAC, want: ErrConfirm},
		"no code":                  {by: admin, r: all, want: ErrConfirm},
		"forged expiry":            {by: admin, r: all, code: forgedExpiry, want: ErrConfirm},
		"not a code":               {by: admin, r: all, code: "yes", want: ErrConfirm},
		"an unblock needs no code": {by: admin, r: revocation.Request{Action: revocation.Unblock}},
		"one user needs no code":   {by: admin, r: revocation.Request{Match: match(t, "sub=a")}},
	} {
		for i, g := range []*Gate{a, b, a} {
			where := []string{"on the issuing node", "on another node", "on the issuing node again"}[i]
			if err := enter(t, g, c.by, c.r, c.code); !errors.Is(err, c.want) {
				t.Errorf("%s: Enter() %s = %v, want %v", name, where, err, c.want)
			}
		}
	}

	// The code expires after exactly ConfirmTime.
	now = noon.Add(ConfirmTime - time.Millisecond)
	if err := enter(t, b, admin, all, asked.Code); err != nil {
		t.Errorf("Enter just before the code expires = %v, want nil", err)
	}
	now = noon.Add(ConfirmTime)
	if err := enter(t, b, admin, all, asked.Code); !errors.Is(err, ErrConfirm) {
		t.Errorf("Enter with an expired code = %v, want ErrConfirm", err)
	}
}

// A writer may use up its burst, and is then told how long to wait. A stream waits instead, until its context ends.
func TestRateLimitRefusesCallsAndDelaysStreams(t *testing.T) {
	g := testGate(t, Config{})
	g.SetRates(Rates{Writer: 1, Stream: 1, Issuer: 1_000_000})
	w := &Caller{Name: "w", Remote: true, Grants: []revocation.Match{match(t, "iss=i")}}
	requests := func(iss string, n int) (list []revocation.Request) {
		for range n {
			list = append(list, revocation.Request{Match: match(t, "iss="+iss+",sub=a")})
		}
		return list
	}

	// Refused requests are not charged, so the whole burst is left afterwards.
	if refused, err := g.Enter(t.Context(), w, requests("j", minBurst), ""); err != nil || len(refused) != minBurst {
		t.Errorf("Enter(outside the grant) = %d refused, %v; want %d, nil", len(refused), err, minBurst)
	}
	if _, err := g.Enter(t.Context(), w, requests("i", minBurst), ""); err != nil {
		t.Errorf("Enter(a whole burst) = %v, want nil", err)
	}

	// The clock stands still and the rate is one record a second, so two more records need a wait of 2 s.
	_, err := g.Enter(t.Context(), w, requests("i", 2), "")
	if limit, ok := errors.AsType[*RateError](err); !ok || !errors.Is(err, ErrRate) || limit.Issuer ||
		limit.Wait != 2*time.Second {
		t.Errorf("Enter(2 beyond the burst) = %#v, want the writer's RateError with a wait of 2s", err)
	}

	// The same writer has a separate bucket for streams.
	stream := *w
	stream.Stream = true
	if _, err := g.Enter(t.Context(), &stream, requests("i", minBurst), ""); err != nil {
		t.Errorf("Enter(stream, a whole burst) = %v, want nil", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := g.Enter(ctx, &stream, requests("i", 1), ""); !errors.Is(err, context.Canceled) {
		t.Errorf("Enter(canceled stream, beyond the burst) = %v, want context.Canceled", err)
	}
}

// A call that exceeds the rate of one issuer is charged neither to its writer nor to its other issuers.
func TestRateLimitedCallIsRefunded(t *testing.T) {
	g := testGate(t, Config{})
	g.SetRates(Rates{Writer: 1, Issuer: 1})

	// call sends half a burst of requests for each issuer.
	call := func(name string, issuers ...string) error {
		var list []revocation.Request
		for _, iss := range issuers {
			for range minBurst / 2 {
				list = append(list, revocation.Request{Match: match(t, "iss="+iss+",sub=a")})
			}
		}
		_, err := g.Enter(t.Context(), &Caller{Name: name, Remote: true}, list, "")
		return err
	}

	// Writer v uses up the burst of the issuer "full".
	if err := call("v", "full", "full"); err != nil {
		t.Fatal(err)
	}

	// Writer w is refused whenever its call includes that issuer.
	for range 10 { // repeated, because the issuers are charged in random map order
		if limit, ok := errors.AsType[*RateError](call("w", "full", "free")); !ok || !limit.Issuer {
			t.Fatalf("Enter(exhausted issuer) = %#v, want an issuer's RateError", limit)
		}
	}

	// Both w and the issuer "free" still have their whole burst.
	if err := call("w", "free", "free"); err != nil {
		t.Errorf("Enter(a whole burst) after refused calls = %v, want nil", err)
	}
}

// A Ticket holds the reservations of one write. Its records count towards the node's capacity until it is closed. They
// still count towards the issuer's quota afterwards, unless the write has failed.
func TestTicketReservesMemoryAndQuota(t *testing.T) {
	g := testGate(t, Config{Records: 2, OwnRecords: 2, IssuerRecords: 2})
	now := noon.UnixMilli()
	admit := func(ticket *Ticket, jti string) error {
		clocks := revocation.PlanOptions{Wall: now, Filtered: now}
		plan, err := g.cfg.Table.Plan(revocation.Request{Match: match(t, "iss=i,jti="+jti)}, clocks)
		if err != nil {
			t.Fatal(err)
		}
		plan.Revocations = []revocation.Revocation{plan.Main()} // one record, without its parts
		return ticket.Admit(&plan, []revocation.Record{g.cfg.Table.Record(plan.Main())}, now)
	}
	w := &Caller{Name: "w"}

	// A dry run reserves nothing, so it can exceed the limit of 2 records.
	rehearsal := g.Ticket(w, dryRun)
	for range 3 {
		if err := admit(&rehearsal, "a"); err != nil {
			t.Fatalf("Admit in a dry run = %v, want nil", err)
		}
	}

	// Two pending records fill the memory. After a successful write they still use up the quota.
	first, second := g.Ticket(w, realWrite), g.Ticket(w, realWrite)
	if err := errors.Join(admit(&first, "a"), admit(&first, "b")); err != nil {
		t.Fatal(err)
	}
	if err := admit(&second, "c"); !errors.Is(err, revocation.ErrFull) {
		t.Errorf("Admit with 2 pending records = %v, want ErrFull", err)
	}
	first.Close(writeSucceeded)
	if err := admit(&second, "c"); !errors.Is(err, ErrQuota) || g.Pending() != 0 {
		t.Errorf("Admit after a successful write = %v with %d pending, want ErrQuota with 0", err, g.Pending())
	}

	// A failed write refunds its quota.
	g = testGate(t, Config{IssuerRecords: 1})
	first, second = g.Ticket(w, realWrite), g.Ticket(w, realWrite)
	if err := admit(&first, "a"); err != nil {
		t.Fatal(err)
	}
	first.Close(writeFailed)
	if err := admit(&second, "b"); err != nil {
		t.Errorf("Admit after a failed write = %v, want nil", err)
	}
}

// A writer may revoke by only a few distinct sets of claim names ("shapes"). A dry run that is refused by that limit
// must not refund quota, because it was never charged. Otherwise writers could gain quota with dry runs.
func TestRefusedDryRunRefundsNoQuota(t *testing.T) {
	g := testGate(t, Config{IssuerRecords: revocation.WriterShapes})
	now, w := noon.UnixMilli(), &Caller{Name: "w"}
	admit := func(claim string, rehearsal bool) error {
		clocks := revocation.PlanOptions{Wall: now, Filtered: now}
		plan, err := g.cfg.Table.Plan(revocation.Request{Match: match(t, "iss=i,"+claim+"=a")}, clocks)
		if err != nil {
			t.Fatal(err)
		}
		plan.Revocations = []revocation.Revocation{plan.Main()} // one record, without its parts
		ticket := g.Ticket(w, rehearsal)
		return ticket.Admit(&plan, []revocation.Record{g.cfg.Table.Record(plan.Main())}, now)
	}

	// Use up both the writer's shapes and the quota.
	for i := range revocation.WriterShapes {
		if err := admit(fmt.Sprintf("c%d", i), realWrite); err != nil {
			t.Fatal(err)
		}
	}

	// The quota is checked first. Raise it for a moment, so that the dry run fails at the limit on shapes instead.
	g.cfg.IssuerRecords++
	if err := admit("new", dryRun); !errors.Is(err, revocation.ErrShapes) {
		t.Fatalf("Admit(dry run with one shape too many) = %v, want ErrShapes", err)
	}
	g.cfg.IssuerRecords--

	// The quota is still used up, even for a claim name that the writer has used before.
	if err := admit("c0", realWrite); !errors.Is(err, ErrQuota) {
		t.Errorf("Admit(one record beyond the quota) = %v, want ErrQuota", err)
	}
}

// On a full node, only an admin's blocks and unblocks may use the reserve, and only until that is full too.
func TestReserveIsForBlocksOfAdmins(t *testing.T) {
	g := testGate(t, Config{Records: 1, OwnRecords: 1000, Reserve: 1})
	writer, admin := &Caller{Name: "w"}, &Caller{Admin: true}

	for _, step := range []struct {
		by     *Caller
		action revocation.Action
		match  string
		want   error
	}{
		{writer, revocation.Revoke, "iss=i,jti=a", nil},
		{writer, revocation.Block, "iss=i,sub=b", revocation.ErrFull},
		{admin, revocation.Revoke, "iss=i,jti=c", revocation.ErrFull},
		{admin, revocation.Block, "iss=i,sub=d", nil},
		{admin, revocation.Block, "iss=i,sub=e", revocation.ErrFull},
	} {
		r := revocation.Request{Action: step.action, Match: match(t, step.match)}
		if err := write(t, g, step.by, r); !errors.Is(err, step.want) {
			t.Fatalf("Admit(%v %s, Admin: %t) = %v, want %v", step.action, step.match, step.by.Admin, err, step.want)
		}
	}
}

// A node's own records, stored and pending, never exceed OwnRecords, because its peers would refuse the rest. Full says
// whether the two records of a logout still fit.
func TestOwnRecordsAreLimitedExactly(t *testing.T) {
	for _, c := range []struct {
		name                     string
		ownRecords, own, pending int
		want                     error
	}{
		{"room for two", 10, 5, 3, nil},
		{"one more stored", 10, 6, 3, revocation.ErrFull},
		{"one more pending", 10, 5, 4, revocation.ErrFull},
		{"no limit below that of the table", 100, 99, 0, nil},
	} {
		g := testGate(t, Config{Records: 100, OwnRecords: c.ownRecords})
		g.cfg.Own = func() int { return c.own }
		g.pendingRecords.Store(int64(c.pending))
		if err := g.Full(); !errors.Is(err, c.want) {
			t.Errorf("%s: Full() = %v, want %v", c.name, err, c.want)
		}
	}
}

// Each writer has its own allowance of shapes, and an admin needs none.
func TestShapesAreLimitedForEachWriter(t *testing.T) {
	g := testGate(t, Config{})
	for i := range revocation.WriterShapes {
		if err := write(t, g, &Caller{Name: "w"}, revoke(t, fmt.Sprintf("jti=a,c%d=a", i))); err != nil {
			t.Fatalf("Admit(shape %d) = %v, want nil", i, err)
		}
	}

	for claim, c := range map[string]struct {
		by   Caller
		want error
	}{
		"same":  {Caller{Name: "w"}, revocation.ErrWriterShapes},
		"other": {Caller{Name: "v"}, nil},
		"admin": {Caller{Name: "w", Admin: true}, nil},
	} {
		if err := write(t, g, &c.by, revoke(t, "jti=a,"+claim+"=a")); !errors.Is(err, c.want) {
			t.Errorf("Admit(one more shape) by the %s caller = %v, want %v", claim, err, c.want)
		}
	}
}

// A request whose last shape is refused keeps neither its quota nor its other shapes.
func TestRefusedShapeReleasesTheRest(t *testing.T) {
	g := testGate(t, Config{IssuerRecords: revocation.WriterShapes + 1})
	w := &Caller{Name: "w"}
	for i := range revocation.WriterShapes - 1 {
		if err := write(t, g, w, revoke(t, fmt.Sprintf("iss=i,jti=a,c%d=a", i))); err != nil {
			t.Fatalf("Admit(shape %d) = %v, want nil", i, err)
		}
	}

	// That leaves quota for two records, but only one shape.
	two := revoke(t, "iss=i,jti=a,first=a")
	two.Also = []revocation.Match{match(t, "iss=i,jti=a,second=a")}
	if err := write(t, g, w, two); !errors.Is(err, revocation.ErrShapes) {
		t.Fatalf("Admit(two more shapes) = %v, want ErrShapes", err)
	}
	if err := write(t, g, w, revoke(t, "iss=i,jti=a,third=a")); err != nil {
		t.Errorf("Admit(one more shape) after the refusal = %v, want nil", err)
	}
}

// A dry run makes no shape live, so it uses up nothing of its writer's allowance.
func TestDryRunDefinesNoShape(t *testing.T) {
	g := testGate(t, Config{})
	plan, records := planAtNoon(t, g, revoke(t, "iss=i,jti=a"))
	ticket := g.Ticket(&Caller{Name: "w"}, dryRun)
	if err := ticket.Admit(plan, records, noon.UnixMilli()); err != nil || len(g.cfg.Table.Shapes()) != 0 {
		t.Errorf("Admit(dry run) = %v and leaves the shapes %v, want nil and none", err, g.cfg.Table.Shapes())
	}
}

// To close a ticket again releases nothing more.
func TestTicketIsClosedOnce(t *testing.T) {
	g := testGate(t, Config{IssuerRecords: 1})
	plan, records := planAtNoon(t, g, revoke(t, "iss=i,jti=a"))
	ticket := g.Ticket(&Caller{Name: "w"}, realWrite)
	if err := ticket.Admit(plan, records, noon.UnixMilli()); err != nil {
		t.Fatalf("Admit() = %v, want nil", err)
	}

	ticket.Close(writeSucceeded)
	ticket.Close(writeFailed)
	if g.Pending() != 0 || charged(g) != 1 {
		t.Errorf("Close twice leaves %d records pending and %d charged, want 0 and 1", g.Pending(), charged(g))
	}
}

// The zero Ticket, for writes without limits, has no gate.
func TestZeroTicketHoldsNothing(t *testing.T) {
	var ticket Ticket
	ticket.Save(func(key string, _ []byte) { t.Errorf("Save() puts %q, want nothing", key) })
	ticket.Close(writeFailed)
}
