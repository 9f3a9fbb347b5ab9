//go:build unix

package app

import (
	"net"
	"slices"
	"strings"
	"testing"
	"time"
)

// An agent sends READY, WATCHDOG and STOPPING to systemd's notification socket.
func TestAgentTellsItsSupervisor(t *testing.T) {
	// The path of a socket has at most 103 bytes on macOS, and that of a temporary directory can be longer.
	t.Chdir(t.TempDir())
	const path = "notify"
	socket, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()

	r := startAgent(t, AgentConfig{
		Dev: true, NodeName: "n1", APIAddr: "127.0.0.1:0", DataDir: t.TempDir(), Cluster: joinConfig(),
		Supervisor: Supervisor{socket: path, watchdog: 300 * time.Millisecond},
	})
	waitForLine := func(want string) {
		t.Helper()
		b := make([]byte, 4096)
		if err := socket.SetReadDeadline(time.Now().Add(30 * time.Second)); err != nil {
			t.Fatal(err)
		}
		for {
			n, err := socket.Read(b)
			if err != nil {
				t.Fatalf("reading the socket: %v, want the line %s", err, want)
			}
			if slices.Contains(strings.Split(string(b[:n]), "\n"), want) {
				return
			}
		}
	}

	waitForLine("READY=1")
	waitForLine("WATCHDOG=1")
	r.stop()
	waitForLine("STOPPING=1")
}
