package redis

import "net"

// socket is a connection without TLS that needs one read and one write for a command. Read may be called only during a
// turn. Read never waits, and returns 0 and no error if nothing has arrived. One goroutine at a time may write.
type socket interface {
	net.Conn
	// serve calls turn whenever there may be something to read. Each turn must read once. serve returns when a turn has
	// ended the connection, when the deadline for reads has passed, or after Close. Close waits for the end of a turn.
	serve(turn func() progress)
	// offer writes as much as the system takes at once, and returns the rest.
	offer(p []byte) (rest []byte)
}

// progress is the result of a turn.
type progress uint8

const (
	incomplete progress = iota // no whole command has arrived
	answered                   // the client has got an answer
	ended
)
