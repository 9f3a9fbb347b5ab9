package client_test

import (
	"context"
	"net"
	"testing"

	. "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/rig"
)

// A replica that does not read delays neither the writes nor another replica, and misses nothing. The test uses
// sockets, because only to those does a node write without waiting.
//
// It is not parallel: under the race detector its two copies need both cores of a small machine, and beside the other
// tests they take four times as long.
func TestReplicaThatDoesNotReadDelaysNobody(t *testing.T) {
	s := rig.NewServer(t, rig.AnyPort)
	reading := OpenReady(t, Config{Addrs: []string{s.Addr}})

	gate := make(chan struct{}, 1) // full while the replica must not read
	stuck := OpenReady(t, Config{
		Addrs: []string{s.Addr},
		Dial: func(ctx context.Context, network, addr string) (net.Conn, error) {
			c, err := rig.Dial(ctx, network, addr)
			return gatedConn{c, gate}, err
		},
	})

	const records = 150_000 // more than the buffers of a socket hold
	func() {
		gate <- struct{}{}
		defer func() { <-gate }()
		s.Revoke(t, rig.DenyOldTokens(t, 0, records)...)
		WaitCaughtUp(t, reading, s)
		if v := stuck.Check(rig.AliceClaims(t, "old149999")); v.Status == revocation.Revoked {
			t.Error("the replica has the last record, so it has not stopped reading")
		}
	}()

	WaitCaughtUp(t, stuck, s)
	WantStatus(t, stuck, "old149999", revocation.Revoked)
}

// gatedConn holds back what it has read while its gate is full.
type gatedConn struct {
	net.Conn
	gate chan struct{}
}

func (c gatedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.gate <- struct{}{}
	<-c.gate
	return n, err
}
