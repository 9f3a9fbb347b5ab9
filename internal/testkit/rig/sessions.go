package rig

import (
	"context"
	"io"
	"net/http"
	"sync"
)

// IsSession reports whether r opens a client's replication session.
func IsSession(r *http.Request) bool { return r.Header.Get("Revokd-Client") != "" }

// Sessions disturbs the replication sessions of a client, and leaves its other calls alone. The zero value disturbs
// nothing.
type Sessions struct {
	// Before, unless nil, runs before each attempt to begin a session, and may delay or fail it.
	Before func(context.Context) error

	mu       sync.Mutex    // guards the fields below
	released chan struct{} // nil unless the sessions are held
	bodies   []io.Closer
}

// Hold keeps what the nodes send from the client until Release, in present and future sessions.
func (s *Sessions) Hold() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.released = make(chan struct{})
}

// Release undoes Hold.
func (s *Sessions) Release() {
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.released)
	s.released = nil
}

// Cut ends the present sessions.
func (s *Sessions) Cut() {
	s.mu.Lock()
	bodies := s.bodies
	s.bodies = nil
	s.mu.Unlock()
	for _, b := range bodies {
		_ = b.Close() // the session may have ended already
	}
}

// Wrap is for the client's hook Transport.
func (s *Sessions) Wrap(next http.RoundTripper) http.RoundTripper { return sessionTransport{next, s} }

type sessionTransport struct {
	next     http.RoundTripper
	sessions *Sessions
}

func (t sessionTransport) CloseIdleConnections() {
	(&http.Client{Transport: t.next}).CloseIdleConnections()
}

func (t sessionTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	s := t.sessions
	if IsSession(r) && s.Before != nil {
		if err := s.Before(r.Context()); err != nil {
			return nil, err
		}
	}
	res, err := t.next.RoundTrip(r)
	if err != nil || !IsSession(r) {
		return res, err
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.bodies = append(s.bodies, res.Body)
	upgraded, ok := res.Body.(io.Writer)
	res.Body = heldBody{res.Body, r.Context(), s}
	if ok {
		res.Body = struct {
			io.ReadCloser
			io.Writer
		}{res.Body, upgraded}
	}
	return res, nil
}

// heldBody is what a node sends in one session.
type heldBody struct {
	io.ReadCloser
	ctx      context.Context
	sessions *Sessions
}

func (b heldBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.sessions.mu.Lock()
	released := b.sessions.released
	b.sessions.mu.Unlock()
	if released != nil && err == nil {
		select {
		case <-released:
		case <-b.ctx.Done():
			return 0, b.ctx.Err()
		}
	}
	return n, err
}
