package rpc_test

import (
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/testkit/apitest"
)

// rotatingDevice is a login at an application that rotates refresh tokens as the guide says.
type rotatingDevice struct {
	user, sid       string
	access, refresh string
	refreshID       string // the jti of refresh
}

// signIn returns a new login. sid is nil for tokens without a session.
func signIn(f *apitest.Fixture, user string, sid any) rotatingDevice {
	d, claims := rotatingDevice{user: user}, map[string]any{}
	if sid != nil {
		claims["sid"], d.sid = sid, fmt.Sprint(sid)
	}
	d.sign(f, claims, nil)
	return d
}

// sign gives d new tokens that have the claims both. The refresh token also has those in refresh.
func (d *rotatingDevice) sign(f *apitest.Fixture, both, refresh map[string]any) {
	d.access = f.Mint(devissuer.Params{Sub: d.user, Claims: both})
	d.refreshID = rand.Text()
	claims := map[string]any{"type": "refresh", "jti": d.refreshID}
	maps.Copy(claims, both)
	maps.Copy(claims, refresh)
	d.refresh = f.Mint(devissuer.Params{Sub: d.user, TTL: longestLifetime(f), Claims: claims})
}

func longestLifetime(f *apitest.Fixture) time.Duration {
	return f.Node.Policy().Settings(devissuer.Name).MaxTokenLifetime
}

// rotate spends the refresh token, and returns the function that signs the new tokens.
func (d *rotatingDevice) rotate(f *apitest.Fixture) (sign func()) {
	f.Helper()
	r := f.Post("Rotate", fmt.Sprintf(`{"token":%q}`, d.refresh))
	if r.Field("outcome") != "ROTATION_ROTATED" {
		f.Errorf("%s: Rotate = %s %s, want ROTATION_ROTATED", d.user, r.Code, r.Field("outcome"))
		return func() {}
	}

	d.sid = r.Field("next.sid")
	gen, _ := strconv.ParseFloat(r.Field("next.gen"), 64)
	login, _ := strconv.ParseFloat(r.Field("next.auth_time"), 64)
	return func() {
		d.sign(f, map[string]any{"sid": d.sid}, map[string]any{"gen": int64(gen), "auth_time": int64(login)})
	}
}

func (d *rotatingDevice) active(f *apitest.Fixture) bool {
	return f.Post("Check", fmt.Sprintf(`{"token":%q}`, d.access)).Field("verdict") == "VERDICT_ACTIVE"
}

// keepingWrite revokes the other devices of a user, and names the one that stays.
type keepingWrite struct {
	name, method string
	body         func(d rotatingDevice) string
	// unlinked lists the orders in which the write cannot find the session of a login whose first tokens have none.
	unlinked []string
}

func revokeKeeping(d rotatingDevice, keeps string, args ...any) string {
	return fmt.Sprintf(`{"who":{"user":%q},"keeps":[%s]}`, d.user, fmt.Sprintf(keeps, args...))
}

// The orders in which a write gets the first tokens of a login, and those in which a rotation has replaced them.
var (
	withFirstTokens    = append([]string{"w.rs"}, afterFirstRotation...)
	afterFirstRotation = []string{"rs.o", "r.o.s", "rs.o.rs.w"}
)

var keepingWrites = []keepingWrite{
	{"revoke by access token", "Revoke", func(d rotatingDevice) string {
		return revokeKeeping(d, `{"token":%q}`, d.access)
	}, withFirstTokens},
	{"revoke by both tokens", "Revoke", func(d rotatingDevice) string {
		return revokeKeeping(d, `{"token":%q},{"token":%q}`, d.access, d.refresh)
	}, nil},
	{"revoke by session or jti", "Revoke", func(d rotatingDevice) string {
		if d.sid == "" {
			return revokeKeeping(d, `{"token":%q},{"jti":%q}`, d.access, d.refreshID)
		}
		return revokeKeeping(d, `{"session":%q}`, d.sid)
	}, afterFirstRotation},
	{"logout by access token", "Logout", func(d rotatingDevice) string {
		return fmt.Sprintf(`{"token":%q,"scope":"LOGOUT_SCOPE_OTHER_DEVICES","noWait":true}`, d.access)
	}, withFirstTokens},
	{"logout by both tokens", "Logout", func(d rotatingDevice) string {
		const body = `{"token":%q,"refreshToken":%q,"scope":"LOGOUT_SCOPE_OTHER_DEVICES","noWait":true}`
		return fmt.Sprintf(body, d.access, d.refresh)
	}, nil},
}

