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

// delayingNetwork holds back a connection's data from a certain request on, so that the test can deliver it later, even
// after the client has closed the connection. A kernel does that after packet loss, and for a frozen node.
type delayingNetwork struct {
	to     string // the node's address
	marker string // a text by which the requests to delay are recognized

	mu   sync.Mutex
	skip int          // how many requests with the marker still pass before one is held back
	held *delayedConn // the connection whose data is held back; nil until there is one
	data []byte       // what was held back
}

// delayedConn is a connection of a delayingNetwork.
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

// Close only interrupts the reads of the held connection, which must stay open for the late delivery.
func (c *delayedConn) Close() error {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	if c.network.held == c {
		return c.SetReadDeadline(time.Unix(1, 0))
	}
	return c.Conn.Close()
}

// An attempt of a logout may reach its node only after a retry has succeeded. It must not be applied then, because its
// later cutoff would revoke the user's next login.
func TestLateLogoutAttemptDoesNotRevokeNextLogin(t *testing.T) {
	t.Parallel()

	// The cases run in goroutines, because too few subtests run in parallel to share the wait.
	var running sync.WaitGroup
	defer running.Wait()

	// A logout takes two requests: one asks for the node's time, and the next carries that time. Delay each in turn.
	for skip := range 2 {
		s, user := newServer(t, "127.0.0.1:0"), fmt.Sprint("late-user-", skip)
		l := &delayingNetwork{to: s.addr, marker: user, skip: skip}
		c := openReady(t, Config{Addrs: threeNodes, Dial: l.dial})
		running.Go(func() {
			if _, err := c.LogoutUser(t.Context(), Who{Issuer: "i", User: user}); err != nil {
				t.Errorf("LogoutUser: %v", err)
				return
			}
			login := signToken(t, issuerSecret, jwt.MapClaims{"sub": user, "iat": time.Now().Unix()})

			// The user has logged in again. Now deliver the delayed attempt.
			l.mu.Lock()
			defer l.mu.Unlock()
			defer l.held.Conn.Close()
			if _, err := l.held.Conn.Write(l.data); err != nil {
				t.Errorf("Write: %v", err)
			}
			time.Sleep(time.Second) // gives the node the time to apply the request, if it wrongly would
			claims, err := token.ParseUnverified(login)
			if err != nil || s.node.Check(claims).Status != revocation.Active {
				t.Errorf("after the late request %d the next login is not Active (parse error: %v), want Active",
					skip, err)
			}
		})
	}
}
