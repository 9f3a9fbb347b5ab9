package redis

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"
)

// pair returns both ends of a connection.
func pair(t *testing.T) (*net.TCPConn, socket) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	client, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	accepted, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { accepted.Close() })
	if err := client.SetDeadline(time.Now().Add(20 * time.Second)); err != nil {
		t.Fatal(err)
	}
	return client.(*net.TCPConn), direct(accepted)
}

// readFull fills p in turns. It returns os.ErrDeadlineExceeded if the turns end before that.
func readFull(c socket, p []byte) (n int, err error) {
	err = os.ErrDeadlineExceeded
	c.serve(func() progress {
		more, failed := c.Read(p[n:])
		if n += more; failed == nil && n < len(p) {
			return answered
		}
		err = failed
		return ended
	})
	return n, err
}

// A direct connection does what the connection does: it waits, transfers all, and reports deadlines and ends.
func TestDirect(t *testing.T) {
	client, c := pair(t)
	large := bytes.Repeat([]byte("0123456789abcdef"), 1<<20) // more than the buffers of the system hold
	sent := make(chan error, 1)
	go func() {
		n, err := c.Write(large)
		if err == nil && n != len(large) {
			err = io.ErrShortWrite
		}
		sent <- err
	}()
	got := make([]byte, len(large))
	if _, err := io.ReadFull(client, got); err != nil || !bytes.Equal(got, large) {
		t.Fatalf("what was written does not arrive: %v", err)
	}
	if err := <-sent; err != nil {
		t.Fatal(err)
	}

	go func() { _, err := client.Write(large); sent <- err }()
	clear(got)
	if _, err := readFull(c, got); err != nil || !bytes.Equal(got, large) {
		t.Fatalf("what was sent is not read: %v", err)
	}
	if err := <-sent; err != nil {
		t.Fatal(err)
	}

	if n, err := readFull(c, nil); n != 0 || err != nil {
		t.Errorf("read nothing: %d, %v", n, err)
	}
	if err := c.SetReadDeadline(time.Unix(1, 0)); err != nil {
		t.Fatal(err)
	}
	if _, err := readFull(c, got); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("after the deadline: %v", err)
	}
	if err := c.SetReadDeadline(time.Time{}); err != nil {
		t.Fatal(err)
	}
	if err := client.Close(); err != nil {
		t.Fatal(err)
	}
	if n, err := readFull(c, got); n != 0 || !errors.Is(err, io.EOF) {
		t.Errorf("at the end: %d, %v", n, err)
	}
	for err := error(nil); err == nil; { // the first writes may still be taken
		_, err = c.Write(got[:1])
	}
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Write(got[:1]); !errors.Is(err, net.ErrClosed) {
		t.Errorf("after the end: %v", err)
	}
}
