package redis

import (
	"io"
	"net"
	"strings"
	"testing"
)

// The transactions of all connections share one memory limit. Small ones work even at that limit.
func TestOpenTransactionsShareOneLimit(t *testing.T) {
	dial, stop := serve(t, fakeNode{})

	// large opens a transaction of about 3.6 MB, just under the limit for a single one, and leaves it open.
	const commands, queued = 60, "+QUEUED\r\n"
	large := "MULTI\r\n" + strings.Repeat("*2\r\n$4\r\nECHO\r\n$60000\r\n"+strings.Repeat("x", 60_000)+"\r\n", commands)
	// accepted reads the replies to large, and reports whether none is an error, which would begin with "-".
	accepted := func(c net.Conn) bool {
		answers := make([]byte, len(okReply)+commands*len(queued))
		if _, err := io.ReadFull(c, answers); err != nil {
			t.Fatal(err)
		}
		return !strings.Contains(string(answers), "-")
	}

	// Open large transactions until one is refused.
	var open []net.Conn
	for c := dial(large); accepted(c); c = dial(large) {
		open = append(open, c)
		if len(open)*len(large) > maxReservedBytes {
			t.Fatalf("%d transactions were accepted, want a refusal at %d bytes", len(open), maxReservedBytes)
		}
	}

	// A small transaction still runs: EXEC returns an array with one null.
	small := dial("MULTI\r\nGET bl:a\r\nEXEC\r\nQUIT\r\n")
	if answers, _ := io.ReadAll(small); !strings.Contains(string(answers), "*1\r\n$-1") {
		t.Errorf("a small transaction at the limit gets %q, want it executed", answers)
	}

	// Ending a transaction with QUIT, DISCARD or RESET makes room for another one.
	for i, end := range []string{"QUIT\r\n", "DISCARD\r\nQUIT\r\n", "RESET\r\nQUIT\r\n"} {
		_, _ = io.WriteString(open[i], end) // if this fails, the check below does too
		_, _ = io.ReadAll(open[i])
		if !accepted(dial(large)) {
			t.Errorf("a large transaction is refused after %q, want it accepted", end)
		}
	}

	if err := stop(); err != nil {
		t.Errorf("Serve = %v, want nil", err)
	}
}
