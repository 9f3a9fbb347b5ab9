// Package rawsock reads and writes TCP connections with raw system calls, which bypass Go's scheduler.
//
// The scheduler assumes that every system call may block, and wakes another thread in case it does. Sockets of package
// net are non-blocking, so that work is wasted: it is a quarter of the CPU time of a single Redis GET. Waiting,
// deadlines and Close still go through the runtime's network poller.
//
// The HTTP/1.1 fast path uses Read and Write. The Redis protocol uses Serve and TryWrite, and then needs only one read
// and one write for each command. With a [Queue] for each, one goroutine can write to thousands of replicas.
// [LowerRTO] tunes the connections between nodes. The package starts no goroutine.
package rawsock

import (
	"io"
	"net"
)

// Conn is a TCP connection that uses raw system calls. One goroutine may read (Read, Serve) while another one writes
// (Write, TryWrite).
type Conn interface {
	net.Conn

	// Serve calls turn whenever the socket may be readable. Each turn must read exactly once from r, which never waits:
	// it returns 0 and no error if nothing has arrived. Serve returns when turn returns [Ended], when the read deadline
	// has passed, or after Close. Close waits for a running turn.
	Serve(turn func(r io.Reader) Progress)

	// TryWrite writes as much of p as the socket buffer takes without waiting, and returns the rest. It reports no
	// error: pass the rest to Write, which then fails too.
	TryWrite(p []byte) (rest []byte)
}

// Progress is what the callback of [Conn.Serve] reports after each call.
type Progress uint8

// The values of [Progress].
const (
	Incomplete Progress = iota // no complete request has arrived
	Answered                   // a response was written
	Ended                      // the connection is to be closed
)
