package main

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"io/fs"
	"net"
	"os"
	"sync"
	"time"
)

// floorName is the least that a Go server can do for followers that probe it, and that confirm each revocation.
const floorName = "a bare Go server"

// A message to or from the bare server is one of these bytes, and an id.
const (
	helloMessage   = 'h' // a follower's first, which is echoed
	probeMessage   = 'p' // is echoed
	revokeMessage  = 'r' // goes to all followers, and is echoed when all have confirmed it
	confirmMessage = 'c'
)

func floorMessage(kind byte, id string) []byte { return append([]byte{kind}, id...) }

// exchange sends a message to the bare server, and waits for its echo.
func exchange(c net.Conn, message []byte) error {
	if _, err := c.Write(message); err != nil {
		return err
	}
	_, err := io.ReadFull(c, message)
	return err
}

// startFloor starts this program as the bare server. It takes one revocation at a time.
func (r *rig) startFloor(ctx context.Context, t transport) (followed, error) {
	floor, err1 := r.newTarget(floorName, t)
	self, err2 := os.Executable()
	if err := errors.Join(err1, err2); err != nil {
		return followed{}, err
	}
	s, err := r.launch(ctx, r.dir, listening(floor.Addr), self, "-floor", floor.Addr)
	if err != nil {
		return followed{}, err
	}
	writer, err := floor.dial()
	if err != nil {
		return followed{}, err
	}
	r.onExit(func() { _ = writer.Close() })

	var mu sync.Mutex
	logout := func() error {
		mu.Lock()
		defer mu.Unlock()
		return exchange(writer, floorMessage(revokeMessage, newID()))
	}
	return followed{target: floor, pids: []int{s.pid()}, logout: logout}, nil
}

// serveFloor has TLS if its directory has a certificate.
func serveFloor(addr string) error {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	certificate, err := tls.LoadX509KeyPair(peerKeyFile, peerKeyFile)
	if err == nil {
		l = tls.NewListener(l, &tls.Config{Certificates: []tls.Certificate{certificate}})
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	for s := new(floorServer); ; {
		c, err := l.Accept()
		if err != nil {
			return err
		}
		go s.serve(c)
	}
}

type floorServer struct {
	mu          sync.Mutex
	followers   []net.Conn
	unconfirmed sync.WaitGroup
}

// serve ends at the first error, which the other side reports.
func (s *floorServer) serve(c net.Conn) {
	defer c.Close()
	for message := make([]byte, 1+idLength); ; {
		if _, err := io.ReadFull(c, message); err != nil {
			return
		}

		switch message[0] {
		case confirmMessage:
			s.unconfirmed.Done()
			continue
		case helloMessage:
			s.mu.Lock()
			s.followers = append(s.followers, c)
			s.mu.Unlock()
		case revokeMessage:
			if s.broadcast(message) != nil {
				return
			}
		}
		if _, err := c.Write(message); err != nil {
			return
		}
	}
}

// broadcast returns when all followers have confirmed the message.
func (s *floorServer) broadcast(message []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unconfirmed.Add(len(s.followers))
	for _, c := range s.followers {
		if _, err := c.Write(message); err != nil {
			return err
		}
	}
	s.unconfirmed.Wait()
	return nil
}

// followFloor confirms each revocation of the bare server, and probes it each second from the offset on.
func (f *followers) followFloor(t target, offset time.Duration) error {
	c, err := t.dial()
	if err != nil {
		return err
	}
	if err := exchange(c, floorMessage(helloMessage, id(0))); err != nil {
		return err
	}

	go func() { f.failure.set(confirmAll(c)) }()
	go func() {
		time.Sleep(offset) // spreads the probes over the second, as those of replicas are
		probe := floorMessage(probeMessage, id(0))
		for ticks := time.Tick(time.Second); f.failure.get() == nil; <-ticks {
			_, err := c.Write(probe)
			f.failure.set(err)
		}
	}()
	return nil
}

func confirmAll(c net.Conn) (err error) {
	for message := make([]byte, 1+idLength); err == nil; {
		_, err = io.ReadFull(c, message)
		if err == nil && message[0] == revokeMessage {
			message[0] = confirmMessage
			_, err = c.Write(message)
		}
	}
	return err
}
