package main

import (
	"bufio"
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/revocation"
)

// work is the worker for Go. It knows one "open", "hit", and the check of a single token.
func work(in io.Reader, out io.Writer) (err error) {
	var c *client.Client
	lines := bufio.NewScanner(in)
	for err == nil && lines.Scan() {
		answer := "open"
		if words := strings.Fields(lines.Text()); words[0] == "open" {
			c, err = client.Open(context.Background(), applicationConfig(words[1]))
		} else {
			answer, err = checkInGo(c, words[0], words[2])
		}
		if err == nil {
			_, err = fmt.Fprintln(out, answer)
		}
	}
	return cmp.Or(err, lines.Err())
}

func checkInGo(c *client.Client, command, token string) (string, error) {
	payload, err := base64.RawURLEncoding.DecodeString(strings.Split(token, ".")[1])
	if err != nil {
		return "", err
	}
	claims, err := revocation.ParseClaims(payload)
	if err != nil {
		return "", err
	}

	ctx := &watchedContext{Context: context.Background()}
	if c.CheckContext(ctx, claims).Status != revocation.Active || command == "hit" && ctx.waited.Load() {
		return "0", nil
	}
	return "1", nil
}

// watchedContext tells whether a check has waited for a node: only then does it need its deadline. The Go client
// does not count its hits.
type watchedContext struct {
	context.Context
	waited atomic.Bool
}

func (c *watchedContext) Deadline() (time.Time, bool) {
	c.waited.Store(true)
	return c.Context.Deadline()
}
