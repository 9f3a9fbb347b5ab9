package redis

import (
	"slices"
	"sync"
	"time"
)

const (
	// minStreak is the number of lone SETs in a row after which another one is expected. Connections that also check tokens stay below it.
	minStreak = 8
	// streakTick limits how long a slow disk keeps a connection from being read: to two ticks.
	streakTick = 5 * time.Millisecond
)

// streaks holds connections that send nothing but SET, between an answer and the next command. Their goroutines sleep, and the goroutine that writes reads
// them all before each write. A SET could not be written earlier anyway, and no thread is woken for it.
type streaks struct {
	mu    sync.Mutex
	held  []*conn     // oldest first
	old   int         // number of those that were held at the last tick
	timer *time.Timer // nil: no tick is due
}

// lend hands a lone SET over, and returns when the client does something else or the writes end.
func (c *conn) lend() {
	muted := c.socket.mute(true) == nil
	c.lent = true
	c.handOver()
	c.away.Wait()
	c.lent = false
	if muted && c.socket.mute(false) != nil {
		c.closing = true
	}
}

func (s *streaks) hold(c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.held = append(s.held, c)
	if s.timer == nil {
		s.timer = time.AfterFunc(streakTick, s.tick)
	}
}

func (s *streaks) tick() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.release(s.old)
	if s.old = len(s.held); s.old > 0 {
		s.timer.Reset(streakTick)
	} else {
		s.timer = nil
	}
}

// release gives the first n connections back to their goroutines; mu is held.
func (s *streaks) release(n int) {
	for _, c := range s.held[:n] {
		c.away.Done()
	}
	s.held, s.old = slices.Delete(s.held, 0, n), 0
}

// take reads all connections. It removes those that have sent something, and appends them to ready.
func (s *streaks) take(ready []*conn) []*conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	kept, old := 0, s.old
	for i, c := range s.held {
		if err := c.in.fill(c.net); err == nil && c.in.start == c.in.end { // the goroutine of the connection finds an error again
			s.held[kept] = c
			kept++
			continue
		}
		if ready = append(ready, c); i < old {
			s.old--
		}
	}
	s.held = slices.Delete(s.held, kept, len(s.held))
	return ready
}

// Gather calls [Client.RevokeID] for clients that have sent their next SET. The goroutine that writes calls Gather between two writes.
func (s *Server) Gather() {
	var room [64]*conn
	for _, c := range s.streaks.take(room[:0]) {
		if s.ending.Load() || !c.nextSet() {
			c.away.Done()
			continue
		}
		c.revokeLone()
	}
}

// Release says that no call of [Server.Gather] is about to follow.
func (s *Server) Release() {
	s.streaks.mu.Lock()
	defer s.streaks.mu.Unlock()
	s.streaks.release(len(s.streaks.held))
}

// nextSet reports whether the client has sent another lone SET, and prepares its write. Everything else is left to the goroutine of the connection.
func (c *conn) nextSet() bool {
	defer c.survive()
	args, err := c.in.command()
	if err != nil || !isPlainSet(args) {
		c.in.unread(args, err)
		return false
	}
	c.execute(args)
	return c.in.start == c.in.end && c.lone()
}

// isPlainSet recognises a SET that does not check its token first. A check may wait for the keys of an issuer.
func isPlainSet(args [][]byte) bool {
	if len(args) == 0 {
		return false
	}
	switch cmd := find(args[0]); {
	case cmd == nil:
		return false
	case cmd.name == "SET":
		return len(args) == 3 || len(args) == 5 && units[optionOf(args[3])] != 0
	default:
		return cmd.name == "SETEX" || cmd.name == "PSETEX"
	}
}
