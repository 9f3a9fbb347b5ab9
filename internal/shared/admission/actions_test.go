package admission

import (
	"errors"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/revocation"
)

// A mistake in a list of actions is an error. It must not yield the empty set, which allows everything.
func TestParseActions(t *testing.T) {
	for _, c := range []struct {
		texts []string
		want  Actions // 0: an error
	}{
		{[]string{"logout"}, Logout},
		{[]string{"block"}, Block},
		{[]string{"Unblock, wide"}, Unblock | Wide},
		{[]string{"logout,block", "unblock"}, OfApplications},
		{[]string{"logout", "logoff"}, 0},
		{[]string{"wide"}, 0},
		{[]string{""}, 0},
		{nil, 0},
	} {
		if got, err := ParseActions(c.texts); got != c.want || (err != nil) != (c.want == 0) {
			t.Errorf("ParseActions(%q) = %q, %v; want %q, and an error if that is empty",
				c.texts, got.Names(), err, c.want.Names())
		}
	}
}

// Each use of the flag adds to the set, and a malformed one leaves it as it was.
func TestActionsFlagAccumulates(t *testing.T) {
	var a Actions
	if err := errors.Join(a.Set("wide,block"), a.Set("logout")); err != nil || a.String() != "logout,block,wide" {
		t.Errorf("Set(wide,block) and Set(logout) = %v and give %q, want nil and logout,block,wide", err, &a)
	}
	if err := a.Set("all"); err == nil || a != Logout|Block|Wide {
		t.Errorf("Set(all) = %v and gives %q, want an error and no change", err, &a)
	}
}

func TestEmptyActionsHaveAll(t *testing.T) {
	if !Actions(0).Has(OfApplications | Wide) {
		t.Error("Actions(0).Has(all actions) = false, want true")
	}
}

// A request needs the action of its kind, and also Wide unless it names a single user, session or token. The refusal
// says what is lacking.
func TestActionsLimitRemoteCallers(t *testing.T) {
	g := testGate(t, Config{})
	const user, tenant = "iss=i,sub=a", "iss=i,tenant_id=acme"
	const why = ": the match names no single user, session or token"

	for _, c := range []struct {
		has    Actions
		action revocation.Action
		match  string
		lacks  string // empty: the request is allowed
	}{
		{Logout, revocation.Revoke, user, ""},
		{Block, revocation.Block, user, ""},
		{Unblock, revocation.Unblock, user, ""},
		{Block | Unblock | Wide, revocation.Revoke, user, "logout"},
		{Logout | Unblock | Wide, revocation.Block, user, "block"},
		{Logout | Block | Wide, revocation.Unblock, user, "unblock"},

		{0, revocation.Block, tenant, ""},
		{Logout | Wide, revocation.Revoke, tenant, ""},
		{OfApplications, revocation.Revoke, tenant, "wide" + why},
		{Logout | Wide, revocation.Block, tenant, "block"},
		{Logout, revocation.Block, tenant, "block, wide" + why},
	} {
		r := revocation.Request{Action: c.action, Match: match(t, c.match)}
		err := enter(t, g, &Caller{Remote: true, Actions: c.has}, r, "")
		switch {
		case c.lacks == "" && err != nil:
			t.Errorf("Enter(%v %s) with the actions %q = %v, want nil", c.action, c.match, &c.has, err)
		case c.lacks != "" && (!errors.Is(err, ErrAction) || !strings.HasSuffix(limitOf(err), "lacks "+c.lacks)):
			t.Errorf("Enter(%v %s) with the actions %q = %v, want ErrAction that lacks %s",
				c.action, c.match, &c.has, err, c.lacks)
		}
	}
}

// Only an admin may withdraw a revocation, or name rules by their fingerprints, which no grant can be compared with.
func TestWithdrawalsAndFingerprintsNeedAnAdmin(t *testing.T) {
	g := testGate(t, Config{})
	for name, r := range map[string]revocation.Request{
		"withdrawal":             {Action: revocation.Withdraw, Match: match(t, "iss=i,sub=a")},
		"unblock by fingerprint": {Action: revocation.Unblock, Records: []revocation.Fingerprint{{Hi: 1}}},
	} {
		if err := enter(t, g, &Caller{Remote: true}, r, ""); !errors.Is(err, ErrAction) {
			t.Errorf("Enter(%s) by a writer = %v, want ErrAction", name, err)
		}
		if err := enter(t, g, &Caller{Remote: true, Admin: true}, r, ""); err != nil {
			t.Errorf("Enter(%s) by an admin = %v, want nil", name, err)
		}
	}
}

// limitOf returns what a refusal tells the caller about the limit, or "".
func limitOf(err error) string {
	if e, ok := errors.AsType[*revocation.FieldError](err); ok {
		return e.Limit
	}
	return ""
}
