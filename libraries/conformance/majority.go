package main

import (
	"cmp"
	"fmt"
	"time"

	"github.com/revokd/revokd/internal/testkit/oracle"
)

// majority tests "Fresh or unknown" with real clocks, because the node's clock cannot be moved. The node of the library
// keeps answering, so only fresh_ms can end the remembered verdict.
func (s *suite) majority() (result string, err error) {
	const staleness = 5 * time.Second
	c, err := startCluster(oracle.NewHistory(2, 0), "--max-staleness", staleness.String())
	defer c.close()
	if err != nil {
		return "", err
	}
	create := object{"url": c.url([]string{c.nodes[0].api}), "frozen": false, "follower": s.follows()}
	if _, err := s.library.do("create", create); err != nil {
		return "", err
	}
	defer func() {
		_, closing := s.library.do("close", nil)
		err = cmp.Or(err, closing)
	}()
	token := c.newToken("ann", "s").Text
	check := func(verdicts string) error {
		r, err := s.library.do("check", object{"token": token})
		return cmp.Or(err, expect(r, verdicts, ""))
	}
	if err := until(func() error { return check("active") }); err != nil {
		return "", err
	}
	c.kill(c.nodes[1])
	c.kill(c.nodes[2])
	for killed := time.Now(); time.Since(killed) < staleness+time.Second; time.Sleep(20 * time.Millisecond) {
		alone, right := time.Since(killed), "active|unknown"
		if alone > staleness {
			right = "unknown"
		}
		if err := check(right); err != nil {
			return "", fmt.Errorf("the node has been alone for %v: %w", alone, err)
		}
	}
	if err := c.start(c.nodes[1]); err != nil {
		return "", err
	}
	return "Unknown in time, and Active again", until(func() error { return check("active") })
}
