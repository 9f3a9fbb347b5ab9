package server

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/access"
)

// A call that revokes is detached: it continues after its caller disconnects, until shutdown cancels it. The disconnect
// does cancel a call beyond the limit of detached calls. That limit is Limits.Connections, here 1.
func TestRevocationContinuesAfterDisconnect(t *testing.T) {
	t.Parallel()
	var log bytes.Buffer
	s, err := New(Config{
		Guard: access.NewGuard(access.Config{}), Logger: hclog.New(&hclog.LoggerOptions{Output: &log}),
		Drain: time.Millisecond, Limits: Limits{Connections: 1, Deadline: time.Hour},
	})
	if err != nil {
		t.Fatal(err)
	}
	alive := make(chan bool)
	handler := func(_ http.ResponseWriter, r *http.Request) {
		ctx := r.Context()
		alive <- ctx.Err() == nil
		<-ctx.Done()
		_ = RequestOf(ctx).Done(ctx.Err())
	}
	err = s.Add(Route{Path: "/out", Roles: access.Writers, MaxBody: 1, Revokes: true, Handler: handler})
	if err != nil {
		t.Fatal(err)
	}

	// Make two calls whose caller has already gone. The first takes the only slot for detached calls.
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	for i := range 2 {
		r := httptest.NewRequestWithContext(canceled, http.MethodPost, "http://localhost/out", nil)
		r.RemoteAddr = "127.0.0.1:1"
		go s.rootHandler(httptest.NewRecorder(), r)
		if got := <-alive; got != (i == 0) {
			t.Errorf("call %d continues without its caller: %v, want %v", i, got, i == 0)
		}
	}

	// With a canceled context, Serve shuts down at once and ends the detached call.
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Serve(canceled, ln); err != nil || strings.Count(log.String(), "after its caller left") != 1 {
		t.Errorf("Serve() = %v, want nil and one warning about the detached call in the log:\n%s", err, &log)
	}
}

// A call that revokes continues if its caller disconnects, and its failure is then logged. On the HTTP/1.1 fast path,
// noticing a disconnect costs a goroutine, so only a call that outlasts disconnectWatchDelay is watched and logged.
func TestDisconnectIsWatchedOnlyAfterDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		s, err := New(Config{
			Guard: access.NewGuard(access.Config{}), Logger: hclog.New(&hclog.LoggerOptions{Output: &log}),
		})
		if err != nil {
			t.Fatal(err)
		}
		var callDuration time.Duration
		handler := func(_ http.ResponseWriter, r *http.Request) {
			time.Sleep(callDuration) // the call must be shorter or longer than disconnectWatchDelay
			_ = RequestOf(r.Context()).Done(context.DeadlineExceeded)
		}
		err = s.Add(Route{Path: "/out", Roles: access.Writers, MaxBody: 1, Revokes: true, Handler: handler})
		if err != nil {
			t.Fatal(err)
		}

		for _, callDuration = range []time.Duration{disconnectWatchDelay / 2, 2 * disconnectWatchDelay} {
			// Serve one failing call as the fast path does, on a connection that the client has already closed.
			h := new(disconnectContext)
			h.Context, h.cancel = context.WithCancel(t.Context())
			h.stream = closedConn{}
			r := httptest.NewRequestWithContext(h, http.MethodPost, "http://localhost/out", nil)
			r.RemoteAddr = "127.0.0.1:1"
			h.beginRequest()
			s.ServeHTTP(httptest.NewRecorder(), r)
			_, watched := h.endRequest()
			logged := strings.Contains(log.String(), "after its caller left")
			if want := callDuration > disconnectWatchDelay; watched != want || logged != want {
				t.Errorf("a call of %v: watched = %v, logged = %v, want both %v", callDuration, watched, logged, want)
			}
		}
	})
}

// closedConn is a connection that its client has closed.
type closedConn struct{ net.Conn }

func (closedConn) Read([]byte) (int, error)        { return 0, io.EOF }
func (closedConn) SetReadDeadline(time.Time) error { return nil }
