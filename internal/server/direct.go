package server

import "time"

// directState lets the [Shortcut] answer requests before net/http sees them. Proxies send many requests on connections
// that they use for nothing else, and net/http takes several times as long as the answer itself. The first request that
// the shortcut leaves goes to net/http, and so do all later ones. Only the reading goroutine uses these fields.
type directState struct {
	over bool   // net/http handles the rest
	left []byte // data for net/http that it has not read yet

	renewed time.Time // time when the deadline was last set
}

// deadlineEvery is how often the deadline of a connection is renewed. An idle connection may end that much earlier.
const deadlineEvery = time.Second

// directBytes is the largest request that the shortcut answers. net/http reads as many bytes at once.
const directBytes = 4 << 10

// Read returns the data for net/http.
func (c *conn) Read(p []byte) (int, error) {
	if !c.over && c.listener.direct {
		if err := c.answer(); err != nil {
			return 0, err
		}
	}
	if len(c.left) > 0 {
		n := copy(p, c.left)
		c.left = c.left[n:]
		return n, nil
	}
	return c.Conn.Read(p)
}

// answer lets the shortcut answer requests until it leaves one to net/http. It takes all bytes that have arrived, or
// none.
func (c *conn) answer() error {
	b := make([]byte, directBytes)
	for answered := false; ; answered = true {
		n, err := c.Conn.Read(b)
		now := time.Now()
		if err == nil && c.answerOne(b[:n], now) {
			continue
		}
		if c.over = true; err != nil {
			return err
		}
		if c.left = b[:n]; answered {
			c.setAsking(false)
			return c.SetReadDeadline(now.Add(c.listener.server.Limits.Headers)) // as for a first request
		}
		return nil
	}
}

func (c *conn) answerOne(request []byte, now time.Time) bool {
	s := c.listener.server
	if !s.begin() {
		return false
	}
	defer s.running.Done()
	var room [512]byte
	answer, ok := s.shortcut.Direct(request, room[:0], now)
	if !ok {
		return false
	}
	if c.renewed.IsZero() {
		c.markAuthenticated()
		c.setAsking(true)
	}
	// Setting the deadline takes longer than reading the clock, so it is not done for each request.
	if now.Sub(c.renewed) > deadlineEvery {
		if c.renewed = now; c.SetDeadline(now.Add(s.Limits.Idle)) != nil {
			return true // the next read reports the error
		}
	}
	_, _ = c.Write(answer) // the next read reports the error
	return true
}

func (c *conn) setAsking(begins bool) {
	c.listener.mu.Lock()
	defer c.listener.mu.Unlock()
	if begins && !c.gone {
		c.listener.asking[c] = true
	} else {
		delete(c.listener.asking, c)
	}
}
