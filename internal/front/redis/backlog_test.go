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

// answering answers a connection until its end, which closes ended.
func answering(t *testing.T, served net.Conn, f fake) (s *Server, ended chan struct{}) {
	s = newServer(t, access.Config{}, f)
	ended = make(chan struct{})
	go func() {
		defer close(ended)
		s.serveConn(t.Context(), served)
	}()
	return s, ended
}

// echoes returns commands with answers of a kilobyte that all differ.
func echoes(n int) (commands, answers string) {
	var c, a strings.Builder
	for i := range n {
		text := strings.Repeat("x", 990) + strconv.Itoa(1e9+i)
		c.WriteString("ECHO " + text + "\r\n")
		a.WriteString("$1000\r\n" + text + "\r\n")
	}
	return c.String(), a.String()
}

// smallPair returns a TCP connection for which the system buffers little.
func smallPair(t *testing.T) (client, served net.Conn) {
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

// Libraries such as redis-py send a whole pipeline before they read the first answer.
func TestPipelineBeforeReading(t *testing.T) {
	for name, connect := range map[string]func(*testing.T) (net.Conn, net.Conn){
		"TCP":              smallPair,
		"without a socket": func(*testing.T) (net.Conn, net.Conn) { return net.Pipe() }, // as with TLS
	} {
		t.Run(name, func(t *testing.T) {
			client, served := connect(t)
			defer client.Close()
			written := make(chan bool, 1)
			s, ended := answering(t, served, fake{revoke: func([]service.WriteRequest) { written <- true }})
			if err := client.SetDeadline(time.Now().Add(20 * time.Second)); err != nil {
				t.Fatal(err)
			}
			commands, answers := echoes(4000)
			for _, before := range []string{commands, ""} { // the second SET comes alone
				if _, err := io.WriteString(client, before+"SETEX blacklist:a 10 a\r\n"); err != nil {
					t.Fatal(err)
				}
				<-written
			}
			if _, err := io.WriteString(client, "QUIT\r\n"); err != nil {
				t.Fatal(err)
			}
			if got, err := io.ReadAll(client); err != nil || string(got) != answers+strings.Repeat(okReply, 3) {
				t.Errorf("%d bytes, %v", len(got), err)
			}
			<-ended
			if s.unsentBytes.Load() != 0 {
				t.Errorf("%d bytes are still counted", s.unsentBytes.Load())
			}
		})
	}
}

// A client keeps its connection as long as it reads or sends, however slowly. Beyond the limit it is served as fast as it reads.
func TestSlowPipeline(t *testing.T) {
	const pause, little = backlogTimeout * 9 / 10, maxUnsentBytes - 100_000
	commands, answers := echoes(1000)
	for name, c := range map[string]struct {
		others    int64 // bytes in other backlogs
		sendPause time.Duration
		readPause time.Duration
		whole     bool
	}{
		"reads slowly":              {readPause: pause, whole: true},
		"reads slowly at the limit": {others: little, readPause: pause, whole: true},
		"sends slowly, then reads":  {sendPause: pause, whole: true},
		"stalls":                    {readPause: 2 * backlogTimeout},
		"stalls at the limit":       {others: little, readPause: 2 * backlogTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				client, served := net.Pipe()
				s, ended := answering(t, served, fake{})
				s.unsentBytes.Add(c.others)
				sent := make(chan struct{})
				go func() {
					defer close(sent)
					for piece := range slices.Chunk([]byte(commands+"QUIT\r\n"), flushThreshold) {
						time.Sleep(c.sendPause)    // of the bubble
						_, _ = client.Write(piece) // a failure shows in the answers
					}
				}()
				if c.sendPause > 0 {
					<-sent
				}
				synctest.Wait()
				if s.unsentBytes.Load() > maxUnsentBytes+2*flushThreshold {
					t.Errorf("%d bytes beyond the limit", s.unsentBytes.Load()-maxUnsentBytes)
				}
				var got strings.Builder
				for err := error(nil); err == nil; _, err = io.CopyN(&got, client, flushThreshold) {
					time.Sleep(c.readPause) // of the bubble
				}
				if whole := got.String() == answers+okReply; whole != c.whole {
					t.Errorf("%d bytes of %d", got.Len(), len(answers+okReply))
				}
				<-sent
				<-ended
				if s.unsentBytes.Load() != c.others {
					t.Errorf("%d bytes are still counted", s.unsentBytes.Load()-c.others)
				}
			})
		})
	}
}
