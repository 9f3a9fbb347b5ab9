package redis

import (
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/service"
)

// serveInBackground serves one connection in a goroutine, and closes ended when the connection has ended.
func serveInBackground(t *testing.T, served net.Conn, f fakeNode) (s *Server, ended chan struct{}) {
	s = newServer(t, access.Config{}, f)
	ended = make(chan struct{})
	go func() {
		defer close(ended)
		s.serveConn(t.Context(), served)
	}()
	return s, ended
}

// echoes returns n different ECHO commands of a kilobyte each, and their replies.
func echoes(n int) (commands, answers string) {
	var c, a strings.Builder
	for i := range n {
		text := strings.Repeat("x", 990) + strconv.Itoa(1e9+i)
		c.WriteString("ECHO " + text + "\r\n")
		a.WriteString("$1000\r\n" + text + "\r\n")
	}
	return c.String(), a.String()
}

// smallBufferPair returns both ends of a TCP connection with small socket buffers.
func smallBufferPair(t *testing.T) (client, served net.Conn) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	client, err = net.Dial("tcp", ln.Addr().String())
	if err == nil {
		served, err = ln.Accept()
	}
	for _, c := range []net.Conn{client, served} {
		if err == nil {
			err = c.(*net.TCPConn).SetWriteBuffer(128 << 10)
		}
		if err == nil {
			err = c.(*net.TCPConn).SetReadBuffer(128 << 10)
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	return client, served
}

// The server does not deadlock with a client that sends a whole pipeline before it reads, as redis-py does.
func TestUnreadPipelineDoesNotDeadlock(t *testing.T) {
	for name, connect := range map[string]func(*testing.T) (net.Conn, net.Conn){
		"TCP":              smallBufferPair,
		"without a socket": func(*testing.T) (net.Conn, net.Conn) { return net.Pipe() }, // no raw socket, as with TLS
	} {
		t.Run(name, func(t *testing.T) {
			client, served := connect(t)
			defer client.Close()
			written := make(chan bool, 1)
			s, ended := serveInBackground(t, served,
				fakeNode{onWrite: func([]service.WriteRequest) { written <- true }})
			if err := client.SetDeadline(time.Now().Add(20 * time.Second)); err != nil {
				t.Fatal(err)
			}

			// Ask for 4 MB of replies without reading any. The writes behind them must still be executed.
			commands, answers := echoes(4000)
			// The first SETEX follows the ECHO commands. The second is sent alone, while their replies are still
			// unread.
			for _, before := range []string{commands, ""} {
				if _, err := io.WriteString(client, before+"SETEX blacklist:a 10 a\r\n"); err != nil {
					t.Fatal(err)
				}
				<-written
			}
			if _, err := io.WriteString(client, "QUIT\r\n"); err != nil {
				t.Fatal(err)
			}

			// Now read everything: the echoes, then +OK for each SETEX and for QUIT.
			if got, err := io.ReadAll(client); err != nil || string(got) != answers+strings.Repeat(okReply, 3) {
				t.Errorf("ReadAll = %d bytes, %v, want all %d in order", len(got), err, len(answers)+3*len(okReply))
			}

			// The memory of the queued replies is released.
			<-ended
			if s.unsentBytes.Load() != 0 {
				t.Errorf("unsentBytes = %d after the connection has ended, want 0", s.unsentBytes.Load())
			}
		})
	}
}

// Replies that a client has not read wait in its backlog, and all backlogs together may hold maxUnsentBytes. A client
// gets all replies as long as it keeps reading or sending, even near that limit. One that does neither for
// backlogTimeout is disconnected.
func TestSlowClientIsServedAndStalledOneClosed(t *testing.T) {
	const pause = backlogTimeout * 9 / 10       // just short enough to stay connected
	const nearlyFull = maxUnsentBytes - 100_000 // leaves room for a tenth of the replies
	commands, answers := echoes(1000)           // about 1 MB each
	for name, c := range map[string]struct {
		otherBytes int64 // bytes in other backlogs
		sendPause  time.Duration
		readPause  time.Duration
		whole      bool // the client gets all replies
	}{
		"reads slowly":              {readPause: pause, whole: true},
		"reads slowly at the limit": {otherBytes: nearlyFull, readPause: pause, whole: true},
		"sends slowly, then reads":  {sendPause: pause, whole: true},
		"stalls":                    {readPause: 2 * backlogTimeout},
		"stalls at the limit":       {otherBytes: nearlyFull, readPause: 2 * backlogTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				client, served := net.Pipe()
				s, ended := serveInBackground(t, served, fakeNode{})
				s.unsentBytes.Add(c.otherBytes)

				// Send the commands without reading. The backlogs may overshoot their limit only slightly.
				sent := make(chan struct{})
				go func() {
					defer close(sent)
					for piece := range slices.Chunk([]byte(commands+"QUIT\r\n"), flushThreshold) {
						time.Sleep(c.sendPause)    // a slow sender, in virtual time
						_, _ = client.Write(piece) // if this fails, replies will be missing
					}
				}()
				if c.sendPause > 0 {
					<-sent
				}
				synctest.Wait()
				if s.unsentBytes.Load() > maxUnsentBytes+2*flushThreshold {
					t.Errorf("the backlogs exceed their limit by %d bytes, want at most %d",
						s.unsentBytes.Load()-maxUnsentBytes, 2*flushThreshold)
				}

				// Read until the server closes the connection.
				var got strings.Builder
				for err := error(nil); err == nil; _, err = io.CopyN(&got, client, flushThreshold) {
					time.Sleep(c.readPause) // a slow reader, in virtual time
				}
				if whole := got.String() == answers+okReply; whole != c.whole {
					t.Errorf("the client read %d of %d bytes, want all: %t", got.Len(), len(answers+okReply), c.whole)
				}

				// However the connection has ended, its backlog is released.
				<-sent
				<-ended
				if s.unsentBytes.Load() != c.otherBytes {
					t.Errorf("unsentBytes = %d at the end, want %d", s.unsentBytes.Load(), c.otherBytes)
				}
			})
		})
	}
}
