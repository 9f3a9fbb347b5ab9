package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/golang-jwt/jwt/v5"
)

// The row and the tables of the scenario, by which its goals find them.
const (
	logoutTokens     = "revokd, a logout token of a provider"
	logoutEverywhere = "logout/everywhere"
	logoutRate       = "logout/64"
)

// sign signs claims as the provider of the scenario does.
func (s *signers) sign(claims jwt.MapClaims) (string, error) {
	now := time.Now()
	for name, v := range map[string]any{"iss": shopIssuer, "iat": now.Unix(), "exp": now.Add(time.Hour).Unix()} {
		claims[name] = v
	}
	t := jwt.NewWithClaims(jwt.SigningMethodES256, claims)
	t.Header["kid"] = "ec"
	return t.SignedString(s.ec)
}

// logout returns what a provider sends when a session ends.
func (s *signers) logout(session string) ([]byte, error) {
	raw, err := s.sign(jwt.MapClaims{"sub": "user", "sid": session, "jti": session, "events": map[string]any{"http://schemas.openid.net/event/backchannel-logout": map[string]any{}}})
	body := "logout_token=" + raw
	return fmt.Appendf(nil, "POST /logout/backchannel HTTP/1.1\r\nHost: shop.example\r\nContent-Type: application/x-www-form-urlencoded\r\nContent-Length: %d\r\n\r\n%s", len(body), body), err
}

// line is a connection to a node.
type line struct {
	conn    net.Conn
	answers *bufio.Reader
}

// status sends a request and returns the status of the answer.
func (l *line) status(request []byte) (int, error) {
	if _, err := l.conn.Write(request); err != nil {
		return 0, err
	}
	res, err := http.ReadResponse(l.answers, nil)
	if err != nil {
		return 0, err
	}
	return res.StatusCode, res.Body.Close()
}

// runLogout measures what a logout at an identity provider takes until no node lets the session in, and how many there may be.
func runLogout(ctx context.Context, r *Result, o options) error {
	const nodes = 3
	rounds, logouts, slot := 3, 1000, time.Second
	if o.quick {
		rounds, logouts, slot = 1, 100, 200*time.Millisecond
	}
	dir, err := os.MkdirTemp("", "revokd-bench")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	keys, err := newSigners(dir)
	if err != nil {
		return err
	}
	agents, err := newCluster(ctx, o.program, dir, nodes, nil, "--issuers", filepath.Join(dir, "issuers.json"))
	if err != nil {
		return err
	}
	defer agents.stop()
	var lines []*line // one to the first node for the provider, and one to each for a gateway
	for _, port := range []string{agents.nodes[0].port, agents.nodes[0].port, agents.nodes[1].port, agents.nodes[2].port} {
		c, err := net.Dial("tcp", "127.0.0.1:"+port)
		if err != nil {
			return err
		}
		defer c.Close()
		lines = append(lines, &line{c, bufio.NewReader(c)})
	}
	r.table(Table{ID: logoutEverywhere, Title: "From the provider's request until all 3 nodes refuse the session, one after the other"})
	r.table(Table{ID: logoutRate, Title: "Logout tokens that 3 nodes accept, 64 connections", Higher: true})
	for round := range rounds + 1 {
		progress("round %d of %d", round, rounds)
		took := histogram()
		for i := range logouts {
			if err := ctx.Err(); err != nil {
				return err
			}
			d, err := logoutOnce(ctx, keys, lines, fmt.Sprintf("session-%d-%d", round, i))
			if err != nil {
				return err
			}
			record(took, d)
		}
		many := &asked{addr: "127.0.0.1:" + agents.nodes[0].port}
		for i := range int(slot.Seconds() * 20_000) { // more than are accepted: one that comes again would be covered
			request, err := keys.logout(fmt.Sprintf("many-%d-%d", round, i))
			if err != nil {
				return err
			}
			many.requests = append(many.requests, request)
		}
		if err := many.open(64); err != nil {
			return err
		}
		m := closedLoop(slot, 64, many.call)
		many.close()
		if m.failed > 0 {
			r.fail(fmt.Sprintf("%d logouts", m.failed), m.err)
		}
		if round == 0 { // it warms up
			continue
		}
		r.quantiles(logoutEverywhere, logoutTokens, "ms", took, map[string]float64{"nodes": nodes})
		r.add(logoutRate, logoutTokens, "logouts", "/s", m.reached, map[string]float64{"nodes": nodes})
	}
	return nil
}

// logoutOnce sends the logout of a session by the first line, and returns how long it takes until the others are refused.
func logoutOnce(ctx context.Context, keys *signers, lines []*line, session string) (time.Duration, error) {
	raw, err1 := keys.sign(jwt.MapClaims{"sub": "user", "sid": session, "jti": "access-" + session})
	request, err2 := keys.logout(session)
	if err := errors.Join(err1, err2); err != nil {
		return 0, err
	}
	check := fmt.Appendf(nil, "GET /gateway/check HTTP/1.1\r\nHost: shop.example\r\nAuthorization: Bearer %s\r\n\r\n", raw)
	for _, l := range lines[1:] {
		if err := until(ctx, time.Minute, func() error { // at first the nodes do not know enough of each other
			status, err := l.status(check)
			if err == nil && status != http.StatusOK {
				err = fmt.Errorf("before the logout: %d", status)
			}
			return err
		}); err != nil {
			return 0, err
		}
	}
	errs, began := make([]error, len(lines)), time.Now()
	var waiting sync.WaitGroup
	for i, l := range lines {
		waiting.Go(func() {
			status, want := 0, http.StatusUnauthorized
			if i == 0 {
				status, errs[0] = l.status(request)
				if status != http.StatusOK {
					errs[0] = errors.Join(errs[0], fmt.Errorf("the logout: %d", status))
				}
				return
			}
			for status != want && errs[i] == nil && time.Since(began) < time.Minute {
				time.Sleep(200 * time.Microsecond) // else the questions take the cores
				status, errs[i] = l.status(check)
			}
		})
	}
	waiting.Wait()
	return time.Since(began), errors.Join(errs...)
}
