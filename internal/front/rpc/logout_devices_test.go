package rpc_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/token"
)

// device is a login whose refresh tokens are rotated.
type device struct {
	app
	sid             string // as JSON
	access, refresh string
}

// signNow signs a token that is issued at the node's time.
func (a app) signNow(claims string) string {
	return a.sign(a.Clock.Now().Unix()-apitest.Noon.Unix(), claims)
}

func (a app) login(sid string) *device {
	d := &device{app: a, sid: sid}
	d.issue("")
	return d
}

func (d *device) issue(next string) {
	d.access = d.signNow(`"sub":7,"sid":` + d.sid)
	d.refresh = d.signNow(`"sub":7,"type":"refresh","sid":` + d.sid + next)
	d.Advance(2 * time.Second)
}

// renew rotates the refresh token, and returns the auth_time of its successor.
func (d *device) renew(what string) string {
	d.t.Helper()
	r := d.Post("Rotate", `{"token":"`+d.refresh+`"}`)
	if got := r.Field("outcome"); got != "ROTATION_ROTATED" {
		d.t.Fatalf("Rotate %s = %s, want ROTATION_ROTATED", what, got)
	}
	d.issue(fmt.Sprintf(`,"gen":%s,"auth_time":%s`, r.Field("next.gen"), r.Field("next.auth_time")))
	d.wantVerdict("ACTIVE", "the access token of "+what, d.access)
	return r.Field("next.auth_time")
}

func (a app) logOutOtherDevices(access, refresh string) (notes string) {
	a.t.Helper()
	notes = a.logout(access, `,"scope":"LOGOUT_SCOPE_OTHER_DEVICES","refreshToken":"`+refresh+`"`)
	a.Advance(2 * time.Second)
	return notes
}

// newFastApp is newApp with a clock at which a logout waits for a millisecond.
func newFastApp(t *testing.T, issuers ...token.Issuer) app {
	if issuers == nil {
		issuers = []token.Issuer{{Name: apitest.AppIssuer}}
	}
	a := app{apitest.WithIssuers(t, issuers...), t}
	a.Advance(time.Duration(999-a.Clock.Now().UnixMilli()%1000) * time.Millisecond)
	return a
}

// After a logout of the other devices, this device can go on rotating its refresh token, whatever form its sid has.
func TestOtherDevicesKeepsItsRenewals(t *testing.T) {
	t.Parallel()
	// The other devices share the last three sids. 7 is the user's id, which a row number may equal by chance.
	for i, sid := range []string{`"V1StGXR8_Z5jdHi6B-myT"`, `"V1StGXR8_Z5j"`, `4711`, `"WEB"`, `"web"`, `7`} {
		t.Run(sid, func(t *testing.T) {
			t.Parallel()
			a, elsewhere := newFastApp(t), `"other"`
			if i >= 3 {
				elsewhere = sid
			}

			before, d := a.login(elsewhere), a.login(sid)
			for round := range 3 { // at first with the tokens of the login, then with renewed ones
				after := a.login(elsewhere)
				a.logOutOtherDevices(d.access, d.refresh)
				for n := range 3 {
					d.renew(fmt.Sprintf("number %d after logout %d", n+1, round+1))
				}
				for _, raw := range []string{before.access, before.refresh, after.access, after.refresh} {
					a.wantVerdict("REVOKED", "another device", raw)
				}
			}

			a.logout(d.access, `,"scope":"LOGOUT_SCOPE_EVERYWHERE"`)
			if got := a.Post("Rotate", `{"token":"`+d.refresh+`"}`).Field("outcome"); got != "ROTATION_REVOKED" {
				t.Errorf("Rotate after a logout everywhere = %s, want ROTATION_REVOKED", got)
			}
		})
	}
}

// A logout of the other devices keeps this one even if its refresh token has just been rotated, as a middleware may do
// before the handler runs.
func TestOtherDevicesWithSpentRefreshToken(t *testing.T) {
	t.Parallel()
	a := newFastApp(t)
	d := a.login(`4711`)
	for range 2 {
		access, refresh := d.access, d.refresh
		login := d.renew("before the logout")
		a.logOutOtherDevices(access, refresh)
		if got := d.renew("after the logout"); got != login {
			t.Errorf("auth_time after the logout = %s, want that of the login, %s", got, login)
		}
	}
}

// The refresh token that is issued together with the access token is exempt without being passed.
func TestOtherDevicesWithoutRefreshToken(t *testing.T) {
	t.Parallel()
	for sid, note := range map[string]bool{`"V1StGXR8_Z5jdHi6B-myT"`: false, `4711`: true, `"WEB"`: true} {
		a := newFastApp(t)
		d := a.login(sid)
		d.renew("before the logout")
		if notes := a.logOutOtherDevices(d.access, ""); strings.Contains(notes, "needs_refresh_token") != note {
			t.Errorf("sid %s: notes = %q, want needs_refresh_token: %t", sid, notes, note)
		}
		d.renew("after the logout")
		d.renew("a second time after the logout")
		if notes := a.logOutOtherDevices(d.access, d.refresh); notes != "" {
			t.Errorf("sid %s, with the refresh token: notes = %q, want none", sid, notes)
		}
	}

	// Without a session, the note is due once refresh tokens are known to exist.
	a := newFastApp(t)
	access := a.signNow(`"sub":7`)
	for _, want := range []string{"", "needs_refresh_token "} {
		if notes := a.logOutOtherDevices(access, ""); notes != want {
			t.Errorf("no sid: notes = %q, want %q", notes, want)
		}
		a.wantVerdict("ACTIVE", "a refresh token", a.signNow(`"sub":8,"type":"refresh"`))
	}
}
