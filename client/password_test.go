package client

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/internal/nodepool"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/logtest"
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

func (u passwordUser) login(device string) string { return u.loginAt(device, time.Now()) }

// lateLogin returns the token of a login that reads the password now, and takes a second to verify it.
func (u passwordUser) lateLogin() string { return u.loginAt("thief", time.Now().Add(time.Second)) }

func (u passwordUser) loginAt(device string, signed time.Time) string {
	claims := jwt.MapClaims{"sub": "ann", "sid": "a-random-id-of-" + device, "iat": signed.Unix()}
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

// A login that signs up to a second after the save is revoked, wherever in the clock's second the save ends.
func TestPasswordChangeEndsALoginInFlight(t *testing.T) {
	t.Parallel()
	for name, own := range map[string]revocation.Status{"change": revocation.Active, "reset": revocation.Revoked} {
		for _, phase := range []time.Duration{1, 250, 500, 900, 999} {
			t.Run(fmt.Sprintf("%s at %d ms", name, phase), func(t *testing.T) {
				t.Parallel()
				rig.InVirtualTime(t, func(t *testing.T) {
					u := newPasswordUser(t)
					laptop := u.login("laptop")

					var thief string
					var saved time.Time
					save := func() error {
						saved = time.Now().Truncate(time.Second).Add(time.Second + phase*time.Millisecond)
						time.Sleep(time.Until(saved))
						thief = u.lateLogin()
						return nil
					}
					call := func() (Receipt, error) { return u.ChangePassword(t.Context(), laptop, save) }
					if name == "reset" {
						call = func() (Receipt, error) { return u.ResetPassword(t.Context(), User("ann"), save) }
					}
					if _, err := call(); err != nil {
						t.Fatalf("the call = %v, want nil", err)
					}

					if took := time.Since(saved); rig.InBubble() && took > 2100*time.Millisecond {
						t.Errorf("the call returned %v after the save, want about 2 s at most", took)
					}
					u.want(revocation.Active, "the next login", u.login("tablet"))
					u.want(revocation.Revoked, "the login in flight", thief)
					u.want(own, "the calling device", laptop)
				})
			})
		}
	}
}

// The waits of concurrent resets overlap.
func TestPasswordResetsWaitTogether(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		u := newPasswordUser(t)
		began := time.Now()
		var resets sync.WaitGroup
		for id := range 50 {
			resets.Go(func() {
				if _, err := u.ResetPassword(t.Context(), User(id+1), func() error { return nil }); err != nil {
					t.Errorf("ResetPassword(%d) = %v, want nil", id+1, err)
				}
			})
		}
		resets.Wait()
		if took := time.Since(began); rig.InBubble() && took >= 3*time.Second {
			t.Errorf("50 concurrent resets took %v, want as long as one", took)
		}
	})
}

// A call returns as soon as its context ends, and Close waits for the margin and the second logout.
func TestPasswordChangeOutlivesItsCaller(t *testing.T) {
	t.Parallel()
	const saveTime, early = 3 * time.Second, 3300 * time.Millisecond
	type leaveFunc = func(context.Context) (context.Context, context.CancelFunc)
	for name, leave := range map[string]leaveFunc{
		"deadline": func(ctx context.Context) (context.Context, context.CancelFunc) {
			return context.WithTimeout(ctx, early)
		},
		"cancelled": func(ctx context.Context) (context.Context, context.CancelFunc) {
			ctx, cancel := context.WithCancel(ctx)
			time.AfterFunc(early, cancel)
			return ctx, cancel
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			rig.InVirtualTime(t, func(t *testing.T) {
				u := newPasswordUser(t)
				c := OpenReady(t, Config{Addrs: u.cfg.Addrs})
				ctx, cancel := leave(t.Context())
				defer cancel()

				var thief string
				began := time.Now()
				_, err := c.ResetPassword(ctx, User("ann"), func() error {
					time.Sleep(time.Until(began.Add(saveTime)))
					thief = u.lateLogin()
					return nil
				})
				if took := time.Since(began); rig.InBubble() && took != early {
					t.Errorf("ResetPassword took %v, want %v", took, early)
				}
				<-ctx.Done() // the write has its own timer for the deadline, which may fire first
				if !errors.Is(err, ErrUnavailable) || !errors.Is(err, ctx.Err()) {
					t.Errorf("ResetPassword = %v, want the end of its context", err)
				}

				if err := c.Close(); err != nil {
					t.Fatal(err)
				}
				u.want(revocation.Revoked, "the login in flight, after Close", thief)
			})
		})
	}
}

