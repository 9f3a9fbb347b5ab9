package admission

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/ttlstore"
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

// testGate returns a gate with an empty table, in front of which it is always noon unless the configuration says otherwise.
func testGate(t testing.TB, c Config) *Gate {
	t.Helper()
	c.Key = revocation.Key{1}
	table, err := revocation.NewTable(revocation.TableConfig{Key: c.Key, Store: ttlstore.Config{Heap: true, MaxItems: 1000}})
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

// enter returns why a caller may not make one request; nil if he may.
func enter(t testing.TB, g *Gate, by *Caller, r revocation.Request, code string) error {
	t.Helper()
	refused, err := g.Enter(t.Context(), by, []revocation.Request{r}, code)
	if err != nil {
		t.Fatal(err)
	}
	return refused[0]
}

// Grants bind remote callers, in the match and in what means the same elsewhere. What names one token by its text needs the grant once.
func TestGrants(t *testing.T) {
	g := testGate(t, Config{})
	acme, other := match(t, "iss=i,tenant_id=acme,sub=a"), match(t, "iss=i,org=acme,sub=a")
	text := match(t, "iss=i,tenant_id=acme,token.sha256="+strings.Repeat("a", 64))
	grants := []revocation.Match{match(t, "iss=i,tenant_id=acme")}
	for name, c := range map[string]struct {
		by   *Caller
		r    revocation.Request
		want error
	}{
		"within":                {&Caller{Remote: true, Grants: grants}, revocation.Request{Match: acme}, nil},
		"outside":               {&Caller{Remote: true, Grants: grants}, revocation.Request{Match: other}, ErrGrant},
		"partly outside":        {&Caller{Remote: true, Grants: grants}, revocation.Request{Match: acme, Also: []revocation.Match{other}}, ErrGrant},
		"one token":             {&Caller{Remote: true, Grants: grants}, revocation.Request{Match: text, Also: []revocation.Match{other}}, nil},
		"no grants":             {&Caller{Remote: true}, revocation.Request{Match: other}, nil},
		"the program itself":    {&Caller{Grants: grants}, revocation.Request{Match: other}, nil},
		"nobody in particular":  {nil, revocation.Request{Match: other}, nil},
		"everything, by itself": {nil, revocation.Request{}, nil},
	} {
		if err := enter(t, g, c.by, c.r, ""); !errors.Is(err, c.want) {
			t.Errorf("%s: %v", name, err)
		}
		if err := g.Rehearse(c.by, &c.r); !errors.Is(err, c.want) {
			t.Errorf("%s, rehearsed: %v", name, err)
		}
	}
}

// A code is good for its caller and its request, on every node of the cluster, as often as it comes, until it ends.
func TestCodes(t *testing.T) {
	now := noon
	a, b := testGate(t, Config{Now: func() time.Time { return now }}), testGate(t, Config{Now: func() time.Time { return now }})
	admin, toor := &Caller{ID: "root", Remote: true, Admin: true}, &Caller{ID: "toor", Remote: true, Admin: true}
	all, block, issuer := revocation.Request{}, revocation.Request{Action: revocation.Block}, revocation.Request{Match: match(t, "iss=i")}
	asked, ok := errors.AsType[*ConfirmError](enter(t, a, admin, all, ""))
	if !ok || !asked.Ends.Equal(noon.Add(ConfirmTime)) || strings.Contains(asked.Error(), asked.Code) {
		t.Fatalf("%+v", asked)
	}
	for name, c := range map[string]struct {
		by   *Caller
		r    revocation.Request
		code string
		want error
	}{
		"the same":       {admin, all, asked.Code, nil},
		"another caller": {toor, all, asked.Code, ErrConfirm},
		"a block":        {admin, block, asked.Code, ErrConfirm},
		"another match":  {admin, issuer, asked.Code, ErrConfirm},
		"another code":   {admin, all, "A" + asked.Code[1:len(asked.Code)-1] + "A", ErrConfirm},
		"no code":        {admin, all, "", ErrConfirm},
		"a later end":    {admin, all, strings.Replace(asked.Code, "A", "B", 1), ErrConfirm},
		"text":           {admin, all, "yes", ErrConfirm},
		"an unblock":     {admin, revocation.Request{Action: revocation.Unblock}, "", nil},
		"one user":       {admin, revocation.Request{Match: match(t, "sub=a")}, "", nil},
	} {
		for _, g := range []*Gate{a, b, a} {
			if err := enter(t, g, c.by, c.r, c.code); !errors.Is(err, c.want) {
				t.Errorf("%s: %v", name, err)
			}
		}
	}
	now = noon.Add(ConfirmTime - time.Millisecond)
	if err := enter(t, b, admin, all, asked.Code); err != nil {
		t.Errorf("in the last moment: %v", err)
	}
	now = noon.Add(ConfirmTime)
	if err := enter(t, b, admin, all, asked.Code); !errors.Is(err, ErrConfirm) {
		t.Errorf("too late: %v", err)
	}
}

// What is refused costs no rate. A stream waits for its rate, and no longer than its context.
func TestPace(t *testing.T) {
	g := testGate(t, Config{})
	g.SetRates(Rates{Writer: 1, Stream: 1, Issuer: 1_000_000})
	w := &Caller{Name: "w", Remote: true, Grants: []revocation.Match{match(t, "iss=i")}}
	requests := func(iss string, n int) (list []revocation.Request) {
		for range n {
			list = append(list, revocation.Request{Match: match(t, "iss="+iss+",sub=a")})
		}
		return list
	}
	if refused, err := g.Enter(t.Context(), w, requests("j", minBurst), ""); err != nil || len(refused) != minBurst {
		t.Errorf("outside of the grant: %d, %v", len(refused), err)
	}
	if _, err := g.Enter(t.Context(), w, requests("i", minBurst), ""); err != nil {
		t.Errorf("as many as may come at once: %v", err)
	}
	_, err := g.Enter(t.Context(), w, requests("i", 2), "")
	if limit, ok := errors.AsType[*RateError](err); !ok || !errors.Is(err, ErrRate) || limit.Issuer || limit.Wait != 2*time.Second {
		t.Errorf("two more: %v", err)
	}
	stream := *w
	stream.Stream = true
	if _, err := g.Enter(t.Context(), &stream, requests("i", minBurst), ""); err != nil {
		t.Errorf("a stream has its own: %v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := g.Enter(ctx, &stream, requests("i", 1), ""); !errors.Is(err, context.Canceled) {
		t.Errorf("a stream that waits: %v", err)
	}
}

// A call that is refused because of one rate costs nothing at the others.
func TestPaceOfRefused(t *testing.T) {
	g := testGate(t, Config{})
	g.SetRates(Rates{Writer: 1, Issuer: 1})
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
	if err := call("v", "full", "full"); err != nil {
		t.Fatal(err)
	}
	for range 10 { // issuers are charged in any order
		if limit, ok := errors.AsType[*RateError](call("w", "full", "free")); !ok || !limit.Issuer {
			t.Fatalf("%+v, not the rate of an issuer", limit)
		}
	}
	if err := call("w", "free", "free"); err != nil {
		t.Errorf("after refused calls: %v", err)
	}
}

// A ticket holds room until it is closed, whatever became of the write; after a failure its quota is free again. A rehearsal takes nothing.
func TestTicket(t *testing.T) {
	g := testGate(t, Config{Records: 2, OwnRecords: 2, IssuerRecords: 2})
	now := noon.UnixMilli()
	admit := func(ticket *Ticket, jti string) error {
		plan, err := g.cfg.Table.Plan(revocation.Request{Match: match(t, "iss=i,jti="+jti)}, now, now)
		if err != nil {
			t.Fatal(err)
		}
		return ticket.Admit(&plan, []revocation.Record{g.cfg.Table.Record(plan.Main())}, now)
	}
	w := &Caller{Name: "w"}
	rehearsal := g.Ticket(w, true)
	for range 3 {
		if err := admit(&rehearsal, "a"); err != nil {
			t.Fatal(err)
		}
	}
	first, second := g.Ticket(w, false), g.Ticket(w, false)
	if err := errors.Join(admit(&first, "a"), admit(&first, "b")); err != nil {
		t.Fatal(err)
	}
	if err := admit(&second, "c"); !errors.Is(err, revocation.ErrFull) {
		t.Errorf("while they are pending: %v", err)
	}
	first.Close(false)
	if err := admit(&second, "c"); !errors.Is(err, ErrQuota) || g.Pending() != 0 {
		t.Errorf("%d pending, %v", g.Pending(), err)
	}
	g = testGate(t, Config{IssuerRecords: 1})
	first, second = g.Ticket(w, false), g.Ticket(w, false)
	if err := admit(&first, "a"); err != nil {
		t.Fatal(err)
	}
	first.Close(true)
	if err := admit(&second, "b"); err != nil {
		t.Errorf("after a write that failed: %v", err)
	}
}

// A rehearsal that is refused for its shape gives nothing back, because it has taken nothing: else writers could rehearse their quota away.
func TestRehearsalOfShapes(t *testing.T) {
	g := testGate(t, Config{IssuerRecords: revocation.WriterShapes})
	now, w := noon.UnixMilli(), &Caller{Name: "w"}
	admit := func(claim string, rehearsal bool) error {
		plan, err := g.cfg.Table.Plan(revocation.Request{Match: match(t, "iss=i,"+claim+"=a")}, now, now)
		if err != nil {
			t.Fatal(err)
		}
		ticket := g.Ticket(w, rehearsal)
		return ticket.Admit(&plan, []revocation.Record{g.cfg.Table.Record(plan.Main())}, now)
	}
	for i := range revocation.WriterShapes {
		if err := admit(fmt.Sprintf("c%d", i), false); err != nil {
			t.Fatal(err)
		}
	}
	g.cfg.IssuerRecords++
	if err := admit("new", true); !errors.Is(err, revocation.ErrShapes) {
		t.Fatal(err)
	}
	g.cfg.IssuerRecords--
	if err := admit("c0", false); !errors.Is(err, ErrQuota) {
		t.Errorf("one more than the quota: %v", err)
	}
}
