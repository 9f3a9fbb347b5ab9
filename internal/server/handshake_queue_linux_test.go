package server

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/shared/platform"
	"github.com/revokd/revokd/internal/testkit/wait"
)

// Handshakes beyond the number of turns wait, and make the server busy. A turn ends when the server answers, and a
// client that has hung up meanwhile costs no handshake.
func TestHandshakesTakeTurns(t *testing.T) {
	t.Parallel()
	s := new(Server)
	q := &s.handshakes
	q.turns = make(Slots, 1)

	_, socket := socketPair(t)
	first := &conn{Conn: socket, socket: socket}
	if err := q.awaitTurn(t.Context(), first); err != nil || s.Busy() {
		t.Fatalf("the first awaitTurn = %v and Busy = %t, want nil and false", err, s.Busy())
	}

	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	results := make(chan error, busyHandshakes)
	for range busyHandshakes {
		client, socket := socketPair(t)
		_ = client.Close() // a failure shows in the wait
		wait.For(t, 10*time.Second, "the client has hung up", func() bool {
			_, ended := platform.Peek(socket)
			return ended
		})
		go func() {
			c := &conn{Conn: socket}
			defer c.endTurn()
			results <- q.awaitTurn(ctx, c)
		}()
	}
	wait.For(t, 10*time.Second, "the server is busy", s.Busy)

	if _, err := first.Write([]byte("ServerHello")); err != nil {
		t.Fatalf("Write: %v", err)
	}
	for range busyHandshakes {
		if err := <-results; !errors.Is(err, errClientGone) {
			t.Fatalf("awaitTurn = %v, want %v", err, errClientGone)
		}
	}
	if s.Busy() {
		t.Error("Busy = true after all handshakes have ended")
	}
}
