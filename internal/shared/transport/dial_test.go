package transport

import (
	"context"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// Close cancels a dial in progress, so that its request fails.
func TestCloseCancelsPendingDials(t *testing.T) {
	began, ended := make(chan struct{}), make(chan error)
	tr := New(nil, func(ctx context.Context, _, _ string) (net.Conn, error) {
		close(began)
		<-ctx.Done()
		return nil, ctx.Err()
	})
	go func() {
		_, err := (&http.Client{Transport: tr}).Get("http://127.0.0.1:1")
		ended <- err
	}()

	<-began
	if err := tr.Close(); err != nil {
		t.Errorf("Close() = %v, want nil", err)
	}
	if err := <-ended; err == nil {
		t.Error("Get during Close succeeded, want an error")
	}
}

// slowToClose is a connection whose Close, like that of a proxy, takes a moment. Use it in a synctest bubble.
type slowToClose struct {
	net.Conn
	closing atomic.Bool
	closed  chan struct{}
}

// Close returns when the connection is closed, also if another call has begun to close it.
func (c *slowToClose) Close() error {
	if !c.closing.Swap(true) {
		// Virtual time advances only when all goroutines are blocked, so a Transport.Close that does not wait for the
		// connection always returns before this timer fires.
		time.AfterFunc(20*time.Millisecond, func() { close(c.closed) })
	}
	<-c.closed
	return nil
}

// Close returns only when all connections are closed, including one that another goroutine is closing.
func TestCloseWaitsForConnectionsThatOthersClose(t *testing.T) {
	for name, lateDial := range map[string]bool{
		"the dial succeeds just as Close cancels it":  true,
		"another goroutine is closing the connection": false,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := &slowToClose{closed: make(chan struct{})}
				tr := New(nil, func(ctx context.Context, _, _ string) (net.Conn, error) {
					if lateDial {
						<-ctx.Done()
					}
					return c, nil
				})
				var user sync.WaitGroup
				defer user.Wait()
				user.Go(func() {
					if conn, err := tr.DialContext(t.Context(), "tcp", "node:1"); err == nil {
						_ = conn.Close()
					}
				})
				synctest.Wait() // the user is now blocked in the dial, or in conn.Close

				if err := tr.Close(); err != nil {
					t.Errorf("Close() = %v, want nil", err)
				}
				select {
				case <-c.closed:
				default:
					t.Error("Close returned while the connection was open, want it to wait")
				}
			})
		})
	}
}
