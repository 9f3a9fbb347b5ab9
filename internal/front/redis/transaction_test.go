package redis

import (
	"io"
	"net"
	"strings"
	"testing"
)

// The transactions of all connections have one limit. Small ones still pass, and the end of a connection makes room.
func TestOpenTransactions(t *testing.T) {
	dial, stop := serve(t, fake{})
	const commands, queued = 60, "+QUEUED\r\n"
	large := "MULTI\r\n" + strings.Repeat("*2\r\n$4\r\nECHO\r\n$60000\r\n"+strings.Repeat("x", 60_000)+"\r\n", commands)
	accepted := func(c net.Conn) bool {
		answers := make([]byte, len(okReply)+commands*len(queued))
		if _, err := io.ReadFull(c, answers); err != nil {
			t.Fatal(err)
		}
		return !strings.Contains(string(answers), "-")
	}
	var open []net.Conn
	for c := dial(large); accepted(c); c = dial(large) {
		open = append(open, c)
		if len(open)*len(large) > maxReservedBytes {
			t.Fatalf("%d transactions are open", len(open))
		}
	}
	small := dial("MULTI\r\nGET bl:a\r\nEXEC\r\nQUIT\r\n")
	if answers, _ := io.ReadAll(small); !strings.Contains(string(answers), "*1\r\n$-1") {
		t.Errorf("a small transaction: %q", answers)
	}
	for i, end := range []string{"QUIT\r\n", "DISCARD\r\nQUIT\r\n", "RESET\r\nQUIT\r\n"} {
		_, _ = io.WriteString(open[i], end) // without it the next transaction fails
		_, _ = io.ReadAll(open[i])
		if !accepted(dial(large)) {
			t.Errorf("no room after %q", end)
		}
	}
	if err := stop(); err != nil {
		t.Error(err)
	}
}
