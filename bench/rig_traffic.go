package main

import (
	"bufio"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"sync"
	"time"
)

// requestsPerLogin is how many requests a token makes on average.
const requestsPerLogin = 50

// traffic sends requests with bearer tokens to a server, over keep-alive connections.
type traffic struct {
	conns []*bufio.ReadWriter

	mu    sync.Mutex // guards the fields below
	inUse []string
	sent  int
}

// newTraffic connects to a server, and makes sure that it rejects a revoked token.
func (r *rig) newTraffic(addr string, conns, tokens int) (*traffic, error) {
	t := &traffic{inUse: make([]string, tokens)}
	for i := range t.inUse {
		t.inUse[i] = newToken()
	}
	for range conns {
		c, err := net.Dial("tcp", addr)
		if err != nil {
			return nil, err
		}
		r.onExit(func() { _ = c.Close() })
		if err := c.SetDeadline(time.Now().Add(patience)); err != nil {
			return nil, err
		}
		t.conns = append(t.conns, bufio.NewReadWriter(bufio.NewReader(c), bufio.NewWriter(c)))
	}
	return t, t.send(0, revokedLogin(0, 1).token(), http.StatusUnauthorized)
}

// next returns a random token of those in use, or that of a new login, which replaces the oldest one.
func (t *traffic) next() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.sent++
	if t.sent%requestsPerLogin != 0 {
		return t.inUse[rand.IntN(len(t.inUse))]
	}
	oldest := t.sent / requestsPerLogin % len(t.inUse)
	t.inUse[oldest] = newToken()
	return t.inUse[oldest]
}

func (t *traffic) request(conn int) error { return t.send(conn, t.next(), http.StatusOK) }

func (t *traffic) requestNew(conn int) error { return t.send(conn, newToken(), http.StatusOK) }

// showAll sends each token in use once, so that a server has them in its cache.
func (t *traffic) showAll() error {
	var wg sync.WaitGroup
	var failure firstError
	for conn := range t.conns {
		wg.Go(func() {
			for i := conn; i < len(t.inUse) && failure.get() == nil; i += len(t.conns) {
				failure.set(t.send(conn, t.inUse[i], http.StatusOK))
			}
		})
	}
	wg.Wait()
	return failure.get()
}

// send writes the request itself, because http.Client would take more CPU time than some of the servers.
func (t *traffic) send(conn int, token string, want int) error {
	c := t.conns[conn]
	fmt.Fprintf(c, "GET /me HTTP/1.1\r\nHost: app\r\nAuthorization: Bearer %s\r\n\r\n", token)
	if err := c.Flush(); err != nil {
		return err
	}
	res, err := http.ReadResponse(c.Reader, nil)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if res.StatusCode != want {
		return fmt.Errorf("status %d instead of %d", res.StatusCode, want)
	}
	_, err = io.Copy(io.Discard, res.Body)
	return err
}
