package client

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/internal/nodepool"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/rig"
	"github.com/revokd/revokd/internal/token"
)

// passwordUser is a user with a real node and client, in virtual time.
type passwordUser struct {
	*Client
	t *testing.T
}

// newPasswordUser returns at the start of a second, so that a logout has a whole second to wait.
func newPasswordUser(t *testing.T) passwordUser {
	c := OpenReady(t, Config{Addrs: []string{rig.NewServer(t, rig.AnyPort).Addr}})
	time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(time.Second + time.Millisecond))) // a new iat
	return passwordUser{c, t}
}

func (u passwordUser) login(device string) string {
	claims := jwt.MapClaims{"sub": "ann", "sid": "a-random-id-of-" + device, "iat": time.Now().Unix()}
	return rig.SignToken(u.t, rig.IssuerSecret, claims)
}

func (u passwordUser) want(want revocation.Status, what, raw string) {
	u.t.Helper()
	claims, err := token.ParseUnverified(raw)
	if err != nil {
		u.t.Fatal(err)
	}
	if got := u.Check(claims).Status; got != want {
		u.t.Errorf("Check(%s) = %s, want %s", what, got, want)
	}
}

// The other devices are logged out before the password is saved, and so is a login with the old password during the
// save. Only a change keeps its own device. The first logout does not wait for the next second.
func TestPasswordChangeLogsOutBeforeAndAfterTheSave(t *testing.T) {
	t.Parallel()
	for name, own := range map[string]revocation.Status{"change": revocation.Active, "reset": revocation.Revoked} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			rig.InVirtualTime(t, func(t *testing.T) {
				u := newPasswordUser(t)
				laptop, phone, began := u.login("laptop"), u.login("phone"), time.Now().Unix()

				var thief string
				save := func() error {
					if time.Now().Unix() != began {
						t.Error("save was called in a later second, want no wait before it")
					}
					u.want(revocation.Revoked, "another device, before the save", phone)
					time.Sleep(2 * time.Second) // a slow save
					thief = u.login("thief")
					u.want(revocation.Active, "a login during the save", thief)
					return nil
				}

				call := func() (Receipt, error) { return u.ChangePassword(t.Context(), laptop, save) }
				if name == "reset" {
					call = func() (Receipt, error) { return u.ResetPassword(t.Context(), User("ann"), save) }
				}
				if r, err := call(); err != nil || r.Outcome != "revoked" {
					t.Fatalf("the call = %+v, %v, want the outcome revoked", r, err)
				}

				u.want(own, "the calling device", laptop)
				u.want(revocation.Revoked, "the login during the save", thief)
				u.want(revocation.Active, "the next login", u.login("tablet"))
				claims, _ := token.ParseUnverified(phone)
				if got := u.Check(claims).Rule.Reason; got != revocation.ReasonPasswordChanged {
					t.Errorf("the reason = %s, want password_changed", got)
				}
			})
		})
	}
}

// A save that fails or panics, or whose caller leaves, may have stored the password. So the second logout is made.
func TestPasswordChangeLogsOutAfterAnyEndOfTheSave(t *testing.T) {
	t.Parallel()
	errSave := errors.New("the commit has timed out")
	for name, c := range map[string]struct {
		end  func(cancel func()) error
		want func(error) bool
	}{
		"error":     {func(func()) error { return errSave }, func(err error) bool { return err == errSave }},
		"panic":     {func(func()) error { panic(errSave) }, func(err error) bool { return err == errSave }},
		"cancelled": {func(cancel func()) error { cancel(); return nil }, isCancelled},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			rig.InVirtualTime(t, func(t *testing.T) {
				u := newPasswordUser(t)
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()

				var thief string
				var err error
				func() {
					defer func() {
						if p := recover(); p != nil {
							err = p.(error)
						}
					}()
					_, err = u.ChangePassword(ctx, u.login("laptop"), func() error {
						time.Sleep(2 * time.Second) // a slow save
						thief = u.login("thief")
						return c.end(cancel)
					})
				}()
				if !c.want(err) {
					t.Errorf("ChangePassword = %v, want the cause of its end", err)
				}

				if name == "cancelled" {
					time.Sleep(time.Second) // the logout goes on in the background
				}
				u.want(revocation.Revoked, "the login during the save", thief)
				u.want(revocation.Active, "the next login", u.login("tablet"))
			})
		})
	}
}

func isCancelled(err error) bool { return errors.Is(err, context.Canceled) }

// If the deadline passes during the save, the error blames neither a node nor DNS.
func TestPasswordChangeReportsItsDeadline(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		u := newPasswordUser(t)
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()

		_, err := u.ResetPassword(ctx, User("ann"), func() error {
			time.Sleep(4 * time.Second) // a save that outlasts the deadline
			return nil
		})
		if !errors.Is(err, context.DeadlineExceeded) || strings.Contains(err.Error(), "no address") {
			t.Errorf("ResetPassword = %v, want only the deadline as its cause", err)
		}
	})
}

// The password stays as it was if the first logout fails, or if the second would have no effect.
func TestPasswordIsNotSavedWithoutALogout(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		u := newPasswordUser(t)
		laptop := u.login("laptop")
		save := func() error {
			t.Error("save was called, want an error before it")
			return nil
		}

		if _, err := u.ChangePassword(t.Context(), laptop, save, IdempotencyKey("k")); !errors.Is(err, ErrConfig) {
			t.Errorf("ChangePassword with an idempotency key = %v, want ErrConfig", err)
		}
		if _, err := u.ResetPassword(t.Context(), User("ann"), nil); !errors.Is(err, ErrConfig) {
			t.Errorf("ResetPassword without a function = %v, want ErrConfig", err)
		}
		u.want(revocation.Active, "the token after refused calls", laptop)

		if _, err := u.ResetPassword(t.Context(), User(""), save); !errors.Is(err, ErrRefused) {
			t.Errorf("ResetPassword of an empty id = %v, want ErrRefused", err)
		}
		_, err := u.ChangePassword(t.Context(), laptop, save, RefreshToken("opaque"))
		if nodepool.KindOf(err) != "malformed" {
			t.Errorf("ChangePassword with an opaque refresh token = %v, want the kind malformed", err)
		}
		u.want(revocation.Active, "a login after the failed call", u.login("tablet"))
	})
}

// BenchmarkPassword times a password change beside two logouts, on a real node. Each call begins right after a whole
// second, which is the worst case.
func BenchmarkPassword(b *testing.B) {
	c, ctx := OpenReady(b, Config{Addrs: []string{rig.NewServer(b, rig.AnyPort).Addr}}), b.Context()
	raw := rig.SignToken(b, rig.IssuerSecret, jwt.MapClaims{"sub": "ann", "sid": "a-random-id-of-a-laptop"})
	logout := func() error {
		_, err := c.LogoutOtherDevices(ctx, raw)
		return err
	}
	change := func() error {
		_, err := c.ChangePassword(ctx, raw, func() error { return nil })
		return err
	}

	for name, calls := range map[string][]func() error{"ChangePassword": {change}, "two-logouts": {logout, logout}} {
		b.Run(name, func(b *testing.B) {
			time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(time.Second + time.Millisecond))) // a new iat
			for b.Loop() {
				for _, call := range calls {
					if err := call(); err != nil {
						b.Fatal(err)
					}
				}
			}
		})
	}
}
