package peer

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/shared/transport/exchange"
)

// pipeSession returns a session on a connection without a buffer, and the peer's end of that. end does what the handler
// does after a session.
func pipeSession() (s *session, peer net.Conn, end func()) {
	conn, peer := net.Pipe()
	stream := exchange.NewFramed(conn)
	return &session{stream: stream, deadlines: conn}, peer, func() {
		_ = conn.SetWriteDeadline(time.Now().Add(lastFrameTimeout))
		_ = stream.End(connect.NewError(connect.CodeUnavailable, errLagging))
		_ = conn.Close()
	}
}

// A message that comes after Close is refused, whether or not the write deadline is due to be extended. The reason is
// the next thing that the peer reads.
func TestSendAfterCloseLeavesStreamForReason(t *testing.T) {
	for _, extendIn := range []time.Duration{-time.Second, time.Second} {
		synctest.Test(t, func(t *testing.T) {
			s, peer, end := pipeSession()
			defer synctest.Wait()
			defer peer.Close()
			s.extendDeadlineAt = time.Now().Add(extendIn)

			s.Close()
			go func() {
				defer end()
				if s.Send([]byte("late")) == nil {
					t.Errorf("extension in %s: Send after Close = nil, want an error", extendIn)
				}
			}()

			if m, err := exchange.NewFramed(peer).Receive(); connect.CodeOf(err) != connect.CodeUnavailable {
				t.Errorf("extension in %s: Receive = %v, %v, want the reason", extendIn, m, err)
			}
		})
	}
}

// This pins a limit. Close does not wait for a write that is under way, because the peer may never read it. No reason
// can follow a partial frame, so the peer sees only the end of the connection.
func TestCloseDuringWriteSendsNoReason(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, peer, end := pipeSession()
		go func() {
			defer end()
			if err := s.Send([]byte("under way")); !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("Send during Close = %v, want %v", err, os.ErrDeadlineExceeded)
			}
		}()
		if _, err := peer.Read(make([]byte, 1)); err != nil {
			t.Fatal(err)
		}

		s.Close()
		synctest.Wait()
		if rest, err := io.ReadAll(peer); len(rest) != 0 || err != nil {
			t.Errorf("ReadAll after Close = %q, %v, want only the end of the connection", rest, err)
		}
	})
}
