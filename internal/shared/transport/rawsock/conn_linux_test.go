package rawsock

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"
)

// connPair returns both ends of a connection.
func connPair(t *testing.T) (*net.TCPConn, Conn) {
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
	return client.(*net.TCPConn), New(accepted)
}

// readFull fills p through c.Serve. It returns os.ErrDeadlineExceeded if Serve stops by itself before p is full.
func readFull(c Conn, p []byte) (n int, err error) {
	err = os.ErrDeadlineExceeded
	c.Serve(func(r io.Reader) Progress {
		more, failed := r.Read(p[n:])
		n += more
		if failed == nil && n < len(p) {
			return Answered
		}
		err = failed
		return Ended
	})
	return n, err
}

// Serve and Write wait for the socket, transfer all bytes, and report deadlines and a closed connection.
func TestServeAndWriteBehaveLikeNetConn(t *testing.T) {
	client, c := connPair(t)

	// Write sends 16 MiB, which the peer reads.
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
		t.Fatalf("reading the output of Write = %v, equal: %t; want nil and true", err, bytes.Equal(got, large))
	}
	if err := <-sent; err != nil {
		t.Fatal(err)
	}

	// The same in the other direction.
	go func() { _, err := client.Write(large); sent <- err }()
	clear(got)
	if _, err := readFull(c, got); err != nil || !bytes.Equal(got, large) {
		t.Fatalf("reading through Serve = %v, equal: %t; want nil and true", err, bytes.Equal(got, large))
	}
	if err := <-sent; err != nil {
		t.Fatal(err)
	}

	// An empty read returns at once, and a read after the deadline fails.
	if n, err := readFull(c, nil); n != 0 || err != nil {
		t.Errorf("readFull(empty buffer) = %d, %v; want 0, nil", n, err)
	}
	if err := c.SetReadDeadline(time.Unix(1, 0)); err != nil {
		t.Fatal(err)
	}
	if _, err := readFull(c, got); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("readFull after the deadline = %v, want ErrDeadlineExceeded", err)
	}
	if err := c.SetReadDeadline(time.Time{}); err != nil {
		t.Fatal(err)
	}

	// The peer closes the connection, and then we do.
	if err := client.Close(); err != nil {
		t.Fatal(err)
	}
	if n, err := readFull(c, got); n != 0 || !errors.Is(err, io.EOF) {
		t.Errorf("readFull after the peer has closed = %d, %v; want 0, EOF", n, err)
	}
	for err := error(nil); err == nil; { // Write must fail eventually, but the kernel may accept the first bytes
		_, err = c.Write(got[:1])
	}
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Write(got[:1]); !errors.Is(err, net.ErrClosed) {
		t.Errorf("Write after Close = %v, want ErrClosed", err)
	}
}

// Read returns the peer's data and then EOF, and fails after its deadline.
func TestReadReportsDataEOFAndDeadline(t *testing.T) {
	client, c := connPair(t)
	go func() {
		_, _ = io.WriteString(client, "hello") // the comparison below notices a failure
		client.Close()
	}()
	if got, err := io.ReadAll(c); err != nil || string(got) != "hello" {
		t.Errorf("ReadAll() = %q, %v; want hello", got, err)
	}

	// Set a deadline in the past.
	if err := c.SetReadDeadline(time.Unix(1, 0)); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("Read after the deadline = %v, want ErrDeadlineExceeded", err)
	}
}

// TryWrite does not wait for a peer that is not reading, and Write then sends exactly the rest.
func TestTryWriteReturnsWhatDoesNotFit(t *testing.T) {
	client, c := connPair(t)
	chunk := bytes.Repeat([]byte("0123456789abcdef"), 1<<16)
	// Write until the socket buffers are full, and TryWrite returns a remainder.
	var rest []byte
	chunks := 0
	for ; len(rest) == 0; chunks++ {
		rest = c.TryWrite(chunk)
	}

	go func() {
		_, _ = c.Write(rest) // the comparison below notices a failure
		c.Close()
	}()
	if got, err := io.ReadAll(client); err != nil || !bytes.Equal(got, bytes.Repeat(chunk, chunks)) {
		t.Errorf("the peer read %d bytes, %v; want the %d that were written", len(got), err, chunks*len(chunk))
	}
}

// None of the ways to read and write allocates.
func TestReadsAndWritesDoNotAllocate(t *testing.T) {
	client, c := connPair(t)
	b := make([]byte, 1)
	check := func(name string, f func()) {
		if n := testing.AllocsPerRun(100, f); n > 0 {
			t.Errorf("%s allocates %v times, want 0", name, n)
		}
	}
	// Send enough bytes in advance that none of the reads below has to wait.
	if _, err := client.Write(make([]byte, 1000)); err != nil {
		t.Fatal(err)
	}

	check("Read", func() { _, _ = c.Read(b) })
	check("Write", func() { _, _ = c.Write(b) })
	check("TryWrite", func() { c.TryWrite(b) })
	c.Serve(func(r io.Reader) Progress {
		check("Read inside Serve", func() { _, _ = r.Read(b) })
		return Ended
	})
}
