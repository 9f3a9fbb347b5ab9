//go:build long

package faultlab

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"

	replica "github.com/revokd/revokd/client"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/internal/harness"
)

// stalledConn is a connection whose reads block while stop is set.
type stalledConn struct {
	net.Conn
	stop *atomic.Bool
}

func (s stalledConn) Read(b []byte) (int, error) {
	for s.stop.Load() {
		time.Sleep(10 * time.Millisecond) // it does not read
	}
	return s.Conn.Read(b)
}

// slowSubscriber opens a replica that stops reading once it has caught up.
func (f *Faults) slowSubscriber(rng *rand.Rand, hold time.Duration) bool {
	e := f.tr.clients[rng.IntN(len(f.tr.clients))]
	cfg := f.tr.Config(e.host, "slow", replica.Full)
	var stop atomic.Bool
	dial := cfg.Dial
	cfg.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		c, err := dial(ctx, network, addr)
		return stalledConn{c, &stop}, err
	}

	ctx, cancel := context.WithTimeout(f.tr.T.Context(), hold)
	defer cancel()
	c, err := replica.Open(ctx, cfg)
	if err != nil {
		return false
	}

	ready := c.Ready(ctx)
	stop.Store(true)
	<-ctx.Done()
	stop.Store(false)
	return errors.Join(ready, c.Close()) == nil
}

// flood opens connections to all ports of a node and sends noise or nothing.
func (f *Faults) flood(rng *rand.Rand, hold time.Duration) bool {
	nodes, clients := f.shuffled(rng)
	ctx, cancel := context.WithTimeout(f.tr.T.Context(), hold)
	defer cancel()

	var opened atomic.Int64
	var running sync.WaitGroup
	for i := range 20 {
		running.Go(func() {
			for ctx.Err() == nil {
				conn, err := clients[0].Dial(ctx, "tcp", nodes[0].At([]uint16{7950, 7956}[i%2]))
				if err != nil {
					continue
				}
				opened.Add(1)
				if i < 10 {
					SendNoise(conn)
				} else {
					<-ctx.Done() // it says nothing
					_ = conn.Close()
				}
			}
		})
	}
	running.Wait()
	return opened.Load() > 100
}

// logouts revokes twenty thousand tokens of one account.
func (f *Faults) logouts(rng *rand.Rand, hold time.Duration) bool {
	m := f.tr.Nodes[rng.IntN(len(f.tr.Nodes))]
	ctx, cancel := context.WithTimeout(f.tr.T.Context(), max(hold, 5*time.Second))
	defer cancel()

	s := m.API.RevokeStream(ctx)
	run := rng.Uint64()
	go func() {
		defer func() { _ = s.CloseRequest() }() // Receive says what was wrong
		for i := range 20 {
			req := &revokdv1.RevokeStreamRequest{}
			if i == 0 {
				req.Options = &revokdv1.WriteOptions{Ack: revokdv1.AckLevel_ACK_LEVEL_LOCAL}
			}
			for k := range 1000 {
				id := fmt.Sprint("logout-", run, "-", i*1000+k)
				match := &revokdv1.Match{Claims: map[string]string{"iss": harness.Issuer, "sub": "victim", "jti": id}}
				req.Items = append(req.Items, &revokdv1.RevokeRequest{
					ExpiresAt: harness.InAnHour(), Target: &revokdv1.RevokeRequest_Match{Match: match},
				})
			}
			if s.Send(req) != nil {
				return
			}
		}
	}()

	for acked := int64(0); ; {
		res, err := s.Receive()
		if err != nil {
			_ = s.CloseResponse() // it has ended
			return acked > 1000
		}
		acked = res.GetAcknowledged()
	}
}

// reconnects opens thirty replicas at once, and closes each when it has caught up.
func (f *Faults) reconnects(rng *rand.Rand, hold time.Duration) bool {
	e := f.tr.clients[rng.IntN(len(f.tr.clients))]
	ctx, cancel := context.WithTimeout(f.tr.T.Context(), hold)
	defer cancel()

	var came atomic.Int64
	var running sync.WaitGroup
	for i := range 30 {
		running.Go(func() {
			c, err := replica.Open(ctx, f.tr.Config(e.host, fmt.Sprint("crowd-", i), replica.Full))
			if err != nil {
				return
			}
			if c.Ready(ctx) == nil {
				came.Add(1)
			}
			if err := c.Close(); err != nil {
				f.tr.T.Error(err)
			}
		})
	}
	running.Wait()
	return came.Load() > 0
}
