package transport

import (
	"context"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

func TestCloseEndsDials(t *testing.T) {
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
		t.Error(err)
	}
	if err := <-ended; err == nil {
		t.Error("the call has succeeded")
	}
}

// slowToClose is a connection whose Close, like that of a proxy, takes a moment.
type slowToClose struct {
	net.Conn
	closing chan struct{} // closed when Close begins
	once    sync.Once
	closed  atomic.Bool
}

func (c *slowToClose) Close() error {
	c.once.Do(func() {
		close(c.closing)
		time.Sleep(20 * time.Millisecond) // a Transport.Close that does not wait returns meanwhile
		c.closed.Store(true)
	})
	return nil
}

func TestCloseWaitsForConnectionsThatOthersClose(t *testing.T) {
	for _, name := range []string{"the dial succeeds as it is ended", "its user closes the connection"} {
		t.Run(name, func(t *testing.T) {
			late := name == "the dial succeeds as it is ended"
			c, began := &slowToClose{closing: make(chan struct{})}, make(chan struct{})
			tr := New(nil, func(ctx context.Context, _, _ string) (net.Conn, error) {
				if late {
					close(began)
					<-ctx.Done()
				}
				return c, nil
			})
			go func() {
				if held, err := tr.DialContext(t.Context(), "tcp", "node:1"); err == nil {
					_ = held.Close()
				}
			}()
			select {
			case <-began:
			case <-c.closing:
			}
			if err := tr.Close(); err != nil || !c.closed.Load() {
				t.Errorf("after Close the connection is closed: %t (%v)", c.closed.Load(), err)
			}
		})
	}
}
