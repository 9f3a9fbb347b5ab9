package transport

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// timedNode is a fake node with its own clock. Like a real one, it refuses a request that arrives after its deadline,
// and reports its time in the refusal.
type timedNode struct {
	offset time.Duration // how far the node's clock is ahead
	delay  time.Duration // how long a request takes to arrive

	sends int           // the number of requests so far
	left  time.Duration // from sending the last request until its deadline
}

func (n *timedNode) RoundTrip(r *http.Request) (*http.Response, error) {
	deadline, err := strconv.ParseInt(r.Header.Get(HeaderDeadline), 10, 64)
	n.sends++
	n.left = time.UnixMilli(deadline).Sub(time.Now().Add(n.offset))
	time.Sleep(n.delay) // the network delay, in virtual time

	res := &http.Response{StatusCode: http.StatusOK, Header: http.Header{}, Body: r.Body}
	if now := time.Now().Add(n.offset).UnixMilli(); err == nil && now > deadline {
		res.StatusCode = http.StatusConflict
		res.Header.Set(HeaderTime, strconv.FormatInt(now, 10))
	}
	return res, nil
}

// Deadlines gives each write a deadline by its node's clock, normally 1 s ahead (WriteWindow). If the node refuses the
// write as late, the transport learns the node's time from the refusal and sends the write again, up to maxSends times
// in all. Reads get no deadline.
func TestDeadlinesUseTheNodesClock(t *testing.T) {
	const s = time.Second
	type step struct {
		name          string
		idle          time.Duration // the pause before the write
		offset, delay time.Duration // how far the node's clock is ahead, and how long a request takes to arrive
		timeout       time.Duration // of the caller; 0: none
		sends         int           // the expected number of requests
		left          time.Duration // the expected time until the last request's deadline
	}
	synctest.Test(t, func(t *testing.T) {
		n := new(timedNode)
		d := &Deadlines{Base: n}
		for _, c := range []step{
			{name: "the first write learns the time", offset: -time.Hour, sends: 2, left: s},
			{name: "the next one knows it", idle: 30 * s, offset: -time.Hour, sends: 1, left: s},
			{name: "the caller gives up early", offset: -time.Hour, timeout: s / 4, sends: 1, left: s / 4},
			{name: "the node's clock jumps ahead", offset: time.Hour, sends: 2, left: s},
			{name: "an old reading is not used", idle: nodeClockTTL, sends: 2, left: s},
			{name: "the node is slow", delay: 3 * s, sends: 2, left: 6 * s}, // the retry gets twice the observed delay
		} {
			time.Sleep(c.idle) // virtual time, in which the node's last report ages
			*n = timedNode{offset: c.offset, delay: c.delay}
			ctx := WithWrite(t.Context())
			if c.timeout > 0 {
				var cancel func()
				ctx, cancel = context.WithTimeout(ctx, c.timeout)
				defer cancel()
			}
			if err := echo(ctx, d); err != nil || n.sends != c.sends || n.left != c.left {
				t.Errorf("%s: RoundTrip() = %v with node %+v, want nil, %d sends and %s left",
					c.name, err, n, c.sends, c.left)
			}
		}

		// A request without WithWrite gets no deadline, so it is never refused.
		*n = timedNode{}
		if err := echo(t.Context(), &Deadlines{Base: n}); err != nil || n.sends != 1 {
			t.Errorf("read = %v after %d sends, want nil after 1", err, n.sends)
		}

		// If the caller's timeout is shorter than the delay, each request is late, and the transport gives up.
		*n = timedNode{delay: s}
		hurried, cancel := context.WithTimeout(WithWrite(t.Context()), s/2)
		defer cancel()
		if err := echo(hurried, d); !errors.Is(err, errLate) || n.sends != maxSends {
			t.Errorf("write that is always late = %v after %d sends, want errLate after %d", err, n.sends, maxSends)
		}
	})
}

// echo posts a body, and fails unless it comes back.
func echo(ctx context.Context, d *Deadlines) error {
	r, _ := http.NewRequestWithContext(ctx, http.MethodPost, "http://node", strings.NewReader("body"))
	res, err := d.RoundTrip(r)
	if err != nil {
		return err
	}
	if body, _ := io.ReadAll(res.Body); res.StatusCode != http.StatusOK || string(body) != "body" {
		return errors.New("wrong answer: " + string(body))
	}
	return nil
}
