package client_test

import (
	"bytes"
	"io"
	"testing"
	"time"

	. "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/replica"
	"github.com/revokd/revokd/internal/testkit/rig"
)

// If a session's first message has no policy, the client fetches it before the session can make the replica fresh.
func TestReconnectFetchesPolicyThatGreetingLacks(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServerWith(t, rig.AnyPort, rig.OneIssuerConfig(24*time.Hour))
		emptyGreeting := afterGreeting(func(_ []byte, rest io.Reader) io.Reader { // as for a large policy
			return io.MultiReader(bytes.NewReader(make([]byte, 5)), rest)
		})
		n := &rig.Network{To: s.Addr}
		c := openIntercepted(t, Config{Addrs: rig.OneAddress, Dial: n.Dial, Mode: Filter}, emptyGreeting)
		if err := s.Node.SetPolicy(t.Context(), rig.OneIssuerConfig(48*time.Hour).Policy); err != nil {
			t.Fatalf("SetPolicy: %v", err)
		}

		sessions := c.Status().Sessions
		n.Cut(rig.OneAddress...)
		WaitFor(t, c, "a new session", func() bool { return c.Status().Sessions > sessions })

		if got := replica.Of(c).Policy().Default.MaxTokenLifetime; got != 48*time.Hour {
			t.Errorf("MaxTokenLifetime in the new session = %s, want %s", got, 48*time.Hour)
		}
	})
}

// When a node restarts with another policy, the client has the new policy as soon as it has a session.
func TestReconnectRenewsPolicy(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServerWith(t, rig.AnyPort, rig.OneIssuerConfig(24*time.Hour))
		c := OpenReady(t, Config{Addrs: []string{s.Addr}})

		// Restart the node with a shorter token lifetime.
		s.Stop()
		rig.NewServerWith(t, s.Addr, rig.OneIssuerConfig(time.Hour))
		WaitFor(t, c, "a second session", func() bool { return c.Status().Sessions > 1 })

		if got := replica.Of(c).Policy().Default.MaxTokenLifetime; got != time.Hour {
			t.Errorf("MaxTokenLifetime in the new session = %s, want %s", got, time.Hour)
		}
	})
}
