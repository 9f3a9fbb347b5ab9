package rawsock

import (
	"bytes"
	"math/rand/v2"
	"os"
	"testing"
)

// narrowConn is a socket that takes a random part of each write.
type narrowConn struct {
	Conn
	random *rand.Rand
	taken  []byte
	during func() // runs while Write waits
}

func (c *narrowConn) TryWrite(p []byte) []byte {
	n := c.random.IntN(len(p) + 1)
	c.taken = append(c.taken, p[:n]...)
	return p[n:]
}

func (c *narrowConn) Write(p []byte) (int, error) {
	c.during()
	if c.random.IntN(3) == 0 {
		return len(p) - len(c.TryWrite(p)), os.ErrDeadlineExceeded
	}
	c.taken = append(c.taken, p...)
	return len(p), nil
}

// The socket gets all bytes in order, however little it takes at once, also if they are written during a flush, and
// after a flush has timed out.
func TestQueueKeepsOrder(t *testing.T) {
	for seed := range uint64(50) {
		random := rand.New(rand.NewPCG(seed, 0))
		conn := &narrowConn{random: random}
		q := &Queue{Conn: conn}

		var want []byte
		write := func() {
			for range random.IntN(2) {
				p := []byte{byte(len(want)), byte(len(want) + 1), byte(len(want) + 2)}
				want = append(want, p...)
				if n, err := q.Write(p); n != len(p) || err != nil {
					t.Fatalf("seed %d: Write = %d, %v, want %d, nil", seed, n, err, len(p))
				}
				clear(p) // the caller may reuse it
			}
		}
		conn.during = write

		for range 200 {
			write()
			flushed := random.IntN(3) == 0 && q.Flush() == nil
			complete := len(conn.taken) == len(want)
			if !bytes.HasPrefix(want, conn.taken) || q.Empty() != complete || flushed && !complete {
				t.Fatalf("seed %d: the socket has %v of %v; flushed %t, Empty %t",
					seed, conn.taken, want, flushed, q.Empty())
			}
		}
	}
}
