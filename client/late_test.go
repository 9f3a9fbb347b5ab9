package client

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/rig"
	"github.com/revokd/revokd/internal/testkit/wait"
	"github.com/revokd/revokd/internal/token"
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
	network    *delayingNetwork
	readFailed atomic.Bool // the client has stopped reading, so the test may read instead
}

func (l *delayingNetwork) dial(ctx context.Context, network, _ string) (net.Conn, error) {
	c, err := rig.Dial(ctx, network, l.to)
	if err != nil {
		return nil, err
	}
	return &delayedConn{Conn: c, network: l}, nil
}

func (c *delayedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if err != nil {
		c.readFailed.Store(true)
	}
	return n, err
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

// deliver sends the request that was held back, and returns when the node has answered it.
func (l *delayingNetwork) deliver(t *testing.T) {
	t.Helper()
	l.mu.Lock()
	held, request := l.held, l.data
	l.mu.Unlock()
	if held == nil {
		t.Fatal("no request was held back, want one")
	}
	defer held.Conn.Close()

	wait.For(t, 30*time.Second, "the client gives up the held connection", held.readFailed.Load)
	if err := held.SetDeadline(time.Now().Add(30 * time.Second)); err != nil {
		t.Fatalf("SetDeadline: %v", err)
	}

	if _, err := held.Conn.Write(request); err != nil {
		t.Fatalf("Write: %v", err)
	}
	res, err := http.ReadResponse(bufio.NewReader(held.Conn), nil)
	if err != nil {
		t.Fatalf("ReadResponse = %v, want the node's answer to the late request", err)
	}
	_ = res.Body.Close()
}

// An attempt of a logout may reach its node only after a retry has succeeded. It must not be applied then, because its
// later cutoff would revoke the user's next login.
func TestLateLogoutAttemptDoesNotRevokeNextLogin(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		// A logout takes two requests: one asks for the node's time, and the next carries that time. Delay each in
		// turn.
		for skip := range 2 {
			s, user := rig.NewServer(t, rig.AnyPort), fmt.Sprint("late-user-", skip)
			l := &delayingNetwork{to: s.Addr, marker: user, skip: skip}
			c := OpenReady(t, Config{Addrs: rig.ThreeNodes, Dial: l.dial})
			if _, err := c.LogoutUser(t.Context(), Who{Issuer: "i", User: user}); err != nil {
				t.Fatalf("LogoutUser: %v", err)
			}

			// The user logs in again, and then the delayed attempt arrives.
			login := rig.SignToken(t, rig.IssuerSecret, jwt.MapClaims{"sub": user, "iat": time.Now().Unix()})
			time.Sleep(time.Millisecond) // so that a cutoff from now on would cover the login
			l.deliver(t)

			claims, err := token.ParseUnverified(login)
			if err != nil {
				t.Fatalf("ParseUnverified: %v", err)
			}
			if v := s.Node.Check(claims); v.Status != revocation.Active {
				t.Errorf("Check(next login) after the late request %d = %s, want Active", skip, v.Status)
			}
		}
	})
}