// The device that a write keeps stays logged in, whichever of its tokens the write was given, and however close to a
// rotation. A renewal of another session that overlaps the write ends.
func TestKeptDeviceSurvivesItsRotations(t *testing.T) {
	t.Parallel()
	row := 4700
	sessions := map[string]func() any{
		"short":   func() any { row++; return "s" + strconv.Itoa(row) },
		"numeric": func() any { row++; return row },
		"random":  func() any { return rand.Text() },
		"derived": func() any { return nil },
	}
	// Each letter is a step: r rotates, s signs the new tokens, w writes with the newest tokens, o writes with those
	// from before the last rotation, and a dot is two seconds.
	orders := []string{
		"w.rs", "rs.w", "rs.o", "r.o.s", "rs.rs.w", "rs.rs.o", "rs.r.o.s", "rs.w.rs.w", "rs.w.rs.o", "rs.o.rs.w",
	}

	for _, order := range orders {
		f := apitest.Start(t)
		type user struct {
			write              keepingWrite
			device, old, thief rotatingDevice
			sign, signThief    func()
		}
		var users []*user
		for kind, sid := range sessions {
			for _, w := range keepingWrites {
				if kind == "derived" && slices.Contains(w.unlinked, order) {
					continue
				}
				name := fmt.Sprintf("%s/%s/%s", order, kind, w.name)
				users = append(users, &user{write: w, device: signIn(f, name, sid()), thief: signIn(f, name, sid())})
			}
		}

		f.Advance(time.Minute)
		for _, u := range users {
			u.signThief = u.thief.rotate(f)
		}
		f.Advance(time.Second)
		for _, step := range order {
			if step == '.' {
				f.Advance(2 * time.Second)
			}
			for _, u := range users {
				switch step {
				case 'r':
					u.old = u.device
					u.sign = u.device.rotate(f)
				case 's':
					u.sign()
				case 'w', 'o':
					body := u.write.body(map[rune]rotatingDevice{'w': u.device, 'o': u.old}[step])
					if r := f.Post(u.write.method, body); r.Code != "ok" {
						t.Fatalf("%s: %s = %+v, want success", u.device.user, u.write.method, r)
					}
				}
			}
		}

		f.Advance(2 * time.Second)
		for _, u := range users {
			u.signThief()
		}
		awaitOverlapChecks(f)
		for _, u := range users {
			if u.thief.active(f) {
				t.Errorf("%s: the other session is active, want it revoked", u.thief.user)
			}
		}

		// The last pause ends after the cutoff has expired.
		long := longestLifetime(f) * 9 / 10
		for _, pause := range []time.Duration{0, 20 * time.Second, long, long} {
			for _, u := range users {
				if !u.device.active(f) {
					t.Errorf("%s: the kept device is rejected before the pause %s, want active", u.device.user, pause)
				}
			}
			f.Advance(pause)
			for _, u := range users {
				u.device.rotate(f)()
			}
		}
	}
}

// A thief who has rotated twice before a logout loses the tokens of both rotations, however late they are signed.
func TestRenewalsInSuccessionThatOverlapLogoutAreRevoked(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	device, thief := signIn(f, "ann", "4711"), signIn(f, "ann", "4712")
	f.Advance(time.Minute)
	signFirst := thief.rotate(f)
	signFirst()
	signSecond := thief.rotate(f)
	f.Advance(2 * time.Second)

	body := fmt.Sprintf(`{"token":%q,"scope":"LOGOUT_SCOPE_OTHER_DEVICES","noWait":true}`, device.access)
	if r := f.Post("Logout", body); r.Code != "ok" {
		t.Fatalf("Logout = %+v, want success", r)
	}
	awaitOverlapChecks(f)
	for i, sign := range []func(){signFirst, signSecond} {
		sign()
		if thief.active(f) {
			t.Errorf("the token of rotation %d is active, want it revoked", i+1)
		}
	}
}

// Logins may share a short session id. A logout with a token that has just been replaced keeps the tokens of that
// rotation, and no others with the id.
func TestLogoutWithReplacedTokenRevokesLoginsThatShareItsSession(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	device := signIn(f, "ann", "WEB")
	f.Advance(time.Minute)
	before, old := signIn(f, "ann", "WEB"), device
	f.Advance(2 * time.Second)
	device.rotate(f)()
	f.Advance(20 * time.Second)
	after := signIn(f, "ann", "WEB")
	f.Advance(2 * time.Second)

	body := fmt.Sprintf(`{"token":%q,"scope":"LOGOUT_SCOPE_OTHER_DEVICES","noWait":true}`, old.access)
	if r := f.Post("Logout", body); r.Code != "ok" {
		t.Fatalf("Logout = %+v, want success", r)
	}
	got := []bool{before.active(f), device.active(f), after.active(f)}
	if want := []bool{false, true, false}; !slices.Equal(got, want) {
		t.Errorf("an earlier login, the device and a later login are active: %v, want %v", got, want)
	}
}

// awaitOverlapChecks returns when the node has checked all earlier rotations against all earlier writes. It checks them
// in order, so one more rotation that a logout overlaps tells when it is done.
func awaitOverlapChecks(f *apitest.Fixture) {
	f.Helper()
	d := signIn(f, rand.Text(), rand.Text())
	sign := d.rotate(f)
	f.Advance(time.Second)
	if r := f.Post("Revoke", fmt.Sprintf(`{"who":{"user":%q}}`, d.user)); r.Code != "ok" {
		f.Fatalf("Revoke = %+v, want success", r)
	}
	f.Advance(2 * time.Second)
	sign()
	apitest.Eventually(f, "the end of an overlapping renewal", func() bool { return !d.active(f) })
}
