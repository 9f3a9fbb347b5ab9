package rpc_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/internal/token"
)

// device is one session of the user 7, with its current access and refresh token.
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

// issue gives the device new tokens, and advances the clock by 2 s. next holds extra claims for the refresh token.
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

// newFastApp is like newApp, but for the given issuers. A logout waits for the next whole second, so it sets the clock
// to 1 ms before one.
func newFastApp(t *testing.T, issuers ...token.Issuer) app {
	if issuers == nil {
		issuers = []token.Issuer{{Name: apitest.AppIssuer}}
	}
	a := app{apitest.WithIssuers(t, issuers...), t}
	a.Advance(time.Duration(999-a.Clock.Now().UnixMilli()%1000) * time.Millisecond)
	return a
}

// After a logout of the other devices, this device can go on rotating its refresh token, whatever form its sid has.
func TestDeviceCanRotateAfterLoggingOutOtherDevices(t *testing.T) {
	t.Parallel()
	// The first three sids belong to this device alone. In the last three cases, all devices have the same sid. The sid
	// 7 is also the user's id, as a database row number may be by chance.
	for i, sid := range []string{`"V1StGXR8_Z5jdHi6B-myT"`, `"V1StGXR8_Z5j"`, `4711`, `"WEB"`, `"web"`, `7`} {
		t.Run(sid, func(t *testing.T) {
			t.Parallel()
			a, otherSID := newFastApp(t), `"other"`
			if i >= 3 {
				otherSID = sid
			}

			// d is this device. The devices before and after log in earlier and later than d, and must both be revoked.
			before, d := a.login(otherSID), a.login(sid)
			for round := range 3 { // at first with the tokens of the login, then with renewed ones
				after := a.login(otherSID)
				a.logOutOtherDevices(d.access, d.refresh)
				for n := range 3 {
					d.renew(fmt.Sprintf("number %d after logout %d", n+1, round+1))
				}
				for _, raw := range []string{before.access, before.refresh, after.access, after.refresh} {
					a.wantVerdict("REVOKED", "another device", raw)
				}
			}

			// A logout everywhere revokes this device too.
			a.logout(d.access, `,"scope":"LOGOUT_SCOPE_EVERYWHERE"`)
			if got := a.Post("Rotate", `{"token":"`+d.refresh+`"}`).Field("outcome"); got != "ROTATION_REVOKED" {
				t.Errorf("Rotate after a logout everywhere = %s, want ROTATION_REVOKED", got)
			}
		})
	}
}

// A logout of the other devices keeps this one even if its refresh token has just been rotated, as a middleware may do
// before the handler runs.
func TestLogoutOfOtherDevicesKeepsJustRotatedToken(t *testing.T) {
	t.Parallel()
	a := newFastApp(t)
	d := a.login(`4711`)

	// Log out with the tokens from before a rotation. renew fails the test if the device can no longer rotate. The
	// second round starts from tokens that were themselves renewed.
	for range 2 {
		access, refresh := d.access, d.refresh
		login := d.renew("before the logout")
		a.logOutOtherDevices(access, refresh)
		if got := d.renew("after the logout"); got != login {
			t.Errorf("auth_time after the logout = %s, want that of the login, %s", got, login)
		}
	}
}

// A logout of the other devices keeps the refresh token that was issued together with the access token, even if the
// request omits it. If the sid is too short to be unique, the response advises passing the refresh token.
func TestLogoutOfOtherDevicesKeepsOmittedRefreshToken(t *testing.T) {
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

	// If tokens have no sid, the advice appears only after the node has seen a refresh token, in the second round.
	a := newFastApp(t)
	access := a.signNow(`"sub":7`)
	for _, want := range []string{"", "needs_refresh_token "} {
		if notes := a.logOutOtherDevices(access, ""); notes != want {
			t.Errorf("no sid: notes = %q, want %q", notes, want)
		}
		a.wantVerdict("ACTIVE", "a refresh token", a.signNow(`"sub":8,"type":"refresh"`))
	}
}
