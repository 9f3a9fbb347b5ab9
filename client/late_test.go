package client

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/token"
)

// delayingNetwork is a network that holds back a connection's data from a certain request on, and delivers it later, also if
// the connection has been closed meanwhile. A kernel does that after packet loss, and for a frozen node.
type delayingNetwork struct {
	to, marker string // the request contains the marker

	mu   sync.Mutex
	skip int // requests with the marker that pass first
	held *delayedConn
	data []byte
}

type delayedConn struct {
	net.Conn
	network *delayingNetwork
}

func (l *delayingNetwork) dial(ctx context.Context, network, _ string) (net.Conn, error) {
	c, err := new(net.Dialer).DialContext(ctx, network, l.to)
	if err != nil {
		return nil, err
	}
	return &delayedConn{c, l}, nil
}

func (c *delayedConn) Write(b []byte) (int, error) {
	l := c.network
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.held == nil && bytes.Contains(b, []byte(l.marker)) {
		if l.skip == 0 {
			l.held = c
		}
		l.skip--
	}
	if l.held != c {
		return c.Conn.Write(b)
	}
	l.data = append(l.data, b...)
	return len(b), nil
}

func (c *delayedConn) Close() error {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	if c.network.held == c {
		return c.SetReadDeadline(time.Unix(1, 0))
	}
	return c.Conn.Close()
}

// An attempt that arrives after the logout has succeeded elsewhere does not end the user's next login.
func TestAbandonedLogout(t *testing.T) {
	t.Parallel()
	const secret = "0123456789abcdef0123456789abcdef"
	var running sync.WaitGroup // not subtests, of which too few run in parallel to share the wait
	defer running.Wait()
	for skip := range 2 { // the request that asks for the node's time, and the one that has it
		s, user := newServer(t, "127.0.0.1:0"), fmt.Sprint("late-user-", skip)
		l := &delayingNetwork{to: s.addr, marker: user, skip: skip}
		c := openReady(t, Config{Addrs: threeNodes, Dial: l.dial})
		running.Go(func() {
			if _, err := c.LogoutUser(t.Context(), Who{Issuer: "i", User: user}); err != nil {
				t.Errorf("LogoutUser: %v", err)
				return
			}
			login := signToken(t, secret, jwt.MapClaims{"sub": user, "iat": time.Now().Unix()})

			l.mu.Lock()
			defer l.mu.Unlock()
			defer l.held.Conn.Close()
			if _, err := l.held.Conn.Write(l.data); err != nil {
				t.Errorf("Write: %v", err)
			}
			time.Sleep(time.Second) // in which the node would apply the request
			claims, err := token.ParseUnverified(login)
			if err != nil || s.node.Check(claims).Status != revocation.Active {
				t.Errorf("request %d has ended the next login: %v", skip, err)
			}
		})
	}
}
