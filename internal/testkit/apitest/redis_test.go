package apitest

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// The timeout applies to each command, so a long test can keep one connection.
func TestRedisConnOutlivesItsTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := net.Pipe()
		c := NewRedisConn(t, client)
		go func() {
			// If one of these calls fails, Do fails too.
			_, _ = server.Read(make([]byte, 64))
			_, _ = io.WriteString(server, "+PONG\r\n")
		}()

		time.Sleep(time.Hour) // in virtual time, and far beyond the timeout of a command
		if got := c.Do("PING"); got != "+PONG" {
			t.Errorf("Do(PING) after an hour = %s, want +PONG", got)
		}
	})
}

// A server that stays silent does not pass for one that has closed the connection.
func TestRedisConnReportsTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, _ := net.Pipe()
		if got := NewRedisConn(t, client).Answer(); got != "timeout" {
			t.Errorf("Answer() from a silent server = %s, want timeout", got)
		}
	})
}
