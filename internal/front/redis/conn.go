package redis

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"

	"github.com/revokd/revokd/internal/denylist"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/shared/transport/rawsock"
)

// conn is a connection with the state that Redis keeps for a client.
type conn struct {
	server *Server
	// ctx is the context for running commands. It stays alive at shutdown, so that received commands can finish.
	ctx context.Context
	net net.Conn
	// socket wraps the connection for faster I/O through raw system calls. It is nil with TLS, before the client has
	// logged in, and outside Linux.
	socket rawsock.Conn
	id     int64
	name   string

	identity
	checkIDs    service.IDs // the ids of the running check; kept here to save an allocation
	scratch     service.Scratch
	valueLookup service.AttachmentLookup // the arguments of the running value lookup
	groupBuf    []byte                   // reused for the group name in valueLookup; see [denylist.AppendGroup]
	valueBuf    [128]byte                // reused for the value that valueLookup finds
	// lastSharedValue caches the most recently read shared value: one, such as "1", that is stored once for many keys.
	lastSharedValue revocation.LastRead

	in      reader
	out     replyBuffer
	backlog backlog
	command *command // the running command
	closing bool     // close the connection once the pending replies are sent
	// closeWhenIdle closes the connection once all received commands are answered. The client then reconnects, and a
	// load balancer can pick a healthier node.
	closeWhenIdle bool

	// The revocations of consecutive commands are batched into one write, which is made before the next reply.
	batchedRevocations []request
	deferredReplies    []deferredReply
	// batchValues maps each id in batchedRevocations to the Redis value that is being set for it, to detect conflicting
	// writes. It is nil until a second command joins the batch.
	batchValues    map[string]string
	confirmedPeers int // number of other nodes that hold the last write, for WAIT

	transaction   *transaction // nil outside of MULTI
	watched       []watchedKey
	reservedBytes int        // bytes reserved for transaction and watched; see Server.reservedBytes
	keyStates     []keyState // the results of lookUpKeys for the running command
}

// deferredReply is the reply to a command whose revocations are not written yet.
type deferredReply struct {
	numRevocations int
	// reply is sent if all of the command's revocations succeed. It is empty for REVOKD.REVOKE, whose reply describes
	// the result of the write.
	reply string
}

// flushThreshold is the number of buffered reply bytes at which they are sent before more commands are executed.
const flushThreshold = 32 << 10

// serve carries out commands until the client or the server ends the connection.
func (c *conn) serve() {
	c.in.authenticated = c.needsNoLogin()
	// Do not switch to raw system calls before the client has logged in. The server may close an unauthenticated
	// connection to make room for others. That must not block, and closing a rawsock.Conn would wait for the running
	// command.
	for !c.in.authenticated {
		if c.readAndExecute(c.net) == rawsock.Ended {
			return
		}
	}

	c.socket = rawsock.New(c.net)
	if c.socket != nil {
		c.net = c.socket
		c.socket.Serve(c.readAndExecute)
		return
	}
	for c.readAndExecute(c.net) != rawsock.Ended {
	}
}

// recoverPanic makes a panic end only this connection. It must be deferred.
func (c *conn) recoverPanic() {
	if p := recover(); p != nil {
		name := ""
		if c.command != nil {
			name = c.command.Name
		}
		c.closing = true
		c.server.cfg.Server.Panicked("redis "+name, p)
	}
}

// readAndExecute reads once, executes the commands that have arrived, and sends their replies together.
func (c *conn) readAndExecute(from io.Reader) (p rawsock.Progress) {
	err := c.in.fill(from)
	if errors.Is(err, errBuffersFull) {
		c.fail(errReadBufferMemory)
	}

	c.closing = err != nil
	for !c.closing {
		args, err := c.in.nextCommand()
		switch {
		case err != nil:
			c.reply().fail("ERR " + err.Error())
			c.closing = true
		case args != nil:
			c.execute(args)
			c.command = nil
			p = rawsock.Answered
		case c.server.shuttingDown.Load(), c.closeWhenIdle:
			c.closing = true
		default:
			c.in.shrink()
			if !c.send() {
				return rawsock.Ended
			}
			return p
		}
	}

	c.send()
	return rawsock.Ended
}

// send writes the batched revocations and sends the buffered replies. It returns false if the connection is broken.
func (c *conn) send() (ok bool) {
	c.flushWrites()
	rest := c.out.b
	if len(rest) > 0 && c.socket != nil && c.backlog.idle() {
		rest = c.socket.TryWrite(rest)
	}
	room := len(rest) == 0 || c.backlog.add(c.net, rest)

	c.out.b = c.out.b[:0]
	if cap(c.out.b) > 2*flushThreshold {
		c.out.b = nil
	}

	// Wait for the client to read its replies if the backlogs are full, or if it has not logged in.
	return room && c.in.authenticated || c.backlog.drain()
}

