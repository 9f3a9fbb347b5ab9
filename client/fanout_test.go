package client

import (
	"context"
	"net"
	"testing"
	"time"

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

// A replica tells of its tokens, and learns of a new policy, without a second connection.
func TestReportAndPolicyTravelInSession(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServerWith(t, rig.AnyPort, rig.OneIssuerConfig(24*time.Hour))
		n := &rig.Network{To: s.Addr}
		c := OpenReady(t, Config{Addrs: rig.ThreeNodes[:1], Dial: n.Dial, policyInterval: time.Second})
		before := n.Dials()

		c.Check(rig.ClaimsWith(t, `"sub":"7","iat":$NOW`))
		if err := s.Node.SetPolicy(t.Context(), rig.OneIssuerConfig(48*time.Hour).Policy); err != nil {
			t.Fatalf("SetPolicy: %v", err)
		}
		WaitFor(t, c, "the report at the node", func() bool { return s.Node.Report().Seen != nil })
		WaitFor(t, c, "the new policy", func() bool {
			return c.data.Load().table.Policy().Default.MaxTokenLifetime == 48*time.Hour
		})

		if got := n.Dials() - before; got != 0 {
			t.Errorf("the replica has dialed %d more times, want 0", got)
		}
	})
}

// A report does not wait for the next probe, which a short job would not live to send.
func TestFirstReportIsSentAtOnce(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServerWith(t, rig.AnyPort, rig.OneIssuerConfig(24*time.Hour))
		c := OpenReady(t, Config{Addrs: []string{s.Addr}, ProbeEvery: maxProbeEvery})
		time.Sleep(maxProbeEvery / 4) // the messages of the start are over, and the next probe is far

		began := time.Now()
		c.Check(rig.ClaimsWith(t, `"sub":"7","iat":$NOW`))
		WaitFor(t, c, "the report at the node", func() bool { return s.Node.Report().Seen != nil })
		if took := time.Since(began); rig.InBubble() && took > 3*sampleInterval {
			t.Errorf("the report has taken %v of virtual time, want at most %v", took, 3*sampleInterval)
		}
	})
}
