package main

import (
	"cmp"
	"errors"
	"net"
	"time"

	"github.com/revokd/revokd/internal/testkit/oracle"
)

// late delays a revocation until the library has succeeded at another node and the user has logged in again. The
// abandoned request must not end that login.
func (s *suite) late() (string, error) {
	c, err := startCluster(oracle.NewHistory(2, 0), nil)
	defer c.close()
	if err != nil {
		return "", err
	}
	host, _, _ := net.SplitHostPort(c.nodes[0].api)
	p, err := startProxy(host, func() string { return c.nodes[0].api })
	if err != nil {
		return "", err
	}
	defer p.close()

	return "no abandoned request ends the next login", s.abandon(c, p)
}

// abandon has p hold back a write, which has its deadline from the answer to a check.
func (s *suite) abandon(c *cluster, p *proxy) error {
	user, url := "late", c.url([]string{p.listener.Addr().String(), c.nodes[1].api})
	if _, err := s.library.do("create", object{"url": url, "frozen": false, "follower": false}); err != nil {
		return err
	}
	old := c.newToken(user, "s")
	if err := cmp.Or(c.ready(), s.expect(old, "active", "")); err != nil { // it opens the connection
		return err
	}

	delay := &delay{release: make(chan struct{})}
	p.delay.Store(delay)
	_, err := s.library.do("write", object{"kind": "user", "user": user, "issuer": c.issuer()})
	time.Sleep(3 * time.Second) // a new token is dated back by up to so much
	login := c.newToken(user, "t")
	p.delay.Store(nil)
	close(delay.release)
	if err == nil && !delay.holding.Load() {
		err = errors.New("the library has not sent it")
	}

	time.Sleep(time.Second) // in which the node would apply the request
	_, closing := s.library.do("close", nil)
	return cmp.Or(err, c.expect(c.nodes[0], old, "", "revoked"), c.expect(c.nodes[0], login, "", "active"), closing)
}
