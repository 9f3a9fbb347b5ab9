package admission

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/revocation"
)

// askedFor returns the demand for a confirmation that an admin gets for r.
func askedFor(t testing.TB, g *Gate, r revocation.Request) *ConfirmError {
	t.Helper()
	err := enter(t, g, &Caller{Remote: true, Admin: true}, r, "")
	asked, ok := errors.AsType[*ConfirmError](err)
	if !ok {
		t.Fatalf("Enter(%s) = %v, want a ConfirmError", textOf(r.Match), err)
	}
	return asked
}

// An issuer that reports a logout of all its users cannot repeat the request with a code.
func TestReportedRequestNeedsNoConfirmation(t *testing.T) {
	r := revocation.Request{Match: match(t, "iss=i"), Reported: true}
	if err := enter(t, testGate(t, Config{}), &Caller{Remote: true}, r, ""); err != nil {
		t.Errorf("Enter(a reported request for the whole issuer) = %v, want nil", err)
	}
}

// A code confirms a request, but gives no right to make it.
func TestConfirmationCodeWidensNoGrant(t *testing.T) {
	g := testGate(t, Config{})
	all := revocation.Request{}
	for _, code := range []string{"", askedFor(t, g, all).Code} {
		if err := enter(t, g, limitedTo(t, "iss=i"), all, code); !errors.Is(err, ErrGrant) {
			t.Errorf("Enter(revoke all, code %q) with a grant for one issuer = %v, want ErrGrant", code, err)
		}
	}
}

// Nobody can make a code without the cluster's key.
func TestConfirmationCodeNeedsTheClustersKey(t *testing.T) {
	all, stranger := revocation.Request{}, newCodeSigner(revocation.Key{2})
	code, err := stranger.sign("root", &all, noon.Add(ConfirmTime).UnixMilli())
	if err != nil {
		t.Fatalf("sign: %v", err)
	}

	err = enter(t, testGate(t, Config{}), &Caller{ID: "root", Remote: true}, all, code)
	if !errors.Is(err, ErrConfirm) {
		t.Errorf("Enter(with another cluster's code) = %v, want ErrConfirm", err)
	}
}

// A relative time has moved on when the request is repeated. Any other time makes it another request.
func TestConfirmationCodeFollowsRelativeTimes(t *testing.T) {
	g := testGate(t, Config{})
	at := func(d time.Duration) int64 { return noon.Add(d).UnixMilli() }
	code := askedFor(t, g, revocation.Request{IssuedBefore: at(-time.Hour), ExpiresAt: at(time.Hour)}).Code

	for name, c := range map[string]struct {
		cutoff, end int64
		want        error
	}{
		"the same times":    {at(-time.Hour), at(time.Hour), nil},
		"both moved on":     {at(-time.Hour + ConfirmTime), at(time.Hour + ConfirmTime), nil},
		"a later cutoff":    {at(-time.Hour+ConfirmTime) + 1, at(time.Hour), ErrConfirm},
		"a later end":       {at(-time.Hour), at(time.Hour+ConfirmTime) + 1, ErrConfirm},
		"an earlier end":    {at(-time.Hour), at(time.Hour) - 1, ErrConfirm},
		"the cutoff at now": {0, at(time.Hour), ErrConfirm},
		"no end":            {at(-time.Hour), 0, ErrConfirm},
	} {
		r := revocation.Request{IssuedBefore: c.cutoff, ExpiresAt: c.end}
		if err := enter(t, g, &Caller{Remote: true, Admin: true}, r, code); !errors.Is(err, c.want) {
			t.Errorf("Enter(%s) = %v, want %v", name, err, c.want)
		}
	}
}

// The caller decides by the description whether to confirm.
func TestConfirmationDescribesTheEffect(t *testing.T) {
	g := testGate(t, Config{})
	issuer := match(t, "iss=i")
	for want, r := range map[string]revocation.Request{
		"every token of every issuer issued before now":                {},
		"every token of the issuer issued before 2026-11-02T12:00:00Z": {Match: issuer, IssuedBefore: noon.UnixMilli()},
		"every token of the issuer, old or new, until it is unblocked": {Match: issuer, Action: revocation.Block},
		"every token of the issuer, old or new, until 2026-11-02T12:00:00Z": {
			Match: issuer, Action: revocation.Block, ExpiresAt: noon.UnixMilli(),
		},
		"every token of the issuer whose claim ver is below 3, missing or not an integer": {
			Match: issuer, Below: &revocation.Below{Claim: "ver", Value: 3},
		},
	} {
		if got := askedFor(t, g, r).Effect; got != want {
			t.Errorf("Enter() describes the effect as %q, want %q", got, want)
		}
	}
}

// A demand for confirmation names the configured issuers that the request affects, with those that share its users.
func TestConfirmationNamesTheIssuers(t *testing.T) {
	g := testGate(t, Config{})
	setPolicy(t, g, revocation.Policy{Issuers: map[string]revocation.Settings{
		"a": {UserPool: "staff"}, "b": {UserPool: "staff"}, "c": {},
	}})

	for _, c := range []struct {
		m    revocation.Match
		want []string
	}{
		{revocation.Match{}, []string{"a", "b", "c"}},
		{match(t, "iss=b"), []string{"b", "a"}},
		{match(t, "iss=c"), []string{"c"}},
		{match(t, "iss=unknown"), nil},
	} {
		if got := askedFor(t, g, revocation.Request{Match: c.m}).Issuers; !slices.Equal(got, c.want) {
			t.Errorf("Enter(%s) names the issuers %q, want %q", textOf(c.m), got, c.want)
		}
	}
}

// A withdrawal makes revoked tokens valid again, so a remote caller must confirm it. The code is for the rule as that
// caller has read it.
func TestWithdrawalNeedsItsOwnConfirmation(t *testing.T) {
	g := testGate(t, Config{})
	root := &Caller{ID: "root", Remote: true, Admin: true}
	r := revocation.Request{Action: revocation.Withdraw, Match: match(t, "iss=i")}

	// Enter does not know the rule yet, and leaves the question to the ticket.
	if err := enter(t, g, root, r, ""); err != nil {
		t.Fatalf("Enter(withdrawal) = %v, want nil", err)
	}
	ticket := g.Ticket(root, realWrite)
	err := ticket.ConfirmWithdrawal(&r, "the rule", "")
	asked, ok := errors.AsType[*ConfirmError](err)
	if !ok || !errors.Is(err, ErrWithdrawal) || asked.Effect != "the rule" {
		t.Fatalf("ConfirmWithdrawal(no code) = %#v, want a ConfirmError with ErrWithdrawal and the effect", err)
	}

	for name, c := range map[string]struct {
		by           *Caller
		rehearsal    bool
		effect, code string
		want         error
	}{
		"same caller and rule": {root, realWrite, "the rule", asked.Code, nil},
		"changed rule":         {root, realWrite, "another rule", asked.Code, ErrWithdrawal},
		"another caller":       {&Caller{ID: "toor", Remote: true}, realWrite, "the rule", asked.Code, ErrWithdrawal},
		"dry run":              {root, dryRun, "the rule", "", nil},
		"local caller":         {&Caller{}, realWrite, "the rule", "", nil},
		"nil caller":           {nil, realWrite, "the rule", "", nil},
	} {
		ticket := g.Ticket(c.by, c.rehearsal)
		if err := ticket.ConfirmWithdrawal(&r, c.effect, c.code); !errors.Is(err, c.want) {
			t.Errorf("%s: ConfirmWithdrawal() = %v, want %v", name, err, c.want)
		}
	}
}
