package view

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/revokd/revokd/internal/revocation"
)

// lateReplica is a fake replica that receives all awaited writes at the time from.
type lateReplica struct{ from time.Time }

func (r lateReplica) Holds([]Position) bool { return !time.Now().Before(r.from) }

func (r lateReplica) Reach(ctx context.Context, needs []Position) bool {
	select {
	case <-time.After(time.Until(r.from)):
	case <-ctx.Done():
	}
	return r.Holds(needs)
}

// A caller can require that a check sees its earlier writes. After.Check waits for those writes if they could change
// the verdict, for at most AfterWait or half of the caller's remaining time. If they do not arrive, the verdict is
// Unknown with CauseAfter.
func TestAfterCheckWaitsForMissingWrites(t *testing.T) {
	type verdict = revocation.Verdict
	revokedBy := func(class revocation.Class, names ...string) verdict {
		rule := revocation.Rule{Class: class, Shape: &revocation.Shape{Names: names}}
		return verdict{Status: revocation.Revoked, Rule: rule}
	}
	var (
		active         = verdict{Status: revocation.Active}
		revoked        = revokedBy(revocation.ClassDeny, "iss", "jti")
		hashed         = revokedBy(revocation.ClassDeny, revocation.TokenSHA256)
		keyRevoked     = revokedBy(revocation.ClassDeny, revocation.HeaderKID)
		blocked        = revokedBy(revocation.ClassBlock, "jti")
		loggedOut      = revokedBy(revocation.ClassIssuedBefore, "sub")
		belowThreshold = revokedBy(revocation.ClassBelow, "sub")
		unusableClaim  = verdict{Cause: revocation.CauseClaim}
		expired        = verdict{Cause: revocation.CauseExpired}
		stale          = verdict{Cause: revocation.CauseStale}
		notReady       = verdict{Cause: revocation.CauseNotReady}
		missing        = verdict{Cause: revocation.CauseAfter}
	)

	const soon, never = 100 * time.Millisecond, time.Hour
	for _, test := range []struct {
		name              string
		arrives, deadline time.Duration // when the writes arrive, and when the caller gives up
		unreadable        bool          // the header was too long
		before, after     verdict       // the table's verdict without and with the writes
		want              verdict
		held              bool          // whether Check must report that the writes have arrived
		waits             time.Duration // how long Check must take
	}{
		{name: "writes present", after: active, want: active, held: true},
		{name: "writes present, replica stale", after: stale, want: stale, held: true},
		{
			name:    "revocation arrives in time",
			arrives: soon, before: active, after: revoked, want: revoked, held: true, waits: soon,
		},
		{name: "writes never arrive", arrives: never, before: active, want: missing, waits: AfterWait},
		{name: "short deadline", arrives: never, deadline: soon, before: active, want: missing, waits: soon / 2},
		{name: "revoked anyway", arrives: never, before: revoked, want: revoked},
		{name: "revoked by its hash", arrives: never, before: hashed, want: hashed},
		{name: "expired anyway", arrives: never, before: expired, want: expired},
		{name: "unblocked", arrives: soon, before: blocked, after: active, want: active, held: true, waits: soon},
		{
			name:    "exemption from a logout arrives",
			arrives: soon, before: loggedOut, after: active, want: active, held: true, waits: soon,
		},
		{
			name:    "signing key is allowed again",
			arrives: soon, before: keyRevoked, after: active, want: active, held: true, waits: soon,
		},
		{
			name:    "lower threshold",
			arrives: soon, before: belowThreshold, after: active, want: active, held: true, waits: soon,
		},
		{
			name:    "write resolves an unknown verdict",
			arrives: soon, before: unusableClaim, after: active, want: active, held: true, waits: soon,
		},
		{
			name:    "write leaves the logout in force",
			arrives: soon, before: loggedOut, after: loggedOut, want: loggedOut, held: true, waits: soon,
		},
		{name: "missing write might unblock", arrives: never, before: blocked, want: missing, waits: AfterWait},
		{name: "blocked, header too long", unreadable: true, after: blocked, want: blocked},
		{name: "missing and stale", arrives: never, before: stale, want: missing},
		{name: "not ready", arrives: never, before: notReady, want: notReady},
		{name: "active, header too long", unreadable: true, after: active, want: missing},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, began := t.Context(), time.Now()
				if test.deadline > 0 {
					var cancel context.CancelFunc
					ctx, cancel = context.WithTimeout(ctx, test.deadline)
					defer cancel()
				}

				r := lateReplica{began.Add(test.arrives)}
				// The position is arbitrary, because lateReplica ignores it.
				v, held := NewAfter(afterKey).Check(ctx, r, []Position{{16, 1}}, !test.unreadable, func() verdict {
					if r.Holds(nil) {
						return test.after
					}
					return test.before
				})
				if v.Status != test.want.Status || v.Cause != test.want.Cause || held != test.held {
					t.Errorf("Check() = %s %s, held %t; want %s %s, held %t",
						v.Status, v.Cause, held, test.want.Status, test.want.Cause, test.held)
				}
				if took := time.Since(began); took != test.waits {
					t.Errorf("the check took %v, want %v", took, test.waits)
				}
			})
		})
	}
}

// At most MaxWaiting checks wait at the same time for writes that the replica lacks. For a further one, wait returns
// false at once.
func TestWaitingChecksAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := NewAfter(afterKey)
		needs := []Position{{Origin: 16, Number: 1}} // arbitrary, because lateReplica ignores it
		for range 2 {                                // the second round shows that the first has freed its places
			began := time.Now()
			r := lateReplica{began.Add(AfterWait / 2)}
			var waiting sync.WaitGroup
			for range MaxWaiting {
				waiting.Go(func() {
					if !a.wait(t.Context(), r, needs) {
						t.Error("wait() within the limit = false, want true")
					}
				})
			}
			synctest.Wait()
			if a.wait(t.Context(), r, needs) || time.Since(began) > 0 {
				t.Errorf("wait() beyond the limit succeeded or blocked (%s), want false at once", time.Since(began))
			}
			waiting.Wait()
		}
	})
}
