package trust

import (
	"context"
	"crypto/tls"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// Recheck aborts the running calls whose credential is no longer trusted, waits for them, and returns their number. Add
// itself aborts a call that is untrusted from the start.
func TestRecheckEndsOnlyUntrustedEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Set
		valid := map[string]bool{"kept": true, "removed": true, "closed": true}
		// add tracks a call that is trusted while valid[name] is true, and that takes a second to abort.
		add := func(name string) (context.Context, func()) {
			ctx, cancel := context.WithCancel(t.Context())
			s.Add(ctx, func() bool { return valid[name] }, func() { time.AfterFunc(time.Second, cancel) })
			return ctx, cancel
		}

		kept, _ := add("kept")
		removed, _ := add("removed")
		late, _ := add("removed before it was added")
		_, closeIt := add("closed")
		closeIt()
		time.Sleep(time.Minute) // virtual time: an entry takes a second to end
		if late.Err() == nil {
			t.Error("Add left an untrusted entry open, want it ended")
		}

		// Recheck must count only "removed", because "closed" has already left the set.
		valid["removed"], valid["closed"] = false, false
		if n := s.Recheck(); n != 1 || removed.Err() == nil || kept.Err() != nil {
			t.Errorf("Recheck() = %d, with removed: %v and kept: %v; want 1, canceled and nil",
				n, removed.Err(), kept.Err())
		}
	})
}

// If a CA is removed just after a handshake has verified the certificate, but before that handshake is complete, the
// connection is still aborted.
func TestCARemovedDuringHandshakeAbortsConnection(t *testing.T) {
	var s Set
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	// The callback runs twice. The handshake's own call accepts the certificate, but triggers a Recheck before it
	// returns. The nested call from that Recheck has HandshakeComplete set, and finds the CA removed.
	cfg := s.Handshake(ctx, &tls.Config{VerifyConnection: func(state tls.ConnectionState) error {
		if state.HandshakeComplete {
			return errors.New("removed")
		}
		s.Recheck()
		return nil
	}}, cancel)
	if err := cfg.VerifyConnection(tls.ConnectionState{}); err != nil || ctx.Err() == nil {
		t.Errorf("VerifyConnection() = %v with the connection's context %v, want nil and canceled", err, ctx.Err())
	}
}
