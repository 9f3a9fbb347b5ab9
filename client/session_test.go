package client_test

import (
	"bytes"
	"io"
	"sync/atomic"
	"testing"
	"time"

	. "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/shared/view"
	"github.com/revokd/revokd/internal/testkit/rig"
)

// A message that violates the protocol ends the session.
func TestMalformedMessageEndsTheSession(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		var sent atomic.Bool
		truncated := []byte{0, 0, 0, 0, 3, 0x0a, 1, 0xff} // a message whose frames are the byte 0xff
		addMessage := afterGreeting(func(greeting []byte, rest io.Reader) io.Reader {
			if !sent.Swap(true) {
				greeting = append(greeting, truncated...)
			}
			return io.MultiReader(bytes.NewReader(greeting), rest)
		})

		c := openIntercepted(t, Config{Addrs: []string{rig.NewServer(t, rig.AnyPort).Addr}}, addMessage)
		if st := c.Status(); st.Sessions != 2 || st.LastError == nil {
			t.Errorf("Status() = %+v, want a second session, and the error of the first", st)
		}
	})
}

// Operators find a stale replica by what it reports to its node.
func TestReplicaReportsItsStaleness(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		reported := func(s *rig.Server) time.Duration {
			followers := s.Node.Followers()
			if len(followers) != 1 {
				return -1
			}
			return followers[0].ViewAge
		}

		alone := newLoneNode(t)
		c := OpenReady(t, Config{Addrs: []string{alone.Addr}})
		WaitFor(t, c, "a replica that says it has never synced", func() bool {
			age := reported(alone)
			if age >= 0 && age != view.Oldest {
				t.Fatalf("a replica that has never synced has reported the staleness %s", age)
			}
			return age == view.Oldest
		})

		var sessions rig.Sessions
		s := rig.NewServer(t, rig.AnyPort)
		c = OpenWrapped(t, Config{Addrs: []string{s.Addr}}, sessions.Wrap)
		WaitFor(t, c, "the report of a fresh replica", func() bool { return reported(s) < 2*time.Second })

		// The replica goes on sending, so the age of its last report cannot explain this staleness.
		sessions.Hold()
		WaitFor(t, c, "the report of a stale replica", func() bool { return reported(s) > 3*time.Second })
		if got, want := reported(s), c.Status().QuorumAge; got > want {
			t.Errorf("the node lists the staleness %s, want at most the replica's %s", got, want)
		}
	})
}
