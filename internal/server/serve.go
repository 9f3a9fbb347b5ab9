package server

import (
	"context"
	"errors"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

// Serve serves ln until ctx ends, and then shuts down gracefully. The server reports "not ready" and asks streams to
// end, keeps accepting requests for [Config.Linger], and then gives running calls [Config.Drain] to finish. Serve
// returns nil when all have ended. It closes ln.
func (s *Server) Serve(ctx context.Context, ln net.Listener) error {
	l := s.Limits
	protocols := new(http.Protocols)
	protocols.SetHTTP1(true)
	protocols.SetHTTP2(true)
	protocols.SetUnencryptedHTTP2(s.TLS == nil)
	srv := &http.Server{
		Handler: http.HandlerFunc(s.rootHandler), ConnContext: s.ConnContext, Protocols: protocols,
		TLSConfig:         s.serverTLS,
		ReadHeaderTimeout: l.Headers, ReadTimeout: l.Read, WriteTimeout: l.Read + l.Deadline, IdleTimeout: l.Idle,
		MaxHeaderBytes: MaxProxyHeaders, ConnState: s.countFailedHandshake,
		HTTP2: &http.HTTP2Config{
			MaxReceiveBufferPerConnection: http2ConnWindow, MaxReceiveBufferPerStream: http2StreamWindow,
			MaxConcurrentStreams: HTTP2Streams, SendPingTimeout: l.Idle, PingTimeout: l.Read, WriteByteTimeout: l.Read,
		},
		ErrorLog: s.Logger.StandardLogger(&hclog.StandardLoggerOptions{ForceLevel: hclog.Debug}),
	}
	failed := make(chan error, 1)
	limited := s.newListener(ln)

	// srv serves two listeners: the real port, and fast, which yields the connections that the fast path hands back.
	// net/http sets up HTTP/2 only in the first call of Serve, so the real port must go first. BaseContext is called
	// after that setup, which makes it a safe place to start the second Serve.
	var secondServe sync.WaitGroup
	fast := newFastConns(ln.Addr())
	s.fastConns.Store(fast)
	srv.BaseContext = func(from net.Listener) context.Context {
		if from != fast {
			secondServe.Go(func() { _ = srv.Serve(fast) }) // returns only when the server shuts down
		}
		return context.Background()
	}

	go func() {
		if s.TLS != nil {
			failed <- srv.ServeTLS(limited, "", "")
			return
		}
		failed <- srv.Serve(limited)
	}()
	s.Logger.Info("listening", "address", ln.Addr().String(), "tls", s.TLS != nil)

	var err error
	select {
	case err = <-failed:
		close(s.stopping)
		close(s.draining)
		s.cancelDetached()
	case <-ctx.Done():
		// Report "not ready", but keep serving until load balancers have noticed.
		close(s.stopping)
		linger := time.NewTimer(s.Linger)
		defer linger.Stop()
		select {
		case <-linger.C:
		case err := <-failed:
			failed <- err // put it back for the receive below
		}

		// Stop accepting requests, and let the running ones finish.
		close(s.draining)
		drain, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.Drain)
		defer cancel()
		// Revocations keep running after their caller disconnects, so closing connections does not stop them. Cancel
		// them when the drain time is over.
		context.AfterFunc(drain, s.cancelDetached)
		defer time.AfterFunc(unauthenticatedGrace, limited.closeUnauthenticated).Stop()
		if late := srv.Shutdown(drain) != nil; fast.drain(drain) || late {
			s.Logger.Warn("some calls were interrupted at the end", "drain", s.Drain.String())
		}
		if ended := s.beside.Load(); ended != nil {
			select {
			case <-*ended:
			case <-drain.Done():
			}
		}
		<-failed
	}
	close(s.drained)

	// Close the remaining connections. With a canceled context, drain interrupts those on the fast path at once.
	err = errors.Join(err, srv.Close())
	canceled, end := context.WithCancel(ctx)
	end()
	fast.drain(canceled)
	secondServe.Wait()

	// Refuse further handlers, and wait for the running ones.
	s.mu.Lock()
	s.ended = true
	s.mu.Unlock()
	s.runningHandlers.Wait()
	s.Logger.Info("stopped")
	return err
}

// rootHandler handles every request that net/http reads. It counts running handlers so that Serve can wait for them,
// including HTTP/2 handlers whose connections Shutdown has closed.
func (s *Server) rootHandler(w http.ResponseWriter, r *http.Request) {
	if !s.beginHandler() {
		panic(http.ErrAbortHandler)
	}
	defer s.runningHandlers.Done()

	// net/http does not set r.TLS on a connection that the fast path has handed back, so restore it.
	if own, ok := r.Context().Value(connKey{}).(*conn); ok && r.TLS == nil {
		r.TLS = own.tls
	}
	s.ServeHTTP(w, r)
	s.switchToFastPath(w, r)
}

// beginHandler adds a handler to s.runningHandlers. It returns false, and adds none, if the server has ended.
func (s *Server) beginHandler() bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.ended {
		return false
	}
	s.runningHandlers.Add(1)
	return true
}
