package main

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/revokd/revokd/internal/testkit/oracle"
)

// conditions tests that a node reports each fault of an application that uses the library.
func (s *suite) conditions() (string, error) {
	former, err := newCluster(oracle.NewHistory(2, 0)) // only for its CA
	defer former.close()
	if err != nil {
		return "", err
	}

	check := func(c *cluster) error {
		_, err := s.library.do("check", object{"token": c.newToken("ann", "s").Text})
		return err
	}
	logout := func(token string) (reply, error) {
		return s.library.await(s.library.send("write", object{"kind": "logout", "token": token}))
	}
	logoutOtherKey := func(c *cluster) error {
		token, other := c.newToken("ann", "s").Text, c.newToken("bob", "t").Text
		_, err := logout(token[:strings.LastIndexByte(token, '.')] + other[strings.LastIndexByte(other, '.'):])
		return err
	}
	const session = "0b9d7c52-6f1e-4a83-9c47-2d5e8f1a3b60"
	logoutOnce := func(c *cluster, url string) error {
		err := s.create(url)
		if err == nil {
			_, err = s.library.do("write", object{"kind": "logout", "token": c.newToken("ann", session).Text})
		}
		return err
	}

	faults := []fault{
		{"a former CA", "locked_out", func(c *cluster, _ string) error {
			return s.create(former.url([]string{c.nodes[0].api}))
		}, check},
		{"a removed credential", "locked_out", func(_ *cluster, url string) error {
			return s.create(strings.Replace(url, secretOf(oracle.Application), secretOf(oracle.Writer{}), 1))
		}, check},
		{"a wrong key", "logouts_refused", func(_ *cluster, url string) error {
			return s.create(url)
		}, logoutOtherKey},
		{"a changed key", "logouts_rejected", logoutOnce, logoutOtherKey},
		{"a renewal after the logout", "late_tokens", logoutOnce, func(c *cluster) error {
			claims := c.newToken("ann", session).Claims
			claims["iat"] = time.Now().Add(time.Minute).Unix()
			_, err := s.library.do("check", object{"token": oracle.Sign("JWT", claims)})
			return err
		}},
	}
	for _, f := range faults {
		if err := f.provoke(); err != nil {
			return "", fmt.Errorf("with %s: %w", f.name, err)
		}
	}

	_, err = s.library.do("close", nil)
	return fmt.Sprintf("a node reports each of %d faults", len(faults)), err
}

// fault is a mistake in an application or its settings.
type fault struct {
	name      string
	condition string                             // its kind
	prepare   func(c *cluster, url string) error // creates the client; url would work
	call      func(*cluster) error
}

// provoke starts a single node, and repeats f.call until that node reports f.condition.
func (f fault) provoke() error {
	c, err := newCluster(oracle.NewHistory(2, 0))
	defer c.close()
	if err != nil {
		return err
	}
	n, err := c.startAlone()
	if err != nil {
		return err
	}
	if err := until(func() error { return c.expectReadyz(n, `"ready":true`) }); err != nil {
		return err
	}

	if err := f.prepare(c, c.url([]string{n.api})); err != nil {
		return err
	}
	return until(func() error { return cmp.Or(f.call(c), c.expectReadyz(n, `"kind":"`+f.condition+`"`)) })
}

// expectReadyz returns an error unless the node's /readyz has the text want.
func (c *cluster) expectReadyz(n *node, want string) error {
	res, err := c.web.Get("https://" + n.api + "/readyz")
	if err != nil {
		return err
	}
	defer res.Body.Close()

	page, err := io.ReadAll(res.Body)
	if err == nil && !strings.Contains(string(page), want) {
		return fmt.Errorf("/readyz is %s, want %s in it", page, want)
	}
	return err
}