// reply returns the buffer for the next reply. It first completes earlier commands, so that replies stay in order.
func (c *conn) reply() *replyBuffer {
	if len(c.deferredReplies) > 0 {
		c.flushWrites()
	}
	if len(c.out.b) >= flushThreshold && !c.send() {
		c.closing = true
	}
	return &c.out
}

// fail replies with an error. A refused write may be a lost logout, so it also gets an entry in the audit log.
func (c *conn) fail(text string) {
	c.reply()
	c.appendError(text, c.command)
	if c.command != nil && c.command.Writes {
		c.server.cfg.Writer.AuditRefusal(c.ctx, c.serviceCall(c.caller), errRefusedCommand)
	}
}

// appendError appends an error reply to cmd, which may be nil, and reports the refusal to the operator. Unlike
// [conn.fail], it does not first write and answer the batched commands.
func (c *conn) appendError(text string, cmd *command) {
	c.server.refusals.observe(text, cmd)
	c.appendExpectedError(text)
}

// appendExpectedError appends an error reply and counts it in the metrics, but does not report it as a refusal in the
// log and the status. It is for expected errors, such as those during a client library's handshake.
func (c *conn) appendExpectedError(text string) {
	c.out.fail(text)
	code, _, _ := strings.Cut(text, " ")
	c.server.counters.errors.WithLabelValues(code).Inc()
}

// failWithError is like [conn.fail], but takes an error value. The metrics count it as a refused check.
func (c *conn) failWithError(err error) {
	c.fail(c.countAndFormatError(err, false))
}

// execute runs a command, or queues it if a transaction is open.
func (c *conn) execute(args [][]byte) {
	cmd := findCommand(args[0])
	c.command = cmd
	switch {
	case cmd == nil && isHTTP(args[0]):
		c.closing = true // a cross-protocol attack: a web page makes a browser send commands
	case cmd == nil && c.transaction == nil && denylist.IsProbe(args):
		_, why := denylist.Unsupported(args)
		c.reply()
		c.appendExpectedError(string(why))
	case cmd == nil:
		known, why := denylist.Unsupported(args)
		// Set c.command, so that the refusal is reported under the command's name and, for a write, is audited. Skip
		// that for an unauthorized write, which [conn.authorize] has just audited.
		if known != nil && (!known.Writes || c.authorize(true) == nil) {
			c.command = &command{Command: *known}
		}
		c.failAndAbortTransaction(string(why))
	case !cmd.Takes(len(args)):
		c.failAndAbortTransaction(wrongArgCount(cmd.Name))
	case !cmd.noAuth && !c.authorizeOrReject(cmd.Writes):
	case c.transaction != nil && !cmd.neverQueued:
		c.enqueue(cmd, args)
	default:
		c.run(cmd, args)
	}
}

// failAndAbortTransaction replies with an error to a command that is not executed. An open transaction then fails at
// EXEC.
func (c *conn) failAndAbortTransaction(text string) {
	c.fail(text)
	if t := c.transaction; t != nil {
		c.resetTransaction()
		c.transaction = t
		t.queue = nil
		t.failed = true
	}
}

func (c *conn) run(cmd *command, args [][]byte) {
	c.command = cmd
	if cmd.noAuth {
		// AUTH, HELLO and RESET can change the client's identity. Writes that are already batched must still run
		// under the old one.
		c.flushWrites()
	}
	c.server.counters.byCommandIndex[cmd.index].Inc()
	cmd.run(c, args)
}

// authorizeOrReject reports whether the client may read or, if write is true, write. If not, it replies with an error.
func (c *conn) authorizeOrReject(write bool) bool {
	if err := c.authorize(write); err != nil {
		line := c.countAndFormatError(err, write)
		greeting := !write && !c.command.HasKeys() && c.command.summary == ""
		c.command = nil // [conn.authorize] has audited the refusal, so [conn.fail] must not do it again
		if line == errNoAuth && greeting && c.transaction == nil {
			c.askForLogin(line)
		} else {
			c.failAndAbortTransaction(line)
		}
		return false
	}
	c.in.authenticated = true
	return true
}

// isHTTP recognises a request of a browser by its method or its first header.
func isHTTP(name []byte) bool {
	return strings.EqualFold(string(name), "POST") || strings.EqualFold(string(name), "Host:")
}