// The second logout is made wherever the deadline falls: in the margin, at its end, or in the node's wait.
func TestPasswordChangeOutlivesAnyDeadline(t *testing.T) {
	t.Parallel()
	for _, ms := range []time.Duration{999, 1000, 1001, 1010, 1100, 1500, 1990} {
		t.Run(fmt.Sprintf("%d ms", ms), func(t *testing.T) {
			t.Parallel()
			rig.InVirtualTime(t, func(t *testing.T) {
				u := newPasswordUser(t)
				c := OpenReady(t, Config{Addrs: u.cfg.Addrs})
				saved := time.Now().Add(3 * time.Second)
				ctx, cancel := context.WithDeadline(t.Context(), saved.Add(ms*time.Millisecond))
				defer cancel()

				var thief string
				_, _ = c.ResetPassword(ctx, User("ann"), func() error {
					time.Sleep(time.Until(saved))
					thief = u.lateLogin()
					return nil
				})
				_ = c.Close() // waits for the logout
				u.want(revocation.Revoked, "the login in flight", thief)
			})
		})
	}
}

// Close waits for a change that is saving, and lets no other begin. It logs one whose save takes too long.
func TestCloseDuringASave(t *testing.T) {
	t.Parallel()
	for _, saveTime := range []time.Duration{3 * time.Second, detachedTimeout + 3*time.Second} {
		t.Run(saveTime.String(), func(t *testing.T) {
			t.Parallel()
			rig.InVirtualTime(t, func(t *testing.T) {
				u := newPasswordUser(t)
				var log logtest.Buffer
				c := OpenReady(t, Config{Addrs: u.cfg.Addrs, Logger: rig.LoggerTo(&log)})
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()

				var closing sync.WaitGroup
				var thief string
				_, _ = c.ResetPassword(ctx, User("ann"), func() error {
					closing.Go(func() { _ = c.Close() })
					cancel()
					time.Sleep(saveTime)

					save := func() error { return errors.New("save was called") }
					if _, err := c.ResetPassword(t.Context(), User("bob"), save); !errors.Is(err, ErrClosed) {
						t.Errorf("ResetPassword after Close has begun = %v, want ErrClosed", err)
					}
					thief = u.lateLogin()
					return nil
				})
				closing.Wait()

				if saveTime < detachedTimeout {
					u.want(revocation.Revoked, "the login in flight, after Close", thief)
				} else if !strings.Contains(log.String(), "during a password change") {
					t.Errorf("the log = %q, want the change that Close has given up", log.String())
				}
			})
		})
	}
}

// The caller gets the error of its save, so that of the second logout is logged.
func TestPasswordChangeLogsTheErrorThatItCannotReturn(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		server := rig.NewServer(t, rig.AnyPort)
		var log logtest.Buffer
		c := OpenReady(t, Config{Addrs: []string{server.Addr}, Logger: rig.LoggerTo(&log)})

		errSave := errors.New("the commit has timed out")
		_, err := c.ResetPassword(t.Context(), User("ann"), func() error { server.Stop(); return errSave })
		_ = c.Close()
		if err != errSave || !strings.Contains(log.String(), "tokens may still be accepted") {
			t.Errorf("ResetPassword = %v with the log %q, want the errors of save and of the logout", err, log.String())
		}
	})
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

				var thief, late string
				var err error
				func() {
					defer func() {
						if p := recover(); p != nil {
							err = p.(error)
						}
					}()
					_, err = u.ChangePassword(ctx, u.login("laptop"), func() error {
						time.Sleep(2 * time.Second) // a slow save
						thief, late = u.login("thief"), u.lateLogin()
						return c.end(cancel)
					})
				}()
				if !c.want(err) {
					t.Errorf("ChangePassword = %v, want the cause of its end", err)
				}

				if name == "cancelled" {
					time.Sleep(passwordMargin + time.Second) // the logout goes on in the background
				}
				u.want(revocation.Revoked, "the login in flight", late)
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
		_ = u.Close() // the second logout needs the node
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
